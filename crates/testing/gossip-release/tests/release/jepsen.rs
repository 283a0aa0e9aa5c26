//! Tests of the nightly parts `jepsen` and `jepsen-mutants`.

use gossip_check::judge::Validity;
use gossip_testkit::record::result::RunResult;
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;

use crate::checkout::{Checkout, assert_line};
use crate::jepsen_stub::{
    answer, calls, checkout, harness_failure, pass, prepare, result, unexplained, unknown, violation,
};
use crate::local::{CRASHES, DISK_FULL, real_result};

const ONE_RUN: &str = "tools/nightly --workload crash-recovery --nemesis none jepsen";
const THREE_RUNS: &str = "tools/nightly --workload crash-recovery --nemesis none,membership,flaky-links jepsen";

/// Checks the exit code of `tools/nightly` with one run, and the number of attempts.
#[track_caller]
fn one_run(answers: &[String], code: i32, tries: usize) -> Checkout {
    let checkout = checkout();
    prepare(&checkout, "crash-recovery.none.", answers);
    checkout.expect(code, ONE_RUN);
    assert_eq!(calls(&checkout, "crash-recovery"), tries);
    checkout
}

#[test]
fn a_violation_is_not_hidden_by_other_runs() {
    let checkout = checkout();
    prepare(&checkout, "crash-recovery.none.", &[violation(&["L", "S2"]), pass()]);
    prepare(&checkout, "crash-recovery.membership.", &[unknown("no fault | took\teffect", 2)]);
    assert_line(&checkout.expect(1, THREE_RUNS), "nightly: master seed 7, results in out");
    checkout.assert_row(
        "jepsen|crash-recovery|none|3|1361063881|INVALID|#|S1 12, failed:L 1, failed:S2 1|violated: L S2|jepsen/gossip-rs/bin/run test \
         --workload crash-recovery --nemesis none --nodes 3 --time-limit 30 *--test-seed 1361063881",
    );
    checkout.assert_row("jepsen|crash-recovery|membership|3|*|unknown|#|S1 12|repeated after * (no fault / took effect); no fault / took effect|*");
    checkout.assert_row("jepsen|crash-recovery|flaky-links|3|*|valid|*");
    assert_line(&checkout.read("out/summary.md"), "Result: **FAIL**");
    assert_eq!(checkout.read("out/jepsen/crash-recovery-none-3-30/report.txt"), "a report");
    assert_eq!(calls(&checkout, "crash-recovery"), 5);
}

#[test]
fn results_of_the_real_checker_decide_the_row() {
    one_run(&[answer(&real_result(CRASHES), 1), pass()], 1, 1).assert_row("*|INVALID|#|*|violated: node|*");
    one_run(&[answer(&real_result(DISK_FULL), 2), pass()], 2, 1).assert_row("*|unknown|*");
}

#[test]
fn the_worse_of_result_and_exit_code_counts() {
    for (verdict, exit, code) in [
        (Validity::True, 0, 0),
        (Validity::False, 0, 1),
        (Validity::False, 255, 1),
        (Validity::Unknown, 0, 2),
        (Validity::True, 1, 1),
        (Validity::True, 2, 2),
        (Validity::True, 255, 2),
    ] {
        let checkout = one_run(&[answer(&result(verdict), exit), pass()], code, 1);
        assert_eq!(checkout.read("out/rows.tsv").contains("does not match the result"), code != 0);
    }
}

#[test]
fn an_unknown_run_is_repeated_at_most_twice_and_all_attempts_are_kept() {
    let checkout = one_run(&[harness_failure(), unknown("too slow", 2), pass()], 0, 3);
    let note = "repeated after an unknown verdict (SSH timed out); repeated after an unknown verdict (too slow)";
    checkout.assert_row(&format!("*|valid|#|S1 12|{note}|*"));
    checkout.expect(2, "tools/signoff 1 --from out");
    assert_line(&checkout.read("signoff-1.md"), &format!("- PASS: jepsen, crash-recovery: none ({note})"));
    assert_line(&checkout.read("signoff-1.md"), "| runs on real nodes | 1, and 2 more to repeat an unknown verdict |");
    for ending in ["/report.txt", ".first/report.txt", ".second/report.txt", ".log", ".log.first", ".log.second"] {
        assert!(checkout.path(&format!("out/jepsen/crash-recovery-none-3-30{ending}")).exists(), "{ending}");
    }
    one_run(&[harness_failure(), harness_failure(), harness_failure(), pass()], 2, 3);
    one_run(&[harness_failure(), violation(&["node"]), pass()], 1, 2);
    one_run(&[answer(&RunResult { retryable: true, ..result(Validity::False) }, 255), pass()], 1, 1);
}

