//! Tests of how the Jepsen parts use several clusters, each with one JVM.

use gossip_check::judge::Validity;
use gossip_testkit::mutants;
use gossip_testkit::record::result::RunResult;

use crate::checkout::{Checkout, assert_line};
use crate::jepsen_stub::{answer, calls, caught, checkout, pass, prepare, result, unexplained, unknown, violation};

const THREE_RUNS: &str = "--workload crash-recovery --nemesis none,membership,flaky-links jepsen";

/// The cluster of each JVM that was started.
fn batches(checkout: &Checkout) -> Vec<String> {
    checkout.read("batches").lines().map(str::to_owned).collect()
}

/// A script that waits until a shell condition holds.
fn after(condition: &str, answer: &str) -> String {
    format!("until {condition}; do sleep 0.02; done; {answer}")
}

#[test]
fn concurrent_runs_keep_their_own_verdicts_logs_and_folders() {
    let checkout = checkout();
    checkout.write("jepsen/gossip-rs/store-2/run/report.txt", "another report");
    let failure =
        RunResult { violated: vec!["S1".into()], folder: Some("store-2/run".into()), ..result(Validity::False) };
    // Each has written its result before the other ends.
    for (nemesis, other, answer) in [("none", "membership", pass()), ("membership", "none", answer(&failure, 1))] {
        let wait = after(&format!("[[ -e {other} ]]"), "exit $code");
        let script = format!("echo log of {nemesis}; ({answer}); code=$?; touch {nemesis}; {wait}");
        prepare(&checkout, &format!("crash-recovery.{nemesis}."), &[script]);
    }
    checkout.expect(1, &format!("JEPSEN_CLUSTERS=2 JEPSEN_MARGIN=60 tools/nightly {THREE_RUNS}"));
    for (nemesis, verdict, report) in [("none", "valid", "a report"), ("membership", "INVALID", "another report")] {
        checkout.assert_row(&format!("jepsen|crash-recovery|{nemesis}|3|*|{verdict}|*"));
        let run = format!("out/jepsen/crash-recovery-{nemesis}-3-30");
        assert_eq!(checkout.read(&format!("{run}/report.txt")), report);
        let log = checkout.read(&format!("{run}.log"));
        assert_eq!(
            log.lines().filter(|line| line.starts_with("log")).collect::<Vec<_>>(),
            [format!("log of {nemesis}")]
        );
    }
    checkout.assert_row("jepsen|crash-recovery|flaky-links|3|*|valid|*");
    let mut clusters = batches(&checkout);
    clusters.sort();
    assert_eq!(clusters, ["1", "2"]);
}

#[test]
fn a_run_on_narrow_links_has_the_machine_to_itself() {
    let checkout = checkout();
    // Each run lists the runs that are active in its middle.
    let script = r"
        mkdir -p active; touch active/$workload.$nemesis
        sleep 0.5; echo $(ls active) >>overlaps; sleep 0.2
        rm active/$workload.$nemesis";
    checkout.write("answers/default/0", &format!("{script}; {}", pass()));

    let runs = "--workload crash-recovery,lock --nemesis narrow-links,none jepsen";
    checkout.expect(0, &format!("JEPSEN_CLUSTERS=4 tools/nightly {runs}"));

    let overlaps = checkout.read("overlaps");
    let mut narrow: Vec<&str> = overlaps.lines().filter(|active| active.contains("narrow-links")).collect();
    narrow.sort();
    assert_eq!(narrow, ["crash-recovery.narrow-links", "lock.narrow-links"]);
}

#[test]
fn fail_fast_also_leaves_out_the_runs_that_come_last() {
    let checkout = checkout();
    prepare(&checkout, "crash-recovery.none.", &[violation(&["S1"])]);
    checkout.expect(1, "tools/nightly --fail-fast --workload crash-recovery --nemesis narrow-links,none jepsen");
    assert_eq!(calls(&checkout, "narrow-links"), 0);
}

#[test]
fn a_violation_in_a_run_that_comes_last_fails_the_night() {
    let checkout = checkout();
    prepare(&checkout, "crash-recovery.narrow-links.", &[violation(&["A5"])]);
    checkout.expect(1, "tools/nightly --workload crash-recovery --nemesis narrow-links,none jepsen");
}

#[test]
fn a_jvm_is_replaced_after_a_run_without_a_verdict() {
    let checkout = checkout();
    prepare(&checkout, "crash-recovery.none.", &[violation(&["S1"])]);
    prepare(&checkout, "crash-recovery.membership.", &[unknown("a checker timed out", 2), pass()]);
    checkout.expect(1, &format!("tools/nightly {THREE_RUNS}"));
    assert_eq!((calls(&checkout, "test"), batches(&checkout).len()), (4, 2));
}

#[test]
fn a_jvm_that_ends_or_hangs_after_writing_a_result_never_gives_a_pass() {
    for (written, end, code, cells) in [
        (pass(), "kill -KILL $$", 2, "unknown|*|the JVM ended early (killed by a signal)"),
        (pass(), "while kill -0 $$; do sleep 0.1; done", 2, "unknown|*|the run did not finish within 4 s"),
        (violation(&["S1"]), "kill -KILL $$", 1, "INVALID|*|violated: S1; the JVM ended early *"),
    ] {
        let checkout = checkout();
        prepare(&checkout, "crash-recovery.none.", &[format!("({written}); {end}"), pass()]);
        checkout.expect(code, &format!("JEPSEN_MARGIN=3 NIGHTLY_TIME_LIMIT=1 tools/nightly {THREE_RUNS}"));
        checkout.assert_row(&format!("jepsen|crash-recovery|none|3|*|{cells}|*"));
        assert_eq!(calls(&checkout, "test"), 3, "the other runs get a new JVM");
    }
}

