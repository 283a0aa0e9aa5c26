//! Tests of which runs a master seed and a selection give.

use std::collections::BTreeSet;

use gossip_testkit::mutants;
use gossip_testkit::workload::Kind;

use crate::checkout::assert_line;
use crate::jepsen_stub::{calls, caught, checkout, prepare, violation};

#[test]
#[ignore = "slow"]
fn a_slice_only_filters_the_plan() {
    let checkout = checkout();
    checkout.expect(0, "NIGHTLY_OUT=whole tools/nightly --weekly jepsen");
    checkout.expect(0, "head -n 1 calls | grep combined && grep -e --long-faults calls");
    for (options, cells) in [
        ("--workload lock", "|lock|"),
        ("--nemesis membership", "|membership|"),
        ("--workload full-lifecycle --nemesis combined", "|full-lifecycle|combined|"),
    ] {
        checkout.expect(0, &format!("tools/nightly jepsen {options}"));
        let mut expected = checkout.rows_in("whole");
        expected.retain(|row| row.contains(cells));
        assert_eq!(checkout.rows_in("out"), expected);
    }
}

#[test]
fn pairs_rotate_with_the_master_seed() {
    let checkout = checkout();
    let workloads = |seed| {
        checkout.expect(0, &format!("NIGHTLY_SEED={seed} tools/nightly jepsen --nemesis membership"));
        checkout.expect(0, "cut -f 2 out/rows.tsv")
    };
    assert_eq!(BTreeSet::from([1, 2, 1].map(workloads)).len(), 2);
}

#[test]
fn workloads_and_nemeses_in_clojure_alone_are_run_and_required() {
    let checkout = checkout();
    for file in ["workload/car_park.clj", "workload/car_park_test.clj", "nemesis/custom/deep_freeze.clj"] {
        checkout.write(&format!("jepsen/gossip-rs/src/gossip_rs/{file}"), "");
    }
    checkout.expect(254, "tools/nightly --workload car-park-test");
    checkout.expect(2, "tools/nightly local --workload car-park");
    checkout.expect(0, "tools/nightly jepsen --nemesis deep-freeze");
    assert_eq!(calls(&checkout, "deep-freeze"), 2);
    checkout.expect(2, "tools/signoff 1 jepsen --workload car-park --nemesis none");
    assert_line(&checkout.read("signoff-1.md"), "- part jepsen: * without a run: *car-park combined");
    assert_line(&checkout.read("signoff-1.md"), "- part jepsen: * nemeses without a run: *deep-freeze, reconfigure");
    assert_line(&checkout.read("signoff-1.md"), "- part jepsen: 1 tests of changing members without a run: *");
}

#[test]
fn fail_fast_starts_nothing_after_a_failure_and_the_sign_off_can_resume() {
    let checkout = checkout();
    checkout.script("tools/lint", "echo lint >>calls");
    prepare(&checkout, "lock.combined.", &[violation(&["S1"])]);
    let signoff = "tools/signoff 1 --workload lock --nemesis none,combined jepsen compatibility";
    let started = || ["combined", "none", "lint"].map(|text| calls(&checkout, text));
    checkout.expect(1, &format!("{signoff} --fail-fast"));
    assert_eq!(started(), [1, 0, 0]);
    assert_line(&checkout.read("signoff-1.md"), "- UNKNOWN: * (--fail-fast stopped at the first failure)");
    checkout.expect(1, signoff);
    assert_eq!(started(), [1, 1, 2]);
}

#[test]
#[ignore = "slow"]
fn a_sign_off_begins_with_the_acceptance_runs_and_a_third_of_the_others_have_shipped_settings() {
    let checkout = checkout();
    checkout.expect(2, "tools/signoff 1 jepsen");
    let runs = checkout.read("calls");
    let runs: Vec<&str> = runs.lines().collect();
    let (first, others) = runs.split_at(3);
    for options in [
        "shard-acquisition --nemesis partition-random-halves --nodes 3 --time-limit 60 --concurrency 10",
        "lease-exclusivity --nemesis pause-random-node --nodes 3 --time-limit 120 --concurrency 5",
        "full-lifecycle --nemesis combined --nodes 5 --time-limit 300 --concurrency 20",
    ] {
        assert_line(&first.join("\n"), &format!("test --workload {options} --node-flags= *"));
    }
    assert_eq!(calls(&checkout, "--bin ../../target/packaged/gossip-worker"), runs.len());
    assert_eq!(calls(&checkout, "--nemesis kill-random-node"), 9);
    let shipped = others.iter().filter(|run| run.contains("--node-flags=")).count();
    assert!((others.len()..=2 * others.len()).contains(&(3 * shipped)), "{shipped} of {}", others.len());
    let line = format!("| runs with shipped settings | 0 of 0 in local, {} of {} in jepsen |", shipped + 3, runs.len());
    assert_line(&checkout.read("signoff-1.md"), &line);
}

#[test]
fn any_seven_nights_run_the_nine_workloads_under_the_six_nemeses_on_one_archive() {
    let checkout = checkout();
    for night in 0_u64..7 {
        let seed = 7 * night.pow(9) + night;
        checkout.expect(0, &format!("NIGHTLY_SEED={seed} tools/nightly jepsen"));
        assert!(checkout.rows_in("out").len() <= 15);
    }
    assert_eq!(calls(&checkout, "--concurrency"), 7 * 3);
    assert_eq!(calls(&checkout, "--bin ../../target/packaged/"), calls(&checkout, "test"));
    assert_eq!(checkout.read("dist-calls").lines().count(), 1);

    let nemeses =
        "partition-random-halves partition-random-node kill-random-node pause-random-node clock-skew combined";
    for workload in &Kind::ALL[..9] {
        for nemesis in nemeses.split(' ') {
            let pair = format!("test --workload {} --nemesis {nemesis} *", workload.name());
            assert_line(&checkout.read("calls"), &pair);
        }
    }
    assert_eq!(calls(&checkout, "--nemesis reconfigure --nodes 3"), 1);
    assert_eq!(calls(&checkout, "kill-random-node,reconfigure --nodes 5"), 1);
}

#[test]
fn the_printed_seed_repeats_a_night() {
    let checkout = checkout();
    checkout.expect(0, "NIGHTLY_SEED= NIGHTLY_OUT=first tools/nightly jepsen");
    checkout.expect(0, "NIGHTLY_SEED=$(sed -n '1s/.* //p' first/summary.md) tools/nightly jepsen");
    assert_eq!(checkout.rows_in("out"), checkout.rows_in("first"));
}

#[test]
fn a_night_tests_uncommitted_changes_without_an_archive() {
    let checkout = checkout();
    checkout.expect(0, "echo edit >tracked && tools/nightly jepsen");
    assert_eq!(calls(&checkout, "packaged"), 0);
}

#[test]
fn a_night_fails_unless_its_one_planted_bug_is_caught() {
    let checkout = checkout();
    checkout.expect(1, "tools/nightly jepsen-mutants");
    assert_eq!(checkout.read("out/passed-folders.txt"), "");

    let bug = mutants::OF_PROPERTIES.iter().find(|bug| bug.name == "fence-unchecked").unwrap();
    prepare(&checkout, "lease-exclusivity.pause-random-node.fence-unchecked", &[caught(bug)]);
    checkout.expect(0, "tools/nightly jepsen-mutants");
}