#[test]
fn no_repeat_clears_something_unexplained() {
    for exit in [2, 255] {
        let checkout = one_run(&[unexplained("n1 did not serve within 30 s", exit), pass()], 2, 1);
        checkout.assert_row("*|unknown|#|*|n1 did not serve within 30 s|*");
    }
    let checkout = checkout();
    prepare(&checkout, CONTROL, &[unexplained("n1 hung", 2), pass()]);
    checkout.expect(2, "tools/jepsen-mutants fence-unchecked");
    assert_eq!(calls(&checkout, "test"), 1);

    prepare(&checkout, &format!("{CONTROL}fence-unchecked"), &[unexplained("n2 hung", 2), violation(&["S2"])]);
    checkout.expect(2, "tools/jepsen-mutants fence-unchecked");
    assert_line(&checkout.read(TABLE), "| fence-unchecked | * | **unproven**: n2 hung | *");
}

#[test]
fn two_searches_cannot_share_a_folder() {
    let checkout = checkout();
    let start_second = format!("tools/jepsen-mutants stale-read >second.log 2>&1; {}", violation(&["S2"]));
    prepare(&checkout, &format!("{CONTROL}fence-unchecked"), &[start_second]);
    checkout.expect(0, "tools/jepsen-mutants fence-unchecked");
    assert_line(&checkout.read("second.log"), "*another run is still writing to target/jepsen-mutants-some");
}

#[test]
fn a_bug_is_missed_if_a_checker_that_must_find_it_stays_silent() {
    let checkout = checkout();
    let violated_by_checker =
        [("Knossos", "L"), ("Clojure S1-S4", "S2")].map(|(row, id)| (row.into(), vec![id.into()]));
    let failed = RunResult {
        violated: vec!["S1".into()],
        violated_by_checker: violated_by_checker.into(),
        ..result(Validity::False)
    };
    prepare(&checkout, &format!("{CONTROL}acquire-ignores-live-lease"), &[answer(&failed, 1)]);
    checkout.expect(1, "tools/jepsen-mutants acquire-ignores-live-lease");
    assert_line(
        &checkout.read(TABLE),
        "| acquire-ignores-live-lease | * | **missed** by Clojure S1-S4 (violated: S1) | *",
    );
}

#[test]
fn a_run_without_a_readable_result_is_unknown_and_not_retried() {
    for broken in ["exit 0", "exit 1", "exit 255", "echo '{\"verdict\": \"PASS\"' >$result"] {
        one_run(&[broken.into(), pass()], 2, 1).assert_row("*|unknown|#|-|no result, exit *");
    }
}

#[test]
fn a_run_that_hangs_times_out_and_the_next_one_runs() {
    let checkout = checkout();
    prepare(&checkout, "crash-recovery.membership.", &["while kill -0 $$; do sleep 0.1; done".into()]);
    checkout.expect(2, &format!("JEPSEN_MARGIN=1 JEPSEN_GRACE=1 NIGHTLY_TIME_LIMIT=1 {THREE_RUNS}"));
    checkout.assert_row("*|membership|*|unknown|#|-|no result, the run did not finish within 2 s*");
    checkout.assert_row("*|flaky-links|*");
}

#[test]
fn a_signal_ends_nightly_and_keeps_earlier_verdicts() {
    for (first, code) in [(violation(&["S1"]), 1), (pass(), 2)] {
        let checkout = checkout();
        prepare(&checkout, "crash-recovery.none.", &[first]);
        prepare(&checkout, "crash-recovery.membership.", &[format!("kill -TERM $(<pid); {}", pass())]);
        checkout.expect(code, &format!("echo $$ >pid; exec {THREE_RUNS}"));
        checkout.assert_row("jepsen|remaining tests|-|-|-|unknown|#|-|interrupted by a signal|*");
        assert!(!checkout.read("out/environment.tsv").contains("ended"));
    }
}

