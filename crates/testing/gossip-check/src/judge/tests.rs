use super::*;
use crate::history;

fn call(f: &str, value: &str, end: &str, time: u64) -> String {
    format!(
        "{{:process 0 :type :invoke :f :{f} :value {{{value}}} :time {time}}}\n\
         {{:process 0 {end} :f :{f} :value {{{value}}} :time {time}}}\n"
    )
}

/// The verdict on a starved machine, and the ids of the violated invariants.
fn verdict(history: &str) -> (Validity, Vec<&'static str>) {
    let starvation = Starvation { stalls: vec![-1_000_000_000_000..=100] };
    let options = Options { starvation, gossip_bound_ns: Some(10), ..Options::default() };
    let verdict = judge(&history::read_str(history).unwrap(), &options).unwrap();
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
fn starvation_excuses_no_safety_violation() {
    let grant = |worker: u32| {
        let value = format!(r#":shard "s" :worker "w{worker}" :op-id "{worker}" :fence 1"#);
        call("acquire", &value, ":type :ok", worker.into())
    };
    for (history, id) in [(grant(1) + &grant(2), "S2"), (scan("no-report"), "S9"), (view(7, 1) + &view(6, 2), "G2")] {
        assert_eq!(verdict(&history), (Validity::False, vec![id]));
    }
}

#[test]
fn only_a_long_stall_explains_a_deadline_that_a_tier_has_missed() {
    const SECOND: i64 = 1_000_000_000;
    let explains = |seconds: i64| {
        let starvation = Starvation { stalls: vec![100 * SECOND..=(100 + seconds) * SECOND] };
        starvation.explain("late", 250 * SECOND).is_some()
    };
    assert_eq!([44, 46].map(explains), [false, true]);
}
