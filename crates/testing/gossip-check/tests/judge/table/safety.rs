//! Invariants S1 to S9 and L, the workloads' own checks, and the checks of the test itself.

use gossip_check::allowances::{Allowance, Exemption};
use gossip_check::guarantees::Invariant;
use gossip_check::judge::{RequiredEvent, Violation};
use gossip_check::rules::Rule;

use super::run::{LOCK, MS, Run, recording};
use super::{Rows, failed_rules};

pub(super) fn add(rows: &mut Rows) {
    model(rows);
    beliefs(rows);
    progress(rows);
    scans(rows);
    locks(rows);
    jobs(rows);
    pool_journals(rows);
    pool_owners(rows);
    the_test_itself(rows);
}

fn model(rows: &mut Rows) {
    let plain = Run::of(&LOCK);
    let with_retries = Run::of(&recording("local-full-lifecycle-combined"));

    for (id, run, edit) in [
        (Invariant::S1, &plain, "an expired lease is accepted"),
        (Invariant::S2, &plain, "an old fence is accepted"),
        (Invariant::S3, &plain, "an ended shard is changed"),
        (Invariant::S4, &plain, "the children of a split"),
        (Invariant::S5, &with_retries, "a retry takes effect again"),
        (Invariant::S7, &plain, "a cursor is lost"),
        (Invariant::S8, &plain, "a stale read"),
        (Invariant::L, &plain, "a live lease is expired"),
    ] {
        let verdicts = [run.verdict(), run.clone().edit(edit).verdict()];
        rows.invariant(id, &verdicts);
        rows.table.rule(Rule::Model, |has_defect| failed_rules(&verdicts[usize::from(has_defect)]));
    }
}

fn beliefs(rows: &mut Rows) {
    let overlap = |run: Run| run.edit("a belief outlasts its lease");
    rows.rule(Rule::OverlappingBeliefs, &Run::of(&LOCK), overlap);
    rows.limit(Allowance::ClockDrift, Rule::OverlappingBeliefs, [1_100_001, 1_100_000], |rate| {
        overlap(Run::of(&LOCK)).nemesis(0, &format!("skew :value {{:n1 {{:rate-ppm {rate}}}}}"))
    });

    // The overlap is in nanoseconds.
    rows.limit(Rule::OverlappingSection, Rule::OverlappingSection, [0, 1], |overlap| {
        let handover = 20_000 * MS;
        let first = format!(":fence 98 :entered {} :left {handover}", handover - MS);
        let second = format!(":fence 99 :entered {} :left {}", handover - overlap, handover + MS);
        Run::only(&LOCK, &["section"]).copy("section", 19_999, 20_000, &first).copy("section", 20_000, 20_001, &second)
    });
}

/// The node n3 does not respond to its final read.
pub(super) fn silent_node(at: i64) -> Run {
    Run::start().copy("read-run", at, at, ":node n3").fail("read-run", "deadline")
}

fn progress(rows: &mut Rows) {
    let reads = Run::of(&LOCK);
    rows.rule(Rule::UnfinishedShard, &reads, |run| run.replace("read-run", ":status :split", ":status :active"));
    rows.rule(Rule::UnreadShard, &reads, |run| run.copy("acquire", 5_000, 5_000, ":shard unread"));

    let unhealed = |run: Run, node: &str| run.nemesis(9_000, &format!("heal :value {{:unmended [{node}]}}"));
    rows.exemption(Exemption::UnhealedNode, Rule::SilentNode, ["n3", "n1"], |node| unhealed(silent_node(10_000), node));
    rows.rule(Rule::UnhealedFault, &Run::start(), |run| unhealed(run, "n3"));
}

fn scans(rows: &mut Rows) {
    let scan = Run::only(&recording("local-scan-exactly-once"), &["plant", "read-report"]);
    rows.rule(Rule::UnfinishedScan, &scan, |run| run.fail("read-report", "unfinished"));
    rows.rule(Rule::MissingReport, &scan, |run| run.fail("read-report", "no-report"));
    rows.rule(Rule::WrongFiles, &scan, |run| run.edit("a missed file"));
    rows.rule(Rule::WrongSecrets, &scan, |run| run.edit("a duplicate secret"));
}

fn locks(rows: &mut Rows) {
    let lock = Run::only(&LOCK, &["update-set", "read-set"]);

    for (rule, reason) in [
        (Rule::LockUnfinishedCommand, "unfinished"),
        (Rule::LockOvertaken, "overtaken"),
        (Rule::LockUnavailable, "not-locked"),
    ] {
        rows.rule(rule, &lock, |run| run.fail("update-set", reason));
    }
    rows.exemption(Exemption::FailedSsh, Rule::LockUnavailable, ["ssh-failed", "no-outcome"], |reason| {
        lock.clone().fail("update-set", reason)
    });

    // The recorded fences end in 260 to 274, and the update of element 5 has failed.
    for (rule, f, old, new) in [
        (Rule::LockNotHeld, "update-set", ":exit-code 0", ":exit-code 252"),
        (Rule::LockSharedFence, "update-set", "274", "273"),
        (Rule::LockDecreasingFence, "update-set", "274", "259"),
        (Rule::LockInventedElement, "read-set", "[1 ", "[1 99 "),
        (Rule::LockLostUpdate, "read-set", "[1 ", "["),
        (Rule::LockFailedUpdate, "read-set", "[1 ", "[1 5 "),
    ] {
        rows.rule(rule, &lock, |run| run.replace(f, old, new));
    }
}