#[test]
fn a_nightly_that_is_killed_does_not_leave_a_valid_summary() {
    let checkout = checkout();
    prepare(&checkout, "crash-recovery.membership.", &["kill -KILL $(<pid)".into()]);
    checkout.expect(137, &format!("(echo $BASHPID >pid; exec {THREE_RUNS}); exit $?"));
    checkout.assert_row("jepsen|crash-recovery|none|*|valid|*");
    assert_line(&checkout.read("out/summary.md"), "Result: **UNKNOWN**");
}

#[test]
#[ignore = "slow"]
fn the_slices_add_up_to_the_whole_with_the_same_seeds() {
    let checkout = checkout();
    checkout.expect(0, "tools/nightly --weekly jepsen");
    checkout.assert_row("jepsen|full-lifecycle|combined|5|*--time-limit 120 *");
    checkout.assert_row("jepsen|full-lifecycle|combined|5|*--time-limit 1800 *");
    checkout.assert_row("jepsen|*|partition-ring|5|* --nodes 5 *");
    checkout.assert_row("jepsen|full-lifecycle|combined|3|* --tls *");
    checkout.assert_row("jepsen|full-lifecycle|upgrade|3|* --old-bin ../../target/released/gossip-worker *");
    let mut whole = checkout.rows_in("out");
    let mut parts = Vec::new();
    for part in 1..=3 {
        checkout.expect(0, &format!("tools/nightly --weekly jepsen --part {part}/3"));
        parts.extend(checkout.rows_in("out"));
    }
    whole.sort();
    parts.sort();
    assert_eq!(whole, parts);
    checkout.expect(2, "tools/nightly jepsen --part 999/999");
    checkout.assert_row("jepsen|*|unknown|#|-|nothing was run|*");
}

#[test]
#[ignore = "slow"]
fn every_workload_runs_under_the_main_nemeses_and_an_option_adds_all_other_pairs() {
    let checkout = checkout();
    let workloads = Kind::ALL.len();
    let nemeses = Nemesis::matrix().chain([Nemesis::Reconfigure]).count();
    checkout.expect(0, "NIGHTLY_LONG_LIMIT= tools/nightly --weekly jepsen");
    for nemesis in ["partition-random-halves --nodes 5", "partition-random-node --nodes 5", "combined --nodes 5"] {
        assert_eq!(calls(&checkout, nemesis), workloads, "{nemesis}");
    }
    assert!(Nemesis::matrix().all(|nemesis| calls(&checkout, &format!("--nemesis {} ", nemesis.name())) >= 2));
    assert_eq!(checkout.rows_in("out").len(), 6 * workloads + 2 * (nemeses - 6) + 4);
    checkout.expect(0, "NIGHTLY_LONG_LIMIT= tools/nightly jepsen --full-matrix");
    assert_eq!(checkout.rows_in("out").len(), workloads * nemeses + 4);
}

#[test]
fn variables_cannot_redirect_a_part_to_other_binaries() {
    let checkout = checkout();
    prepare(
        &checkout,
        "crash-recovery.none.",
        &[format!("[[ $BIN$GOSSIP_BIN_DIR$GOSSIP_WORKER == target/release ]] && {}", pass())],
    );
    checkout.expect(0, &format!("BIN=a GOSSIP_BIN_DIR=b GOSSIP_WORKER=c {ONE_RUN}"));
    checkout.assert_row("*|valid|*");
}

#[test]
fn a_checkout_that_changes_during_the_run_is_unknown() {
    one_run(&[format!("echo edit >tracked; {}", pass())], 2, 1).assert_row("*|the checkout changed during the run: *");
}

