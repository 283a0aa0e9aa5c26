//! Tests the linearizability search against brute force on small histories, and at its resource limits.

use std::time::Duration;

use gossip_check::wgl::{Entry, Exhausted, Limits, Model, Outcome, check};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::synthetic::{Register, RegisterInput as In, RegisterOutput as Out};

type Op = Entry<In, Out>;

const REGISTER: Register = Register { init: Some(0) };

/// A monotonic register, like a fence or cursor. A write at or below the current value can never have an effect again.
struct Rising;

impl Model for Rising {
    type State = Option<i64>;
    type Input = In;
    type Output = Out;

    fn init(&self) -> Option<i64> {
        Some(0)
    }

    fn step(&self, state: &Option<i64>, input: &In, output: Option<&Out>) -> Option<Option<i64>> {
        Register::default().step(state, input, output).filter(|next| next >= state)
    }

    fn is_spent(&self, state: &Option<i64>, input: &In, _: Option<&Out>) -> bool {
        matches!(input, In::Write(value) if Some(*value) <= *state)
    }
}

/// Tries every order of every subset of the unanswered operations.
fn brute_force<M: Model<Input = In, Output = Out>>(model: &M, ops: &[Op], state: &M::State) -> bool {
    let Some(first_answer) = ops.iter().filter_map(|op| op.answered).min() else { return true };
    ops.iter().enumerate().filter(|(_, op)| op.invoked <= first_answer).any(|(i, op)| {
        let rest = [&ops[..i], &ops[i + 1..]].concat();
        model.step(state, &op.input, op.output.as_ref()).is_some_and(|next| brute_force(model, &rest, &next))
    })
}

/// Asserts that the order is consistent with the model and real time, and has every operation completed before `until`.
fn assert_linearization(model: &impl Model<Input = In, Output = Out>, ops: &[Op], order: &[usize], until: u64) {
    let answered_before = |i: &usize, time| ops[*i].answered.is_some_and(|at| at < time);
    let mut state = model.init();
    for (place, op) in order.iter().map(|i| &ops[*i]).enumerate() {
        assert!(!order[place..].iter().any(|later| answered_before(later, op.invoked)), "{ops:?}");
        state = model.step(&state, &op.input, op.output.as_ref()).unwrap();
    }
    assert!((0..ops.len()).filter(|i| answered_before(i, until)).all(|i| order.contains(&i)), "{ops:?}");
}

/// The verdict of the search, checked independently.
fn is_valid(model: &impl Model<Input = In, Output = Out>, ops: &[Op]) -> bool {
    match check(model, ops, Limits::default()) {
        Outcome::Linearizable(order) => {
            assert_linearization(model, ops, &order, u64::MAX);
            true
        }
        Outcome::Illegal(failure) => {
            let stuck = ops[failure.stuck].answered.unwrap();
            let reopen = |op: &Op| Entry { answered: op.answered.filter(|at| *at <= stuck), ..*op };
            let until: Vec<Op> = ops.iter().map(reopen).collect();
            assert!(!brute_force(model, &until, &model.init()), "stuck too early: {ops:?}");
            assert_linearization(model, ops, &failure.prefix, stuck);
            false
        }
        Outcome::Unknown(what) => panic!("gave up: {what:?}"),
    }
}

fn random_history(seed: u64) -> Vec<Op> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let draw = |_| {
        let a = random.random_range(0..3);
        let b = random.random_range(0..3);
        let invoked = random.random_range(0..24);
        let (input, output) = match random.random_range(0..3) {
            0 => (In::Write(a), Out::Written),
            1 => (In::Read, Out::Read(Some(a))),
            _ => (In::Cas(a, b), Out::Swapped(random.random())),
        };
        let answered = (random.random_range(0..5) > 0).then(|| invoked + random.random_range(0..10));
        Entry { invoked, answered, input, output: answered.map(|_| output) }
    };
    (0..seed % 9).map(draw).collect()
}

#[test]
fn the_search_agrees_with_brute_force_and_both_verdicts_are_common() {
    let histories = || (0..10_000).map(random_history);
    let registers = histories().filter(|ops| is_valid(&REGISTER, ops)).count();
    let rising = histories().filter(|ops| is_valid(&Rising, ops)).count();
    assert!([registers, rising].iter().all(|valid| (2_000..8_000).contains(valid)), "{registers}, {rising}");
}

fn read(value: i64) -> (In, Out) {
    (In::Read, Out::Read(Some(value)))
}

fn write(value: i64) -> (In, Out) {
    (In::Write(value), Out::Written)
}

/// Unanswered writes, followed by answered operations that do not overlap.
fn history(lost: impl IntoIterator<Item = i64>, then: &[(In, Out)]) -> Vec<Op> {
    let open = |value| Entry { invoked: 0, answered: None, input: In::Write(value), output: None };
    let answered = |(at, &(input, output))| Entry { invoked: at, answered: Some(at), input, output: Some(output) };
    lost.into_iter().map(open).chain((1..).zip(then).map(answered)).collect()
}

#[test]
fn compare_and_set_swaps_only_the_expected_value() {
    let cas = |from, to, swapped| (In::Cas(from, to), Out::Swapped(swapped));
    assert!(is_valid(&REGISTER, &history([], &[cas(0, 1, true), cas(0, 2, false), read(1)])));
    assert!(!is_valid(&REGISTER, &history([], &[cas(0, 1, true), cas(0, 2, true)])));
}

#[test]
fn each_identical_lost_write_takes_effect_at_most_once() {
    let then = [read(5), write(7), read(5), write(7), read(5)];
    assert!(is_valid(&REGISTER, &history([5; 3], &then)));
    assert!(!is_valid(&REGISTER, &history([5; 2], &then)));
}

#[test]
fn a_failure_shows_where_it_stops_and_why() {
    let ops = history([], &[write(1), read(1), write(2), read(2), read(1), read(9)]);
    let Outcome::Illegal(failure) = check(&REGISTER, &ops, Limits::default()) else { panic!("must be illegal") };
    assert_eq!((failure.stuck, failure.blocker), (4, Some(2)));
    assert_eq!((failure.prefix, failure.states), (vec![0, 1, 2, 3], vec![Some(2)]));
}

#[test]
fn very_many_open_operations_are_decided_or_hit_a_limit() {
    let judge = |last, seconds, memory| {
        let ops = history(1..=90_000, &[write(200_000), write(last)]);
        check(&Rising, &ops, Limits { time: Duration::from_secs(seconds), memory })
    };
    assert!(matches!(judge(300_000, 600, 1 << 30), Outcome::Linearizable(_)));
    // Any of the unanswered writes may have been the last, and the search has to try each.
    assert_eq!(judge(100_000, 1, 1 << 30), Outcome::Unknown(Exhausted::Time));
    assert_eq!(judge(100_000, 600, 1 << 20), Outcome::Unknown(Exhausted::Memory));
}
