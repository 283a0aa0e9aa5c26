//! For each invariant: histories that pass, histories that fail, and histories with nothing to check.

use super::Invariant::{self, *};
use super::build::*;
use crate::history::{Op, Value, read_str};
use crate::judge::{Options, RequiredEvent, Validity, judge};

fn verdict(id: Invariant, steps: &[TestStep]) -> Validity {
    let ops = history(steps);
    judge(&ops, &Options::only(id)).unwrap().check(id).unwrap().validity
}

macro_rules! steps {
    ($($part:expr),* $(,)?) => { [$(TestStep::from($part)),*] };
}

macro_rules! accepts {
    ($id:ident: $($part:expr),* $(,)?) => { assert_eq!(verdict($id, &steps![$($part),*]), Validity::True) };
}

macro_rules! rejects {
    ($id:ident: $($part:expr),* $(,)?) => { assert_eq!(verdict($id, &steps![$($part),*]), Validity::False) };
}

macro_rules! has_nothing_for {
    ($id:ident: $($part:expr),* $(,)?) => { assert_eq!(verdict($id, &steps![$($part),*]), Validity::Unknown) };
}

fn leaf(shard: &str, state: &str, start: Option<&str>, end: Option<&str>) -> Value {
    range(shard, start, end).with("status", Value::keyword(state))
}

#[test]
fn nothing_to_check_is_unknown() {
    let verdict = judge(&[], &Options::default()).unwrap();
    assert!([S1, S2, S3, S4, S5, S6, S7, S8, S9, G1, L].iter().all(|&id| verdict.check(id).is_some()));
    assert!(verdict.checks.iter().all(|c| c.validity == Validity::Unknown && c.count == 0));
    assert_eq!(verdict.validity, Validity::Unknown);
}

#[test]
fn merge_keeps_the_worst_validity() {
    use Validity::{False, True, Unknown};
    assert_eq!(Validity::merge([True, True]), True);
    assert_eq!(Validity::merge([True, Unknown]), Unknown);
    assert_eq!(Validity::merge([True, Unknown, False]), False);
    assert_eq!(Validity::merge([]), Unknown);
    let ops = history(&steps![acquire("a", 1), acquire("b", 2)]);
    assert_eq!(judge(&ops, &Options::default()).unwrap().validity, True);
    let options = Options { required: [S1, G1].into(), ..Options::default() };
    assert_eq!(judge(&ops, &options).unwrap().validity, Unknown);
}

/// The highest clock rate within the drift margin, in ppm.
const FASTEST: i64 = 1_000_000 + crate::DRIFT_MARGIN_PPM as i64;

fn skew(rate_ppm: i64) -> TestStep {
    TestStep::Nemesis("skew", Value::map([("n1", Value::map([("wall-ms", 0), ("rate-ppm", rate_ppm)]))]))
}

#[test]
fn s1_holders_lease_intervals_must_not_overlap() {
    // The response to worker a arrives at 1 ms, and the response to worker b at 3 ms.
    let a = |until: i64| acquire_at("a", 1, 0, 1000).out("believed-until", until);
    let b = |until: i64| acquire_at("b", 2, 1000, 2000).out("believed-until", until);
    accepts!(S1: a(2_000_000), b(9_000_000));
    accepts!(S1: a(3_000_000), b(9_000_000));
    rejects!(S1: a(3_000_001), b(9_000_000));
    // A holder stops relying on its lease when it sends the release.
    accepts!(S1: a(9_000_000), write("release", "a", 1), b(9_900_000));
    // Overlaps are violations while clock rates are within the drift margin, and are allowed beyond it.
    rejects!(S1: skew(FASTEST), a(9_000_000), b(9_900_000));
    accepts!(S1: skew(FASTEST + 1), a(9_000_000), b(9_900_000));
    let ops = history(&steps![a(9_000_000), b(9_900_000)]);
    let skewed = Options { rates_are_sane: Some(false), ..Options::only(S1) };
    let verdict = judge(&ops, &skewed).unwrap();
    assert_eq!(verdict.validity, Validity::True);
    assert!(verdict.checks[0].note.as_ref().unwrap().contains("not checked"));
}