#[test]
fn bad_arguments_exit_with_254_and_a_failed_build_with_255() {
    let checkout = checkout();
    for (command, message) in [
        ("tools/nightly jepzen", "no such part"),
        ("tools/nightly --workload three jepsen", "no workload is named three; valid: "),
        ("tools/nightly --nemesis '' jepsen", "no nemesis is named"),
        ("tools/nightly --previous nowhere", "--previous nowhere: no nightly results"),
        ("tools/nightly --part 4/3 jepsen", "must be K/N"),
        ("NIGHTLY_SIM_SECONDS=0 tools/nightly simulation", "NIGHTLY_SIM_SECONDS=0: must be"),
        ("NIGHTLY_SEED=-1 tools/nightly simulation", "NIGHTLY_SEED=-1: must be"),
        ("tools/jepsen-mutants fourth", "no mutant is named fourth"),
        ("JEPSEN_MUTANT_TRIES=0 tools/jepsen-mutants", "JEPSEN_MUTANT_TRIES=0: must be"),
        ("JEPSEN_CLUSTERS=10 tools/jepsen-mutants", "JEPSEN_CLUSTERS=10: must be at most 9"),
        ("tools/signoff ''", "make signoff VERSION="),
        ("tools/signoff ../1", "make signoff VERSION="),
        ("tools/signoff 1 --from", "--from"),
        ("tools/signoff 1 jepsen --from out", "--from"),
    ] {
        let output = checkout.expect(254, command);
        assert!(output.contains(message), "{command}: {output}");
    }
    assert!(!checkout.path("out").exists());
    checkout.script("path/cargo", "exit 101");
    for command in ["tools/nightly", "tools/signoff 1", "tools/jepsen-mutants", "tools/mutants"] {
        checkout.expect(255, command);
    }
}

#[test]
fn make_jepsen_passes_its_arguments_on_and_fails_unless_the_run_passes() {
    let checkout = checkout();
    prepare(&checkout, "one..", &["exit 1".into(), "exit 2".into(), "exit 0".into()]);
    for code in [2, 2, 0] {
        checkout.expect(code, "make jepsen ARGS='--workload one'");
    }
    assert_eq!(checkout.read("calls"), "test --workload one\n".repeat(3));
}

#[test]
fn make_jepsen_builds_nothing_without_docker_or_for_an_unknown_name() {
    let checkout = checkout();
    checkout.script("path/cargo", "touch built");
    checkout.script("docker/doctor", "[[ $* != --engine ]]");
    checkout.expect(2, "make jepsen");
    assert!(!checkout.path("built").exists());
    checkout.script("docker/doctor", "true");
    checkout.script("docker/check-names", "[[ $* != *typo* ]]");
    checkout.expect(2, "make jepsen ARGS='--workload typo'");
    assert!(!checkout.path("built").exists());
    checkout.script("jepsen/gossip-rs/bin/run", "test -e built");
    checkout.expect(0, "make jepsen");
}

const TABLE: &str = "target/jepsen-mutants-some/table.md";
const CONTROL: &str = "lease-exclusivity.pause-random-node.";

#[test]
fn a_bug_is_caught_only_by_a_guarantee_that_it_breaks() {
    let checkout = checkout();
    let failed_checkers = vec!["Knossos".into(), "replay".into()];
    let violated_by_checker =
        [("Knossos", "L"), ("Clojure S1-S4", "S1")].map(|(row, id)| (row.into(), vec![id.into()])).into();
    let caught =
        RunResult { violated: vec!["L".into()], failed_checkers, violated_by_checker, ..result(Validity::False) };
    prepare(&checkout, &format!("{CONTROL}acquire-ignores-live-lease"), &[violation(&["S6"]), answer(&caught, 1)]);
    prepare(&checkout, &format!("{CONTROL}fence-unchecked"), &[violation(&["node"]), pass()]);
    checkout.expect(1, "tools/jepsen-mutants acquire-ignores-live-lease fence-unchecked");
    let table = checkout.read(TABLE);
    assert_line(&table, "| control | lease-exclusivity | pause-random-node | PASS | *");
    assert_line(
        &table,
        "| acquire-ignores-live-lease | lease-exclusivity | pause-random-node | L | 778121558 | * | Knossos, replay |",
    );
    assert!(checkout.read("target/jepsen-mutants-some/result.json").contains("Knossos"));
    assert_line(&table, "| fence-unchecked | * | **missed** (violated: node) | *");
    assert_eq!((calls(&checkout, "test"), calls(&checkout, "--mutant")), (7, 6), "one control serves both bugs");
    checkout.expect(0, "tools/jepsen-mutants acquire-ignores-live-lease");
}

