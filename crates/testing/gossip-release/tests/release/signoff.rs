//! Tests of the conditions for a valid sign-off.

use gossip_check::guarantees::Property;
use gossip_check::judge::Validity;
use gossip_testkit::mutants;
use gossip_testkit::record::coverage;
use gossip_testkit::record::events::Event;
use gossip_testkit::record::result::RunResult;

use crate::checkout::{Checkout, assert_line};
use crate::jepsen_stub::{self, answer, calls, pass, prepare, result, unknown, violation};

/// A run with faults in which every guarantee has seven events.
fn thorough_run() -> RunResult {
    let ids = Property::MAIN.into_iter().chain(Property::others(|_| true)).map(|property| property.id);
    RunResult {
        passed_checks: ids.map(|id| (id.to_owned(), 7)).collect(),
        faults: [("kill".into(), 3)].into(),
        longest_outage_s: Some(2.5),
        longest_healthy_outage_s: Some(0.5),
        ..result(Validity::True)
    }
}

/// Stands for `gossip-verify test-all`, with the result in `local.json`.
const VERIFY: &str = r#"printf '{"runs": [{"seed": 1, "verdict": "PASS", "why": "", "reproduction": "%s", "result": %s}]}' \
    "$*" "$(<local.json)" >"${!#}""#;

/// A checkout whose folder `all` has passing rows of every part.
///
/// Those of the planned runs and of Jepsen's planted bugs come from a sign-off with stubs. The others are written here.
/// It has no list of steps, so that tests can remove rows.
fn passed() -> Checkout {
    let checkout = jepsen_stub::checkout();
    for bug in mutants::OF_PROPERTIES {
        let run = format!("{}.{}.{}", bug.workload.name(), bug.nemesis.name(), bug.name);
        prepare(&checkout, &run, &[unknown("starved", 2), jepsen_stub::caught(bug)]);
    }
    prepare(&checkout, "default", &[answer(&thorough_run(), 0)]);
    checkout.write("local.json", &thorough_run().to_json().expect("JSON"));
    checkout.script("target/release/gossip-verify", VERIFY);
    checkout.expect(2, "JEPSEN_MUTANT_SEED= tools/signoff 0 local jepsen jepsen-mutants");
    checkout.expect(0, "mv target/signoff/0/nightly all && rm all/steps.tsv");
    let mut rows = checkout.read("all/rows.tsv");
    for event in Event::ALL {
        rows += &format!("local\tcrash-recovery\tkill\t3\t1\tvalid\t1\tS1 5, {0} 1\t-\t{0}\n", event.name());
    }
    for entry in coverage::missing(&Default::default()) {
        rows += &format!("local\tcrash-recovery\tkill\t3\t1\tvalid\t1\tS1 5, {entry} 2\t-\t{entry}\n").repeat(2);
    }
    let mut add = |part, what, verdict| rows += &format!("{part}\t{what}\t-\t-\t-\t{verdict}\t1\t-\t-\t-\n");
    for (part, names) in [
        ("test", &["make test"][..]),
        ("compatibility", &["contract", "api"]),
        ("simulation", &["level 1", "level 2", "level 3", "sim-client"]),
        ("maelstrom", &["echo"]),
    ] {
        names.iter().for_each(|name| add(part, *name, "valid"));
    }
    add("advisories", "advisories", "skipped");
    mutants::ALL.iter().for_each(|bug| add("mutants", bug.name, "caught"));
    checkout.write("all/rows.tsv", &rows);
    checkout
}