fn jobs(rows: &mut Rows) {
    let job = Run::only(&recording("local-job-with-failures"), &["read-job"]);
    rows.rule(Rule::JobUnread, &job, |run| run.fail("read-job", "deadline"));

    for (rule, old, new) in [
        (Rule::JobLostItem, r#":processed ["item-0""#, ":processed ["),
        (Rule::JobUnexpectedItem, ":processed [", r#":processed ["other" "#),
        (Rule::JobUnreportedFailure, r#":failed ["poison-4""#, ":failed ["),
        (Rule::JobGoodItemFailed, ":failed [", r#":failed ["item-0" "#),
        (Rule::JobRepeatedFailure, ":failed [", r#":failed ["poison-4" "#),
        (Rule::JobExitCode, ":exit-code 5", ":exit-code 0"),
        (Rule::JobResultOrder, ":processed [", r#":processed ["item-0" "#),
        (Rule::JobResultOrder, r#":processed ["item-0" "item-1""#, r#":processed ["item-1" "item-0""#),
        (Rule::JobResultsExitCode, ":results-exit-code 5", ":results-exit-code 0"),
        (Rule::JobExitCodeAfterSkip, ":exit-code-after-skip 0", ":exit-code-after-skip 5"),
    ] {
        rows.rule(rule, &job, |run| run.replace("read-job", old, new));
    }
}

/// x hands the item to y, which then dies. The item is removed and added again at the end. No recording has a pool.
const JOURNAL: &str = r#":final? true :lines [
    "start a x 1 10 none" "work a x 1 10 c1" "work a x 1 10 c2" "stop a x 1 10 c2" "gossipctl: a released"
    "start a y 2 20 c2" "work a y 2 20 c3" "gossipctl: a lost: expired"
    "start a z 3 30 c3" "remove a" "start a x 4 11 none"]"#;

fn pool_journals(rows: &mut Rows) {
    let pool = Run::start().call("read-journal", 10_000, 10_000, JOURNAL);

    for (rule, old, new) in [
        (Rule::PoolOverlap, "remove a", r#"work a y 2 20 c4" "remove a"#),
        (Rule::PoolFence, "z 3", "z 2"),
        (Rule::PoolFence, "x 4", "x 1"),
        (Rule::PoolCursor, "20 c2", "20 c1"),
        (Rule::PoolCursor, "30 c3", "30 c1"),
        (Rule::PoolCursor, "30 c3", "30 c9"),
        (Rule::PoolCursor, "remove a", "remove b"),
        (Rule::PoolNoHandover, "a released", "a lost: expired"),
    ] {
        rows.rule(rule, &pool, |run| run.replace("read-journal", old, new));
    }
}

fn pool_owners(rows: &mut Rows) {
    let owners = ":items [a b c] :workers [x y] :owners [[a x] [b x] [c y]] :starts 0";
    let pool = Run::start().call("read-owners", 10_000, 10_000, owners);
    rows.rule(Rule::PoolUnread, &pool, |run| run.fail("read-owners", "deadline"));
    rows.exemption(Exemption::FailedSsh, Rule::PoolUnread, ["ssh-failed", "not-done"], |reason| {
        pool.clone().fail("read-owners", reason)
    });

    for (rule, old, new) in [
        (Rule::PoolKeepsStarting, ":starts 0", ":starts 1"),
        (Rule::PoolRemovedItem, "[c y]", "[c y] [d y]"),
        (Rule::PoolDepartedWorker, "[b x]", "[b z]"),
        (Rule::PoolOwnerCount, "[b x]", ""),
        (Rule::PoolOwnerCount, "[b x]", "[b x] [b y]"),
        (Rule::PoolUnevenShares, "[x y]", "[x y z]"),
    ] {
        rows.rule(rule, &pool, |run| run.replace("read-owners", old, new));
    }
}

fn the_test_itself(rows: &mut Rows) {
    let paused = Run::start().nemesis(9_000, "pause :value [n1]").write(10_000, 10_100);
    let needing = |run: Run, fault: &str| run.with(|options| options.must_happen = vec![RequiredEvent::fault(fault)]);
    rows.rule(Rule::MissingEvent, &needing(paused, "pause"), |run| needing(run, "kill"));

    let searched = Run::start().with(|options| options.replay = false);
    rows.rule(Rule::AmbiguousName, &searched, |run| run.copy("register", 10_000, 10_100, ":run other :op-id other"));
    rows.rule(Rule::Undecided, &searched, |run| run.with(|options| options.limits.memory = 0));

    // Only a tier's own checker can report a violation of W.
    let control = Run::start().verdict();
    let mut reported = control.clone();
    reported.add_violation(Invariant::Workload, Violation { message: "wrong".into(), ops: Vec::new(), time: 0 });
    rows.invariant(Invariant::Workload, &[control, reported]);
}
