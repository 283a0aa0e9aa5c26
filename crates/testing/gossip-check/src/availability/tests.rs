mod members;
mod narrow_links;

use crate::guarantees::Invariant;
use crate::history::{Op, number, read_str};
use crate::judge::{Options, Validity, Verdict, judge};

const MS: i64 = 1_000_000;

/// Builds a history. Times are in milliseconds.
#[derive(Clone, Default)]
struct History(Vec<String>);

impl History {
    fn call(mut self, f: &str, (from, to): (i64, i64), invocation: &str, completion: &str) -> Self {
        let process = self.0.len();
        self.0.push(format!("{{:process {process} :f :{f} :time {} :type :invoke {invocation}}}", from * MS));
        self.0.push(format!("{{:process {process} :f :{f} :time {} {completion}}}", to * MS));
        self
    }

    /// A rejection that went through the log.
    fn acknowledged(self, at: i64) -> Self {
        self.call("start-run", (at - 1, at), "", &format!(":type :fail :error [:run-not-found] :log {{:index {at}}}"))
    }

    /// A write every 100 ms, each rejected without reaching the log.
    fn failing(self, from: i64, to: i64) -> Self {
        let fail = |history: Self, at| history.call("start-run", (at, at + 1), "", ":type :fail :error [:not-leader]");
        (from..to).step_by(100).fold(self, fail)
    }

    fn outage(self, from: i64, to: i64) -> Self {
        self.acknowledged(from).failing(from, to).acknowledged(to)
    }

    fn nemesis(mut self, at: i64, step: &str) -> Self {
        self.0.push(format!("{{:process :nemesis :type :info :time {} :f :{step}}}", at * MS));
        self
    }