#[test]
#[ignore = "slow"]
fn a_sign_off_with_every_run_is_valid() {
    let checkout = passed();
    checkout.expect(0, "make signoff VERSION=1.0.0 ARGS='--from all'");
    let document = checkout.read("signoff-1.0.0.md");
    let bugs = mutants::OF_PROPERTIES.len();
    for line in [
        "| verdict | **PASS** |",
        concat!("| version of the programs | **", env!("CARGO_PKG_VERSION"), ", not 1.0.0** |"),
        &format!("| planted bugs caught, Jepsen tier | {bugs} of {bugs} |"),
        &format!("| commit | {} |", checkout.expect(0, "git rev-parse HEAD").trim()),
        "| longest outage | 2.5 s: * under * (PASS) |",
        "| longest outage with a healthy majority | 0.5 s: *",
        "| Linearizability (L) | PASS | * | stale-read |",
        "| Exactly-once commit (S9) | PASS | * | scan-resumes-one-key-late |",
        "- caught: jepsen-mutants, fences:fence-unchecked: * (repeated after an unknown verdict (starved); *",
        "- These parts: advisories, cost, cargo-mutants, soak, fuzz.",
        "| java in control | openjdk 21.0 |",
        "| test | 1 PASS | not measured |",
        "| LockService/Lock | 4 | - |",
        "| STOPPING | 0 | not required: * |",
        "<!-- rows -->",
        "| linearizability:stale-read | * | caught | * | `JEPSEN_MUTANT_SEED=20261229 tools/jepsen-mutants *",
    ] {
        assert_line(&document, line);
    }
    assert!(!document.contains("## Did not pass") && !document.contains("## Not run"), "{document}");

    checkout.expect(0, "cp -r all a && cp -r all b && sed -i '1~2d' a/rows.tsv && sed -i '2~2d' b/rows.tsv");
    checkout.expect(2, "tools/signoff 1.0.0 --from a");
    checkout.expect(0, "tools/signoff 1.0.0 --from a b");
}

#[test]
#[ignore = "slow"]
fn any_gap_or_bad_row_makes_a_sign_off_not_valid() {
    let checkout = passed();
    for (edit, code, line) in [
        (r"/^local\t/d", 2, "- part local: not run"),
        (r"/^compatibility\tapi/d", 2, "- part compatibility: 1 checks without a run: api"),
        (r"/guard-lost/d", 2, "- part local: rare events that no run reached: guard-lost"),
        (
            r"/WatchRun\|NOT_OWNER/d",
            2,
            "- part local: RPCs and reasons that no run covered: RunService/WatchRun, NOT_OWNER",
        ),
        (r"/^jepsen/s/passed:secrets 7, //", 2, "- part jepsen: guarantees that no run checked under faults: secrets"),
        (r"/^local/s/fault:kill 3, //", 2, "- part local: guarantees that no run checked under faults: *"),
        (r"/^jepsen/s/ --long-faults//", 2, "- part jepsen: 1 tests of *: asymmetric-partition partition-asymmetric"),
        (r"/level 3/d", 2, "- part simulation: 1 levels without a run: level 3"),
        (
            r"/^jepsen\tprocess-pause\tclock-skew\t/d",
            2,
            "- part jepsen: 1 pairs of * without a run: process-pause clock-skew",
        ),
        (r"/^jepsen\t.*\tslow-disk\t/d", 2, "- part jepsen: 1 nemeses without a run: slow-disk"),
        (r"/^local\t.*\tpartition-ring\t5/d", 2, "- part local: 1 nemeses without a run: partition-ring"),
        (r"/^local\tfull-lifecycle\tcombined\t3/{/--tls/!d}", 2, "- part local: 1 pairs of *: full-lifecycle combined"),
        (r"/^jepsen\t.*--tls/d", 2, "- part jepsen: 1 tests of TLS*: full-lifecycle combined with TLS"),
        (r"/^local\t.*upgrade/d", 2, "- part local: 1 tests of TLS*: full-lifecycle upgrade"),
        (
            r"s/limit 300/limit 299/",
            2,
            "- part jepsen: 1 acceptance tests *: full-lifecycle combined on 5 nodes for 300 s",
        ),
        (r"/^mutants\tscan-walks-by-names/d", 2, "- part mutants: 1 planted bugs without a run: scan-walks-by-names"),
        (r"/^jepsen-mutants\tfences/d", 2, "- part jepsen-mutants: 1 planted bugs without a run: fences:*"),
        (r"/^test/{p;s/make test/lint/;s/valid/skipped/}", 2, "- part test: skipped lint, *"),
        (r"/^maelstrom/s/valid/skipped/", 2, "- part maelstrom: skipped *"),
        (r"s/ --node-flags=//", 2, "- part jepsen: 3 acceptance tests without a run: *"),
        (r"s/concurrency 20/concurrency 2/", 2, "- part jepsen: 1 acceptance tests without a run: *"),
        (r"s,^programs.*,programs\ttarget/release,", 2, "- the parts local and jepsen did not test one archive *"),
        (r"/^programs/{p;s/$/0/}", 2, "- the parts local and jepsen did not test one archive *"),
        (r"/sim-client/d", 2, "- part simulation: 1 sweeps without a run: sim-client"),
        (r"/^ended/d", 2, "- edited: nightly did not finish there"),
        (r"/^test/s/valid/valld/", 2, "- UNKNOWN: test, make test"),
        (r"/^advisories/s/skipped/INVALID/", 1, "- FAIL: advisories, advisories"),
        (r"/^test/s/valid/INVALID/", 1, "- FAIL: test, make test"),
        (r"/^mutants\tstale-read/s/caught/unproven/", 2, "- unproven: mutants, stale-read"),
        (r"/^mutants\tstale-read/s/caught/MISSED/;/level 3/d", 1, "- MISSED: mutants, stale-read"),
    ] {
        checkout.expect(0, &format!("mkdir -p edited && cp all/*.tsv edited && sed -i '{edit}' edited/*.tsv"));
        checkout.expect(code, "tools/signoff 1 --from edited");
        let document = checkout.read("signoff-1.md");
        assert_line(&document, line);
        assert_line(&document, if code == 1 { "| verdict | **FAIL** |" } else { "| verdict | **UNKNOWN** |" });
    }
}