#[test]
fn s1_sections_of_different_leases_must_not_overlap() {
    let section = |worker: &str, fence, entered: i64, left: i64| {
        write("section", worker, fence).out("entered", entered).out("left", left)
    };
    let a = acquire_at("a", 1, 0, 1000);
    let b = acquire_at("b", 2, 1000, 2000);
    accepts!(S1: a.clone(), b.clone(), section("a", 1, 10, 20), section("b", 2, 20, 30));
    rejects!(S1: a.clone(), b.clone(), section("a", 1, 10, 21), section("b", 2, 20, 30));
    accepts!(S1: a.clone(), b.clone(), section("a", 1, 10, 21), section("a", 1, 20, 30));
    // Worker b's interval starts with its response at 3 ms.
    let b = b.out("believed-until", 9_000_000);
    rejects!(S1: a.clone(), b.clone(), section("a", 1, 2_000_000, 3_000_001));
    accepts!(S1: a.clone(), b.clone(), section("a", 1, 2_000_000, 3_000_000));
    accepts!(S1: a.clone(), b.clone(), section("b", 2, 4_000_000, 9_500_000));
    // A critical section that ends late counts only until its holder's `:believed-until`.
    accepts!(S1: a.clone(), b.clone(), section("a", 1, 2_000_000, 3_000_001).out("believed-until", 2_900_000));
    rejects!(S1: a, b, section("a", 1, 2_000_000, 3_000_001).out("believed-until", 3_000_001));
}