    fn status(self, at: i64, node: &str, applied: i64, leader: &str) -> Self {
        let value = format!(r#":value {{:node "{node}" :key "applied" :version {applied}"#);
        self.call("publish", (at, at), &format!("{value}}}"), &format!(":type :ok {value} :leader {leader} :term 1}}"))
    }

    fn ops(&self) -> Vec<Op> {
        let mut ops: Vec<Op> = self.0.iter().flat_map(|line| read_str(line).unwrap()).collect();
        ops.sort_by_key(|op| op.time);
        number(&mut ops);
        ops
    }

    fn verdict(&self, nodes: usize) -> Verdict {
        let options = Options {
            availability_of: Some((1..=nodes).map(|node| format!("n{node}")).collect()),
            ..Options::default()
        };
        judge(&self.ops(), &options).unwrap()
    }

    fn fails(&self, id: Invariant, nodes: usize) -> bool {
        self.verdict(nodes).check(id).unwrap().validity == Validity::False
    }

    fn fails_a1(&self) -> bool {
        self.fails(Invariant::A1, 3)
    }
}

fn with(step: &str) -> History {
    History::default().nemesis(1_000, step)
}

fn slow(nodes: &str, millis: i64) -> History {
    with(&format!("slow-disk :value {{:nodes [{nodes}] :ms {millis}}}"))
}

const KILL_ONE: &str = r#"kill :value ["n1"]"#;

#[test]
fn a_long_outage_is_reported_with_its_majority_and_its_errors() {
    let verdict = with(KILL_ONE).outage(1_000, 4_200).verdict(3);
    assert_eq!(verdict.validity, Validity::False);
    assert_eq!(verdict.availability.longest_outage().unwrap().length(), 3_200 * MS);
    let message = &verdict.check(Invariant::A1).unwrap().violations[0].message;
    assert!(message.contains("although n2, n3 were connected") && message.contains("32 not-leader"), "{message}");
    assert!(with(KILL_ONE).acknowledged(1_000).failing(1_000, 5_000).fails_a1(), "the outage never ends");
}

#[test]
fn idle_workers_and_queued_calls_are_no_outage() {
    let idle = with(KILL_ONE).acknowledged(1_000).failing(1_000, 2_000).failing(9_000, 10_000).acknowledged(10_000);
    assert!(!idle.fails_a1());
    let timeout = |invocation| with(KILL_ONE).call("start-run", (1_000, 6_000), invocation, ":type :info").fails_a1();
    assert_eq!([":wait-ms 4000", ":wait-ms 1000"].map(timeout), [false, true]);
}

#[test]
fn the_bound_applies_only_while_a_majority_is_healthy_and_connected() {
    let cut = |links: &str| format!("start-partition :value {{:cut [{links}]}}");
    for (step, fails) in [
        (r#"kill :value ["n1" "n2"]"#.to_owned(), false),
        (r#"slow-sync :value {:nodes ["n1" "n2"] :ms 2000}"#.to_owned(), false),
        (cut(r#"["n1" "n2"] ["n2" "n3"] ["n3" "n1"]"#), false),
        (cut(r#"["n1" "n2"] ["n1" "n3"]"#), true),
        (r#"shrink :value ["n1"]"#.to_owned(), true),
        (r#"skew :value {"n1" {:rate-ppm 5} "n2" {:rate-ppm 5}}"#.to_owned(), true),
        (r#"start-client-fault :value {:node "n1" :how :duplicate}"#.to_owned(), true),
    ] {
        assert_eq!(with(&step).outage(1_000, 9_000).fails_a1(), fails, "{step}");
    }
}

#[test]
fn a_cut_of_the_scanners_links_excuses_an_outage_until_it_ends() {
    let cut = with(r#"cut-scanners :value ["n1" "n2" "n3"]"#).status(500, "n2", 0, r#""n1""#);
    let fails = |to| cut.clone().nemesis(5_000, "mend-scanners").outage(1_000, to).fails_a1();
    assert_eq!([5_100, 15_000].map(fails), [false, true]);
    assert!(with(r#"pause-scanner :value ["s1"]"#).outage(1_000, 5_100).fails_a1());
}

#[test]
fn a_slow_minority_adds_nothing_to_the_bound() {
    assert!(slow(r#""n1""#, 2_000).outage(1_000, 4_200).fails_a1());
    assert!(slow(r#""n1" "n2""#, 2_000).outage(1_000, 4_200).fails(Invariant::A1, 5));
}

#[test]
fn a_briefly_slow_majority_adds_only_the_sync_that_was_slow() {
    let brief = || slow(r#""n1" "n2" "n3""#, 500).nemesis(1_100, "reset-disk");
    assert_eq!([4_500, 4_800].map(|to| brief().outage(1_000, to).fails_a1()), [false, true]);
}

#[test]
fn a_leader_need_not_hand_over_unless_it_alone_slows_the_writes() {
    let fails = |history: History, latency: i64, until: i64| {
        let write = |history: History, at| {
            history.call("start-run", (at, at + latency), "", ":type :fail :error [:run-not-found] :log {:index 1}")
        };
        (1_000..until).step_by(200).fold(history.status(500, "n2", 0, r#""n1""#), write).fails_a1()
    };
    let leader = || slow(r#""n1""#, 200);
    assert!(fails(leader(), 300, 20_000));
    assert!(!fails(leader(), 100, 20_000), "the writes do not wait for its disk");
    assert!(!fails(slow(r#""n2""#, 200), 300, 20_000), "the slow node does not lead");
    assert!(!fails(slow(r#""n1" "n2" "n3""#, 200), 300, 20_000), "no other node is faster");
    assert!(!fails(leader().nemesis(9_000, r#"kill :value ["n3"]"#), 300, 20_000), "the majority needs it");
}

#[test]
fn only_slow_disks_that_a_node_needs_extend_its_recovery() {
    let fails = |node: &str, at| {
        slow(node, 100)
            .nemesis(1_000, KILL_ONE)
            .nemesis(2_000, "start")
            .status(at, "n1", 0, "nil")
            .fails(Invariant::A2, 3)
    };
    assert!(fails(r#""n2""#, 7_100));
    for nodes in [r#""n1""#, r#""n2" "n3""#] {
        assert_eq!([9_300, 9_500].map(|at| fails(nodes, at)), [false, true], "{nodes}");
    }
}

#[test]
fn a_restarted_node_is_healthy_once_it_serves() {
    let restart = || with(r#"kill :value ["n1" "n2"]"#).nemesis(2_000, "start");
    assert!(restart().status(3_000, "n1", 1_000, r#""n3""#).outage(1_000, 6_200).fails_a1());
    let learner = with(r#"shrink :value ["n1"]"#).nemesis(2_000, "grow").nemesis(2_100, r#"kill :value ["n2"]"#);
    assert!(!learner.status(2_050, "n1", 2_000, r#""n2""#).outage(2_000, 20_000).fails_a1(), "n1 may not vote yet");
}

#[test]
fn a_node_must_catch_up_within_five_seconds() {
    let restart = || with(KILL_ONE).acknowledged(1_500).nemesis(2_000, "start");
    let fails = |history: History| history.fails(Invariant::A2, 3);
    let late = || restart().status(7_100, "n1", 1_499, r#""n2""#);
    assert!(fails(restart().status(7_100, "n1", 1_500, "nil")));
    assert!(fails(restart().call("read-view", (7_100, 7_200), r#":value {:node "n1"}"#, ":type :fail")));
    assert!(!fails(restart().status(6_900, "n1", 1_499, "nil").status(9_000, "n1", 1_500, r#""n2""#)));
    assert!(!fails(late().nemesis(3_000, r#"pause :value ["n2" "n3"]"#).nemesis(4_000, "resume")));
}

#[test]
fn no_recovery_is_due_while_the_majority_needs_a_learner() {
    let fails = |history: History| {
        let one_voter_down = history.nemesis(6_000, KILL_ONE).nemesis(6_100, r#"pause :value ["n3"]"#);
        one_voter_down.nemesis(7_000, "resume").status(13_000, "n3", 0, "nil").fails(Invariant::A2, 3)
    };
    let learner = || with(r#"shrink :value ["n2"]"#).nemesis(2_000, "grow").status(2_500, "n2", 0, r#""n1""#);
    assert!(!fails(learner()));
    let promoted = learner().acknowledged(5_000).status(5_500, "n2", 5_000, r#""n1""#);
    assert!(fails(promoted), "the cluster had time to promote it");
}

#[test]
fn each_fault_has_its_outage_and_recovery_time() {
    let history = with(KILL_ONE).outage(1_000, 1_400).nemesis(2_000, "start").status(2_700, "n1", 1_400, r#""n2""#);
    let availability = history.nemesis(3_000, r#"pause :value ["n2"]"#).verdict(3).availability;
    let found: Vec<_> =
        availability.recoveries.iter().map(|found| (found.fault.as_str(), found.outage, found.time)).collect();
    assert_eq!(found, [("kill", 400 * MS, Some(700 * MS)), ("pause", 0, None)]);
}

/// A wait that was due at one time, and ended at another.
fn wait(history: History, kind: &str, (due, end): (i64, i64), happened: bool) -> History {
    let completion = format!(":type :ok :value {{:for :{kind} :due {} :happened? {happened}}}", due * MS);
    history.call("wait", (0, end), &format!(":value {{:for :{kind}}}"), &completion)
}

#[test]
fn an_abandoned_wait_is_late_only_beside_a_healthy_majority() {
    for kind in ["shard", "change", "timeout"] {
        let fails = |step, end, happened| wait(with(step), kind, (2_000, end), happened).fails(Invariant::A3, 3);
        assert!(fails(KILL_ONE, 9_000, false), "the caller gave up");
        assert!(!fails(r#"kill :value ["n1" "n2"]"#, 9_000, false));
    }
}

#[test]
fn a_kind_of_wait_that_never_succeeds_makes_the_verdict_unknown() {
    let good = wait(History::default().acknowledged(5), "shard", (10, 20), true);
    let verdict = (0..5).fold(good, |history, _| wait(history, "change", (10, 20), false)).verdict(3);
    assert_eq!(verdict.validity, Validity::Unknown);
    assert_eq!(verdict.check(Invariant::A3).unwrap().note.as_deref(), Some("waits for a change keep failing"));
    assert!(!verdict.may_be_repeated());
}

#[test]
fn waits_that_keep_failing_without_a_fault_make_the_verdict_unknown() {
    let validity = |history| {
        let good = ["shard", "change", "timeout"]
            .into_iter()
            .fold(history, |history, kind| wait(history, kind, (10, 20), true));
        let fail = |history: History, at| history.call("wait", (at, at + 1), ":value {:for :shard}", ":type :fail");
        (2_000..2_005).fold(good, fail).verdict(3).check(Invariant::A3).unwrap().validity
    };
    assert_eq!([History::default(), with(KILL_ONE)].map(validity), [Validity::Unknown, Validity::True]);
}

#[test]
fn a_history_alone_lists_availability_as_not_checked() {
    let ops = read_str(&wait(History::default(), "shard", (10, 9_000), false).0.join("\n")).unwrap();
    let verdict = judge(&ops, &Options::default()).unwrap();
    assert!(verdict.check(Invariant::A3).unwrap().note.as_ref().unwrap().contains("`analyze`"));
}

#[test]
fn a_node_must_become_ready_once_no_node_has_a_fault() {
    let fails = |history, to| {
        (2_000..=to).step_by(500).fold(history, |history, at| report(history, at, 0, false)).fails(Invariant::A2, 3)
    };
    assert!(!fails(report(History::default(), 4_100, 0, true), 9_000));
    let restart = || with(KILL_ONE).nemesis(4_100, "start");
    assert_eq!([9_500, 10_000].map(|to| fails(restart(), to)), [false, true]);
}

fn report(history: History, at: i64, applied: i64, ready: bool) -> History {
    let value = format!(r#":value {{:node "n3" :key "applied" :version {applied} :ready {ready}}}"#);
    history.call("publish", (at, at), &value, &format!(":type :ok {value}"))
}

#[test]
fn a_node_is_not_ready_without_a_majority() {
    let fails = |history, at| report(history, at, 0, true).fails(Invariant::A4, 3);
    let two = || with(r#"kill :value ["n1" "n2"]"#);
    assert!(fails(two(), 9_000));
    assert!(!fails(with(KILL_ONE), 9_000));
    assert!(!report(two(), 9_000, 0, false).fails(Invariant::A4, 3), "it is not ready");
    assert!(!fails(two().nemesis(5_000, "start").nemesis(8_000, "start"), 7_000), "the repair has begun");
    assert!(!fails(with(r#"kill :value ["n1" "n2"] :error [:failed]"#), 9_000));
}

#[test]
fn a_custom_step_excuses_an_outage_only_while_it_runs_and_only_by_its_effects() {
    let fails = |effects: &str, end: i64| {
        let step = format!(r#"custom :step 0 :value {{:name "x" :nodes ["n1" "n2"] :effects [{effects}]}}"#);
        with(&step).nemesis(end, &step).outage(1_000, 30_000).fails_a1()
    };
    for effect in [":restarts-node", ":interrupts-node"] {
        assert_eq!([29_000, 2_000].map(|end| fails(effect, end)), [false, true], "{effect}");
    }
    assert!(fails("", 29_000));
}

#[test]
fn the_healthy_part_of_an_outage_ends_when_the_majority_is_lost() {
    for (killed, healthy_ms) in [(r#""n1""#, 2_000), (r#""n1" "n2""#, 500)] {
        let history = with(&format!("kill :value [{killed}]")).outage(500, 2_500).nemesis(3_000, "heal");
        let outage = history.verdict(3).availability.longest_healthy_outage;
        assert_eq!(outage.map(|outage| outage.length()), Some(healthy_ms * MS), "{killed}");
    }
}
