use super::*;
use crate::history;

const STARVED: &str = "the machine was starved of CPU";

fn call(f: &str, value: &str, end: &str, time: u64) -> String {
    format!(
        "{{:process 0 :type :invoke :f :{f} :value {{{value}}} :time {time}}}\n\
         {{:process 0 {end} :f :{f} :value {{{value}}} :time {time}}}\n"
    )
}

/// The verdict and the ids of the violated invariants.
fn verdict(history: &str, starved: bool) -> (Validity, Vec<&'static str>) {
    let starvation = Starvation { periods: vec![if starved { 0..=100 } else { 1_000..=2_000 }], stalls: Vec::new() };
    let options = Options { starvation, gossip_bound_ns: Some(10), ..Options::default() };
    let verdict = judge(&history::read_str(history).unwrap(), &options).unwrap();
    let explained = verdict.checks.iter().any(|check| check.note.as_ref().is_some_and(|note| note.contains(STARVED)));
    assert!(verdict.validity != Validity::Unknown || explained, "{verdict:?}");
    (verdict.validity, verdict.violations().map(|(id, _)| id.id()).collect())
}

fn view(version: u32, time: u64) -> String {
    call("read-view", &format!(r#":node "n2" :view {{"n1" {{"applied" {version}}}}}"#), ":type :ok", time)
}

fn scan(reason: &str) -> String {
    call("plant", r#":scan "scan-0" :files {}"#, ":type :ok", 1)
        + &call("read-report", r#":scan "scan-0" :final? true"#, &format!(r#":type :fail :error [:{reason} ""]"#), 2)
}

#[test]
fn a_missed_deadline_fails_unless_the_machine_was_starved() {
    let silent = call("read-run", r#":run "r" :node "n1" :final? true"#, r#":type :fail :error [:timeout ""]"#, 1);
    let no_view = call("read-view", r#":node "n1" :final? true"#, r#":type :fail :error [:timeout ""]"#, 1);
    let late = call("publish", r#":node "n1" :key "applied" :version 7"#, ":type :ok", 1) + &view(3, 100);
    for (history, id) in [(silent, "S6"), (scan("unfinished"), "S6"), (no_view, "G1"), (late, "G2")] {
        assert_eq!(verdict(&history, false), (Validity::False, vec![id]));
        assert_eq!(verdict(&history, true), (Validity::Unknown, vec![]));
    }
}

#[test]
fn starvation_excuses_no_safety_violation() {
    let grant = |worker: u32| {
        let value = format!(r#":shard "s" :worker "w{worker}" :op-id "{worker}" :fence 1"#);
        call("acquire", &value, ":type :ok", worker.into())
    };
    for (history, id) in [(grant(1) + &grant(2), "S2"), (scan("no-report"), "S9"), (view(7, 1) + &view(6, 2), "G2")] {
        assert_eq!(verdict(&history, true), (Validity::False, vec![id]));
    }
}

#[test]
fn starvation_long_before_a_deadline_does_not_explain_it() {
    let starvation = Starvation { periods: vec![10..=20], stalls: Vec::new() };
    assert!(starvation.explain("late", 25, 5).is_some());
    assert_eq!(starvation.explain("late", 26, 5), None);
}

#[test]
fn only_a_long_stall_explains_a_missed_deadline() {
    const S: i64 = 1_000_000_000;
    let explains = |stalls: Vec<_>| {
        Starvation { periods: Vec::new(), stalls }.explain("late", 200 * S, Starvation::RECOVERY_NS).is_some()
    };
    let tenths = |count: i64| (0..200).map(|second| second * S..=second * S + count * S / 10).collect();
    assert_eq!([2, 3].map(|count| explains(tenths(count))), [false, true]);
    assert_eq!([100, 194].map(|from| explains(vec![from * S..=(from + 5) * S])), [false, true]);
}

#[test]
fn only_a_stall_during_convergence_explains_different_views() {
    const S: i64 = 1_000_000_000;
    let final_view = |node: &str, version: u32| {
        let value = format!(r#":node "{node}" :final? true :view {{"n1" {{"applied" {version}}}}}"#);
        call("read-view", &value, ":type :ok", 80 * S as u64)
    };
    let ops = history::read_str(&(final_view("n1", 7) + &final_view("n2", 1))).unwrap();
    let validity = |stall| {
        let starvation = Starvation { periods: Vec::new(), stalls: vec![stall] };
        judge(&ops, &Options { starvation, ..Options::default() }).unwrap().validity
    };
    assert_eq!(validity(0..=60 * S), Validity::False);
    assert_eq!(validity(70 * S..=75 * S), Validity::Unknown);
}

#[test]
fn a_stall_extends_the_gossip_bound_by_its_length() {
    let late = call("publish", r#":node "n1" :key "applied" :version 7"#, ":type :ok", 1) + &view(3, 100);
    let fails = |until: i64| {
        let starvation = Starvation { periods: Vec::new(), stalls: vec![1..=until] };
        let options = Options { starvation, gossip_bound_ns: Some(10), ..Options::default() };
        judge(&history::read_str(&late).unwrap(), &options).unwrap().validity == Validity::False
    };
    assert_eq!([80, 90].map(fails), [true, false]);
}