#[test]
fn a_sign_off_runs_every_part_and_names_those_that_were_skipped() {
    let checkout = Checkout::new();
    checkout.script("path/docker", "exit 1");
    for name in ["tools/test", "tools/mutants", "target/release/gossip-sim", "target/release/gossip-verify"] {
        checkout.script(name, "true");
    }
    checkout.expect(2, "MAELSTROM=/missing tools/signoff 1");
    let document = checkout.read("signoff-1.md");
    assert!(!document.contains(": not run"), "{document}");
    assert_line(&document, "- part jepsen: skipped, Docker is not available");
    assert_line(&document, "- part jepsen-mutants: skipped, *");
    assert_line(&document, "- part maelstrom: skipped, *");
    assert_line(&document, "| sizes | * acceptance runs up to 300 s |");
}

#[test]
fn a_sign_off_without_the_long_runs_is_unknown() {
    let checkout = jepsen_stub::checkout();
    checkout.expect(2, "NIGHTLY_LONG_LIMIT= tools/signoff 1 jepsen");
    let document = checkout.read("signoff-1.md");
    assert_line(&document, "- part jepsen: 3 acceptance tests without a run: *");
    assert_line(&document, "| planted bugs caught, Jepsen tier | not run |");
}

#[test]
fn results_that_are_given_twice_count_once() {
    let checkout = jepsen_stub::checkout();
    let version = env!("CARGO_PKG_VERSION");
    checkout.expect(0, "tools/nightly jepsen --workload lock --nemesis combined && cp -r out copy");
    let output = checkout.expect(2, &format!("tools/signoff {version} --from out out copy"));
    assert_line(&output, "copy has the same results as out; they count once");
    let document = checkout.read(&format!("signoff-{version}.md"));
    assert_line(&document, "| jepsen | 1 PASS | *");
    assert_line(&document, &format!("| version of the programs | {version} |"));
}

#[test]
fn a_run_in_two_folders_counts_once_unless_its_outcomes_differ() {
    let checkout = jepsen_stub::checkout();
    prepare(&checkout, "lock.none.", &[pass(), violation(&["S1"])]);
    checkout.expect(0, "NIGHTLY_OUT=a tools/nightly jepsen --workload lock --nemesis none,combined");
    checkout.expect(1, "NIGHTLY_OUT=b tools/nightly jepsen --workload lock --nemesis none,combined");
    checkout.expect(1, "tools/signoff 1 --from a b");
    assert_line(&checkout.read("signoff-1.md"), "| jepsen | 2 PASS, 1 FAIL | *");
}

#[test]
fn a_planted_bug_counts_only_for_the_guarantee_that_it_targets() {
    let checkout = jepsen_stub::checkout();
    checkout.expect(0, "tools/nightly jepsen --workload lock --nemesis none");
    let row = "mutants\tjournal-no-sync\t-\t-\t-\tcaught\t1\tfailed:S8 1, failed:A1 1\t-\t-\n";
    checkout.write("out/rows.tsv", &(checkout.read("out/rows.tsv") + row));
    checkout.expect(2, "tools/signoff 1 --from out");
    assert_line(&checkout.read("signoff-1.md"), "| Durability (S8) | * | journal-no-sync |");
    assert_line(&checkout.read("signoff-1.md"), "| Availability (A1) | * | none |");
}