#[test]
fn a_batch_that_exits_with_0_instead_of_reporting_the_run_gives_no_pass() {
    let write = format!("read -r line; result=jepsen/gossip-rs/${{line##* }}; {}", pass());
    for script in ["exit 0".to_owned(), format!("echo 'batch: ready'; {write}")] {
        let checkout = checkout();
        checkout.script("jepsen/gossip-rs/bin/run", &script);
        checkout.expect(2, "tools/nightly --workload crash-recovery --nemesis none jepsen");
        checkout.assert_row("jepsen|crash-recovery|none|3|*|unknown|*the JVM ended early (exit 0)*");
    }
}

#[test]
fn a_sign_off_resumes_only_the_run_that_was_overtaken_and_interrupted() {
    let checkout = checkout();
    let others_ended = "[[ $(wc -l <target/signoff/1/nightly/steps.tsv) == 2 ]]";
    prepare(&checkout, "crash-recovery.none.", &[after(others_ended, "kill -KILL $(<pid)"), pass()]);
    prepare(&checkout, "crash-recovery.membership.", &[violation(&["S1"]), pass()]);
    let signoff = format!("env JEPSEN_CLUSTERS=2 JEPSEN_MARGIN=60 tools/signoff 1 {THREE_RUNS}");
    checkout.expect(137, &format!("(echo $BASHPID >pid; exec {signoff}); exit $?"));
    checkout.expect(1, &signoff);
    assert_eq!(["none", "membership", "flaky-links"].map(|nemesis| calls(&checkout, nemesis)), [2, 1, 1]);
    assert_line(&checkout.read("target/signoff/1/rows.tsv"), "jepsen\tcrash-recovery\tmembership\t*\tINVALID\t*");
    assert_eq!(checkout.rows_in("target/signoff/1").len(), 3);
}

#[test]
fn planted_bugs_are_searched_concurrently_after_their_control() {
    let checkout = checkout();
    let bugs = ["acquire-ignores-live-lease", "fence-unchecked"];
    for bug in bugs {
        let planted = mutants::ALL.iter().find(|planted| planted.name == bug).unwrap();
        let script = after("[[ $(grep -c -e --mutant calls) == 2 ]]", &caught(planted));
        prepare(&checkout, &format!("lease-exclusivity.pause-random-node.{bug}"), &[script]);
    }
    checkout.expect(0, &format!("JEPSEN_CLUSTERS=2 JEPSEN_MARGIN=60 tools/jepsen-mutants {}", bugs.join(" ")));
    let runs = checkout.read("calls");
    assert_eq!(runs.lines().map(|run| run.contains("--mutant")).collect::<Vec<_>>(), [false, true, true]);
}

const ONE_RUN: &str = "--workload crash-recovery --nemesis none jepsen";
const STARTED: &str = "echo Results are in store/run";

#[test]
fn a_run_without_a_result_is_kept_and_checked_but_never_passes() {
    for (analysis, code, cells) in [
        (violation(&["S2"]), 1, "INVALID|*|violated: S2; no result*"),
        (pass(), 2, "unknown|*|no result*"),
        ("exit 255".to_owned(), 2, "unknown|*its history was not checked*"),
    ] {
        let checkout = checkout();
        prepare(&checkout, "crash-recovery.none.", &[format!("{STARTED}; kill -KILL $$")]);
        prepare(&checkout, "analyze..", &[analysis]);
        checkout.expect(code, &format!("tools/nightly {ONE_RUN}"));
        checkout.assert_row(&format!("jepsen|crash-recovery|none|3|*|{cells}"));
        assert_eq!(checkout.read("out/jepsen/crash-recovery-none-3-30/report.txt"), "a report");
    }
}

#[test]
fn a_resumed_sign_off_repeats_an_interrupted_run_only_if_it_shows_no_violation() {
    let run = "target/signoff/1/nightly/jepsen/crash-recovery-none-3-30";
    for (analysis, verdict, attempts, suffix) in [
        (violation(&["S2"]), "INVALID", 1, ""),
        (unknown("interrupted", 2), "valid", 2, ".interrupted"),
        (unknown("it did not finish", 255), "valid", 2, ".interrupted"),
        (unexplained("Knossos unknown: it crashed", 2), "unknown", 1, ""),
        ("exit 254".into(), "unknown", 1, ""),
        ("kill -KILL $$".into(), "unknown", 1, ""),
        ("rm jepsen/gossip-rs/store/run/test.jepsen; exit 254".into(), "valid", 2, ".interrupted"),
    ] {
        let checkout = checkout();
        let kill = after("grep -qs Results target/signoff/1/nightly/jepsen/*.log", "kill -KILL $(<pid)");
        prepare(&checkout, "crash-recovery.none.", &[format!("{STARTED}; {kill}"), pass()]);
        prepare(&checkout, "analyze..", &[analysis]);
        checkout.expect(137, &format!("(echo $BASHPID >pid; exec tools/signoff 1 {ONE_RUN}); exit $?"));

        // One run is too little for a sign-off.
        checkout.expect(0, &format!("! tools/signoff 1 {ONE_RUN}"));
        assert_line(&checkout.read("target/signoff/1/rows.tsv"), &format!("jepsen\t*\t{verdict}\t*"));
        assert_eq!((calls(&checkout, "analyze"), calls(&checkout, "--workload")), (1, attempts));
        assert_eq!(checkout.read(&format!("{run}{suffix}/report.txt")), "a report");
    }
}
