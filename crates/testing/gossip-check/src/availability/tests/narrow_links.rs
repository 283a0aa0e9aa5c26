//! Invariant A5, and the other bounds on narrow links.

use super::*;

fn narrow() -> History {
    with(r#"narrow-links :value {:nodes ["n1" "n2" "n3"] :bytes-per-second 1000000}"#)
}

impl History {
    /// A write that needs one second on the narrow links.
    fn large_write(self, from: i64, to: i64) -> Self {
        self.call("large-write", (from, to), ":value {:bytes 1000000}", ":type :ok :value {:bytes 1000000}")
    }

    /// Polls two nodes each second for 20 s. The term rises at `election`.
    fn polled(mut self, election: i64) -> Self {
        for at in (0..20_000).step_by(1_000) {
            for node in ["n2", "n3"] {
                let term = 1 + i64::from(at >= election);
                let value = format!(r#":value {{:node "{node}" :key "applied" :version 0 :leader "n2" :term {term}}}"#);
                self = self.call("publish", (at, at), &value, &format!(":type :ok {value}"));
            }
        }
        self
    }

    /// The result of A5, and the number of its violations.
    fn a5(&self, options: Options) -> (Validity, usize) {
        let availability_of = Some(["n1", "n2", "n3"].map(str::to_owned).into());
        let verdict = judge(&self.ops(), &Options { availability_of, stable_leader: true, ..options }).unwrap();
        let check = verdict.check(Invariant::A5).unwrap();
        (check.validity, check.violations.len())
    }
}

const NEVER: i64 = i64::MAX;
const PASS: (Validity, usize) = (Validity::True, 0);
const UNKNOWN: (Validity, usize) = (Validity::Unknown, 0);
const FAIL: (Validity, usize) = (Validity::False, 1);

#[test]
fn an_election_fails_unless_a_node_had_a_fault() {
    let skewed = with("skew :value {:n1 {:wall-ms 5}}");
    for history in [History::default(), narrow(), skewed, with("pause :value {:workers [1]}")] {
        assert_eq!([NEVER, 3_000].map(|at| history.clone().polled(at).a5(Options::default())), [PASS, FAIL]);
    }
    assert_eq!(with(KILL_ONE).polled(15_000).a5(Options::default()), UNKNOWN);
}

#[test]
fn a_fault_or_a_requested_transfer_explains_elections_for_five_seconds() {
    for history in [
        with(KILL_ONE).nemesis(1_500, "start"),
        with(r#"upgrade :value ["n1"]"#),
        with(r#"custom :value {:name "admin" :nodes ["n1"] :effects []}"#),
    ] {
        assert_eq!([7_000, 8_000].map(|at| history.clone().polled(at).a5(Options::default())), [PASS, FAIL]);
    }
}

#[test]
fn a_required_check_needs_a_long_transfer() {
    let found =
        |history: History| history.polled(NEVER).a5(Options { required: [Invariant::A5].into(), ..Options::default() });
    assert_eq!(found(narrow().large_write(2_000, 3_100)), PASS);
    assert_eq!(found(narrow()), UNKNOWN);
    assert_eq!(found(narrow().large_write(2_000, 2_100)), UNKNOWN, "the links were not really narrow");
    assert_eq!(found(narrow().nemesis(1_500, "widen-links").large_write(2_000, 3_100)), UNKNOWN);
}

#[test]
fn the_bounds_of_writes_and_waits_grow_only_by_the_bytes_in_flight() {
    for (history, bound) in [
        (narrow(), 3_000),
        (narrow().large_write(1_000, 2_500), 3_000),
        (History::default().large_write(3_000, 9_000), 3_000),
        (narrow().large_write(3_000, 9_000), 5_000),
        (narrow().large_write(3_000, 9_000).nemesis(3_500, "widen-links"), 3_500),
    ] {
        let ends = [2_900 + bound, 3_200 + bound];
        assert_eq!(ends.map(|end| history.clone().outage(3_000, end).fails_a1()), [false, true], "{bound}");
        let is_late = |end| wait(history.clone(), "shard", (3_000, end), true).fails(Invariant::A3, 3);
        assert_eq!(ends.map(is_late), [false, true], "{bound}");
    }
}

#[test]
fn a_recovery_may_take_as_long_as_the_writes_that_the_node_missed() {
    let missed = || narrow().nemesis(1_100, KILL_ONE).large_write(2_000, 3_100).nemesis(4_000, "start");
    assert_eq!([10_900, 11_100].map(|at| missed().status(at, "n1", 0, "nil").fails(Invariant::A2, 3)), [false, true]);
}