#[test]
fn only_an_archive_of_this_commit_is_tested() {
    let checkout = jepsen_stub::checkout();
    let slice = "jepsen --workload lock --nemesis none";
    let nightly = format!("tools/nightly-dist target/packages/*.tar.gz {slice}");
    let builds_after_signoff = |version: u32| {
        checkout.expect(2, &format!("tools/signoff {version} {slice}"));
        checkout.read("dist-calls").lines().count()
    };
    assert_eq!([1, 2].map(builds_after_signoff), [1, 1]);
    checkout.expect(0, &nightly);
    checkout.commit();
    assert_line(&checkout.expect(255, &nightly), "* was not built from this commit");
    assert_eq!(builds_after_signoff(3), 2);
    assert_line(&checkout.expect(255, "tools/nightly-dist Makefile jepsen"), "* is not an archive from `make dist`");
}

#[test]
fn a_refused_archive_leaves_the_folder_of_the_results_as_it_was() {
    let checkout = jepsen_stub::checkout();
    let slice = "jepsen --workload lock --nemesis none";
    prepare(&checkout, "lock.none.", &[violation(&["S1"])]);
    checkout.expect(1, &format!("tools/nightly {slice}"));
    checkout.expect(255, &format!("tools/nightly-dist Makefile {slice}"));
    checkout.assert_row("jepsen|lock|none|*|INVALID|*");

    checkout.expect(255, &format!("NIGHTLY_ARCHIVE=Makefile tools/signoff 1 {slice}"));
    let output = checkout.expect(1, &format!("tools/signoff 1 {slice}"));
    assert!(!output.contains("resuming"), "{output}");
}

#[test]
fn results_that_have_lost_a_row_are_refused() {
    let checkout = jepsen_stub::checkout();
    prepare(&checkout, "lock.none.", &[violation(&["S1"])]);
    checkout.expect(1, "tools/nightly jepsen --workload lock --nemesis none,combined");
    checkout.expect(1, "tools/signoff 1 --from out");
    checkout.expect(0, "sed -i /INVALID/d out/rows.tsv");
    let output = checkout.expect(254, "tools/signoff 1 --from out");
    assert!(output.contains("out/rows.tsv lacks rows of finished steps"), "{output}");
}

#[test]
fn a_second_run_cannot_write_to_the_folder_of_a_running_one() {
    for program in ["tools/nightly", "tools/signoff 1"] {
        let checkout = jepsen_stub::checkout();
        let command = format!("{program} jepsen --workload lock --nemesis none");
        let start_second = format!("{command} >second.log 2>&1 || echo exit $? >>second.log; {}", violation(&["S1"]));
        prepare(&checkout, "lock.none.", &[start_second, pass()]);
        checkout.expect(1, &command);
        assert_line(&checkout.read("second.log"), "*another run is still writing to *");
        assert_line(&checkout.read("second.log"), "exit 254");
    }
}

#[test]
fn a_refused_sign_off_changes_nothing() {
    let checkout = jepsen_stub::checkout();
    let signoff = "tools/signoff 1 --workload crash-recovery --nemesis none jepsen";
    let from = "tools/signoff 1 --from target/signoff/1/nightly";
    checkout.expect(2, signoff);
    let outputs = || [checkout.read("target/signoff/1/rows.tsv"), checkout.read("signoff-1.md")];
    let before = outputs();
    checkout.expect(2, from);
    let refused = |command: &str, message: &str| {
        let output = checkout.expect(254, command);
        assert!(output.contains(message), "{command}: {output}");
        assert_eq!(outputs(), before);
    };
    refused(signoff, "target/signoff/1/nightly contains earlier results");
    refused("tools/signoff 1 --from nowhere", "nowhere: no nightly results");
    refused("tools/signoff 1 --from target/signoff/1", "try target/signoff/1/nightly");
    checkout.write("cut/rows.tsv", "jepsen\tcrash-recovery\tnone");
    refused("tools/signoff 1 --from cut", "cut/rows.tsv:1: 3 fields instead of 10");
    checkout.write("tracked", "edited");
    refused(from, "changes that are not committed");
    checkout.commit();
    refused(from, "has results of commit");
}