#[test]
fn rates_are_read_in_every_form_of_a_skew() {
    let sane = |value: &str| {
        let skew = TestStep::Nemesis("skew", value.parse().unwrap());
        judge(&history(&[skew]), &Options::default()).unwrap().rates_are_sane
    };
    for (value, expected) in [
        (r#"{"n1" {:wall-ms 10 :rate-ppm 1000000} "n2" {:rate-ppm 1000001}}"#, true),
        (r#"{"n1" {:wall-ms 10 :rate-ppm 1000000} "n2" {:rate-ppm 2000000}}"#, false),
        (r#"{:node "n2" :rate-ppm 500000}"#, false),
        (r#"[{:node "n1" :rate-ppm 1000000} {:node "n2" :rate-ppm 2000000}]"#, false),
        (r#"{:clock-offsets {"n1" 1.5}}"#, true),
        ("nil", true),
    ] {
        assert_eq!(sane(value), expected, "{value}");
    }
}

#[test]
fn s6_shards_end_and_nodes_serve() {
    let read = |state: &str| read_shard(status(state)).last();
    has_nothing_for!(S6: read_shard(status("active")));
    accepts!(S6: read("done").input("node", "n1"));
    rejects!(S6: read("active").input("node", "n1"));
    rejects!(S6: read("done").input("node", "n1"), read("done").input("node", "n2").failed("timeout"));
    accepts!(S6: read("done").input("node", "n1").failed("overloaded"), read("done").input("node", "n1"));
    rejects!(S6: read_run(vec![leaf("s", "parked", None, None)]).last());
    // A shard must appear in a final read, unless it was created after the final reads.
    let two = || register(&[("s", None, Some("40")), ("t", Some("40"), None)]);
    rejects!(S6: two(), read("done"));
    accepts!(S6: two().lost(), read("done").by(1));
    accepts!(S6: read("done"), two());
    // Final reads that are empty or about another run do not satisfy the check.
    let other = || read_run(vec![]).input("run", "q").last();
    rejects!(S6: two(), other().input("node", "n1"));
    rejects!(S6: two(), other().input("node", "n1").failed("run-not-found"));
    has_nothing_for!(S6: two(), other().failed("read-unconfirmed"));
    accepts!(S6: other().input("node", "n1"), two());
    accepts!(S6: two(), read("done"), read_run(vec![leaf("s", "done", None, None), leaf("t", "done", None, None)]).last());
}

/// The histories that violate this invariant are in `histories/bad`.
#[test]
fn g1_views_converge() {
    let publish = || TestCall::new("publish", Value::map([("node", "n1"), ("key", "k")])).input("version", 2);
    let view = |node: &str, version: i64| {
        let mut nodes = crate::history::Map::new();
        if version > 0 {
            let mut keys = crate::history::Map::new();
            keys.insert("k".into(), version.into());
            nodes.insert("n1".into(), keys.into());
        }
        TestCall::new("read-view", Value::map([("node", node)])).out("view", nodes).last()
    };
    has_nothing_for!(G1: publish());
    accepts!(G1: publish(), view("n1", 2), view("n2", 2));
    accepts!(G1: publish(), view("n1", 2), view("n2", 2).failed("timeout"), view("n2", 2));
    // Only each node's last view is checked.
    accepts!(G1: publish(), view("n2", 0), view("n1", 3), view("n2", 3));
}

#[test]
fn violations_list_their_op_indices() {
    let ops = history(&steps![acquire("a", 1), acquire("b", 2), checkpoint("a", 1, "05")]);
    let verdict = judge(&ops, &Options::default()).unwrap();
    let violation = &verdict.check(S2).unwrap().violations[0];
    assert_eq!(violation.ops, [1, 3, 5]);
    assert_eq!(violation.time, 5_000_000);
    assert!(violation.message.starts_with("shard s: no linearization explains the checkpoint"));
    // In an excerpt, violations use the ops' recorded indices.
    let part: Vec<Op> = ops[2..].to_vec();
    let verdict = judge(&part, &Options::only(S2)).unwrap();
    assert_eq!(verdict.check(S2).unwrap().violations[0].ops, [3, 5]);
}

#[test]
fn ill_formed_history_is_an_error() {
    let lines = |text: &str| judge(&read_str(text).unwrap(), &Options::default());
    let twice = "{:process 0 :type :invoke :f :x :time 0}\n{:process 0 :type :invoke :f :y :time 0}";
    assert_eq!(
        lines(twice).unwrap_err().to_string(),
        "line 2: :process 0 invokes :y while its call at index 0 is still in progress"
    );
    let never = "{:process 3 :type :ok :f :x :time 0}";
    assert_eq!(lines(never).unwrap_err().to_string(), "line 1: :process 3 completes :x, which it never invoked");
}

fn faults(steps: &[TestStep], must_happen: Vec<RequiredEvent>) -> (Validity, u64, Validity) {
    let options = Options { must_happen, ..Options::default() };
    let verdict = judge(&history(steps), &options).unwrap();
    let check = verdict.check(Faults).unwrap();
    (check.validity, check.count, verdict.validity)
}

#[test]
fn a_schedule_that_did_nothing_is_unknown() {
    use Validity::{True, Unknown};
    let a = acquire_at("a", 1, 0, 1000);
    let b = acquire_at("b", 2, 1000, 2000);
    let pause = || TestStep::Nemesis("pause", Value::from(vec!["n1"]));
    let wanted = || vec![RequiredEvent::fault("pause")];
    assert_eq!(faults(&steps![a.clone(), pause(), b.clone()], wanted()), (True, 1, True));
    assert_eq!(faults(&steps![a.clone(), b.clone()], wanted()), (Unknown, 0, Unknown));
    assert_eq!(
        faults(&steps![a.clone(), b.clone(), pause()], wanted()),
        (Unknown, 1, Unknown),
        "no call came after it"
    );
    let either = || vec![RequiredEvent::Fault(["kill".to_owned(), "pause".to_owned()].into())];
    assert_eq!(faults(&steps![a.clone(), pause(), b.clone()], either()).0, True);
    let both = || vec![RequiredEvent::fault("kill"), RequiredEvent::fault("pause")];
    assert_eq!(faults(&steps![a.clone(), pause(), b.clone()], both()).0, Unknown);
    let expiry = || vec![RequiredEvent::LeaseExpiry];
    assert_eq!(faults(&steps![a.clone(), b.clone()], expiry()), (Unknown, 0, True), "an expiry is no fault");
    assert_eq!(faults(&steps![a, write("release", "a", 1), b], expiry()), (Unknown, 0, Unknown));
}

#[test]
fn failed_fault_does_not_count() {
    let mut ops = history(&steps![
        acquire("a", 1),
        TestStep::Nemesis("kill", Value::Nil),
        TestStep::Nemesis("kill", Value::Nil),
        acquire("b", 2)
    ]);
    let options = Options { must_happen: vec![RequiredEvent::fault("kill")], ..Options::default() };
    assert_eq!(judge(&ops, &options).unwrap().check(Faults).unwrap().validity, Validity::True);
    ops[3] = ops[3].clone().with_error("ssh", "no route");
    let verdict = judge(&ops, &options).unwrap();
    assert_eq!(verdict.validity, Validity::Unknown);
    assert_eq!(verdict.check(Faults).unwrap().note.as_deref(), Some("no kill took effect"));
}

/// The violations in a history that need no model, each after its invariant's id.
pub(super) fn messages(history: &str) -> Vec<String> {
    let ops = crate::history::read_str(history).unwrap();
    let facts = crate::facts::Facts::new(&ops, None).unwrap();
    let of = |&id: &Invariant| {
        let tally = super::check(id, &facts).unwrap_or_default();
        tally.violations.into_iter().map(move |(_, found)| format!("{id} {}", found.message))
    };
    Invariant::ALL.iter().flat_map(of).collect()
}