#[test]
fn every_try_plans_the_fault_that_the_bug_needs() {
    let checkout = checkout();
    checkout.expect(1, "JEPSEN_MUTANT_SEED=53 JEPSEN_MUTANT_TRIES=12 tools/jepsen-mutants gossip-own-facts-only");
    assert_eq!(calls(&checkout, "--time-limit 45 "), 13);
    for call in checkout.read("calls").lines() {
        let options = call.strip_prefix("test ").and_then(|options| options.split(" --bin").next()).expect("options");
        assert!(
            checkout.expect(0, &format!("target/release/gossip-verify plan {options}")).contains(":bridge"),
            "{call}"
        );
    }
}

#[test]
fn a_bug_is_unproven_without_a_passing_control_or_without_a_verdict() {
    for (control, with_bug, code, cell) in [
        (violation(&["S1"]), violation(&["S2"]), 1, "**unproven**: the control run without a bug is FAIL"),
        (unknown("too slow", 2), violation(&["S2"]), 2, "**unproven**: the control run without a bug is UNKNOWN"),
        (pass(), harness_failure(), 2, "**unproven**: repeated after an unknown verdict (SSH timed out)*"),
        (pass(), unknown("too slow", 2), 2, "**unproven**: repeated after *; too slow"),
    ] {
        let checkout = checkout();
        let control_passes = control == pass();
        prepare(&checkout, CONTROL, &[control]);
        prepare(&checkout, &format!("{CONTROL}fence-unchecked"), &[with_bug]);
        checkout.expect(code, "tools/jepsen-mutants fence-unchecked");
        assert_line(&checkout.read(TABLE), &format!("| fence-unchecked | * | {cell} | *"));
        assert_eq!(calls(&checkout, "--mutant") > 0, control_passes);
    }
}

#[test]
fn nightly_fails_for_a_missed_bug_and_is_unknown_without_a_build() {
    let checkout = checkout();
    checkout.expect(1, "JEPSEN_MUTANT_TRIES=1 tools/nightly --weekly jepsen-mutants");
    checkout.assert_row("jepsen-mutants|stale-read|*|MISSED|*|JEPSEN_MUTANT_SEED=7 tools/jepsen-mutants stale-read");
    assert!(checkout.path("out/jepsen-mutants/table.md").exists());
    checkout.script("tools/build-mutants", "exit 101");
    checkout.expect(2, "tools/nightly jepsen-mutants");
    checkout.assert_row("jepsen-mutants|entire part|*|unknown|#|-|the build with planted bugs failed|*");
    checkout.expect(255, "tools/jepsen-mutants");
    assert!(checkout.path("target/jepsen-mutants/table.md").exists());
}

#[test]
fn the_bug_of_a_property_must_fail_its_row_in_the_default_run_within_three_seeds() {
    let checkout = crate::jepsen_stub::checkout();
    let bugs = gossip_testkit::mutants::OF_PROPERTIES;
    let run = |name| format!("lease-exclusivity.pause-random-node.{name}");
    for bug in bugs {
        prepare(&checkout, &run(bug.name), &[crate::jepsen_stub::caught(bug)]);
    }
    checkout.expect(0, "tools/jepsen-mutants properties");
    assert_eq!(calls(&checkout, "--time-limit 60"), 1 + bugs.len());
    assert_line(&checkout.read(TABLE), "| secrets:scan-drops-last-finding | * | S9 | *");

    prepare(&checkout, &run("scan-drops-last-finding"), &[violation(&["S9"])]);
    checkout.expect(1, "rm calls; tools/jepsen-mutants secrets:scan-drops-last-finding");
    assert_eq!(calls(&checkout, "--mutant"), 3);
}

#[test]
fn a_program_that_changes_during_the_run_is_unknown() {
    let checkout = one_run(&[format!("echo new >target/release/gossip-worker; {}", pass())], 2, 1);
    checkout.assert_row("*|the programs in target/release changed during the runs|*");
}