#[test]
fn an_interrupted_sign_off_resumes_with_its_seed_and_keeps_its_failures() {
    let signoff = "tools/signoff 1 --workload crash-recovery --nemesis none,membership,flaky-links jepsen";
    let document = |checkout: &Checkout| checkout.read("signoff-1.md");
    for (interruption, code, final_code) in [
        ("kill -KILL $(<pid)".to_owned(), 137, 2),
        ("kill -TERM $(<pid); sleep 1".to_owned(), 2, 2),
        (format!("kill -TERM $(<pid); sleep 1; {}", violation(&["S1"])), 1, 1),
        (format!("kill -HUP $(<pid); sleep 1; {}", violation(&["S1"])), 1, 1),
    ] {
        let checkout = jepsen_stub::checkout();
        prepare(&checkout, "crash-recovery.membership.", &[interruption, pass()]);
        checkout.expect(code, &format!("(echo $BASHPID >pid; exec env --default-signal=HUP {signoff}); exit $?"));
        for other in ["NIGHTLY_SEED=8", "NIGHTLY_TIME_LIMIT=5"] {
            let output = checkout.expect(254, &format!("{other} {signoff}"));
            assert!(output.contains("the interrupted sign-off has master seed 7"), "{output}");
        }
        checkout.script("path/gnuplot", "echo gnuplot 99.1");
        let output = checkout.expect(final_code, &format!("NIGHTLY_SEED= {signoff}"));
        assert_line(&output, "step 2 of 3; this part needs about 1m more");
        assert_eq!(["none", "membership", "flaky-links"].map(|nemesis| calls(&checkout, nemesis)), [1, 2, 1]);
        assert_line(&document(&checkout), "| master seed | 7 |");
        assert_line(&document(&checkout), "| interruptions | 1; *");
        assert_line(&document(&checkout), "| gnuplot | *; gnuplot 99.1 |");
        let failure = if final_code == 1 { ", 1 FAIL" } else { "" };
        assert_line(&document(&checkout), &format!("| jepsen | 3 PASS{failure} |*"));
        assert!(!document(&checkout).contains("did not finish") && !document(&checkout).contains("interrupted"));
    }
}

#[test]
fn a_hangup_does_not_interrupt_a_run_under_nohup() {
    let checkout = jepsen_stub::checkout();
    prepare(&checkout, "lock.none.", &[format!("kill -HUP $(<pid); sleep 1; {}", pass())]);
    checkout.expect(0, "(echo $BASHPID >pid; exec nohup tools/nightly jepsen --workload lock --nemesis none); exit $?");
}

#[test]
fn a_guarantee_passes_only_with_events_under_faults_and_no_undecided_run() {
    let checkout = jepsen_stub::checkout();
    let thorough = answer(&RunResult { substitutes: ["packet loss".into()].into(), ..thorough_run() }, 0);
    let failed = answer(&RunResult { failed_properties: vec!["fences".into()], ..result(Validity::False) }, 1);
    for (without_faults, with_faults, code, cells) in [
        (&thorough, &pass(), 2, "**not checked** | 0 | 0"),
        (&unknown("starved", 2), &thorough, 2, "**UNKNOWN** | 0 | 7"),
        (&failed, &thorough, 1, "**FAIL** | 0 | 7"),
        (&thorough, &thorough, 2, "PASS | 0 | 7"),
    ] {
        prepare(&checkout, "lock.none.", std::slice::from_ref(without_faults));
        prepare(&checkout, "lock.combined.", std::slice::from_ref(with_faults));
        checkout.expect(code, "rm -rf target/signoff; tools/signoff 1 jepsen --workload lock --nemesis none,combined");
        assert_line(&checkout.read("signoff-1.md"), &format!("| Fences and exclusivity (S1, S2) | {cells} | none |"));
    }
    let document = checkout.read("signoff-1.md");
    assert_line(&document, "| jepsen | kill 6 | packet loss (runs: 2) |");
    let digest = checkout.expect(0, "sha256sum target/packaged/gossipctl");
    assert_line(&document, &format!("| SHA-256 of gossipctl | {digest:.64} |"));
}
