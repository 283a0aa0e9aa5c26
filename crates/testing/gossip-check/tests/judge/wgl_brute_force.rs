//! The search against brute force on small histories: every order of every choice of open operations is tried, and both
//! must come to the same verdict. Histories are drawn so that about half have a linearization.

use gossip_check::model::{Register, RegisterInput, RegisterOutput, Set, SetInput, SetOutput};
use gossip_check::wgl::{Entry, Limits, Model, Outcome, check};
use proptest::prelude::*;

type Entries<M> = Vec<Entry<<M as Model>::Input, <M as Model>::Output>>;

/// Places one operation after the other, with nothing remembered and nothing clever.
fn brute_force<M: Model>(
    model: &M,
    entries: &[Entry<M::Input, M::Output>],
    placed: &mut Vec<usize>,
    state: &M::State,
) -> bool {
    let left = |i: &usize| !placed.contains(i);
    let first_answer = (0..entries.len()).filter(left).filter_map(|i| entries[i].answered).min();
    let Some(first_answer) = first_answer else { return true };
    for i in (0..entries.len()).filter(left).filter(|i| entries[*i].invoked <= first_answer).collect::<Vec<_>>() {
        let Some(next) = model.step(state, &entries[i].input, entries[i].output.as_ref()) else { continue };
        placed.push(i);
        if brute_force(model, entries, placed, &next) {
            return true;
        }
        placed.pop();
    }
    false
}

/// Both verdicts, which must agree; a linearization that was found must be one; a part that fails must fail.
fn agree<M: Model>(model: &M, entries: &Entries<M>) -> Result<bool, TestCaseError> {
    let expected = brute_force(model, entries, &mut Vec::new(), &model.init());
    match check(model, entries, Limits::default()) {
        Outcome::Linearizable(order) => {
            prop_assert!(expected, "found a linearization where there is none");
            prop_assert!(is_linearization(model, entries, &order));
            Ok(true)
        }
        Outcome::Illegal(failure) => {
            prop_assert!(!expected, "found none where there is one");
            prop_assert!(failure.part.contains(&failure.stuck));
            prop_assert!(!failure.states.is_empty());
            let answered = entries[failure.stuck].answered;
            let mut until: Entries<M> = entries.clone();
            until.retain(|e| answered.is_some_and(|at| e.invoked <= at));
            prop_assert!(!brute_force(model, &until, &mut Vec::new(), &model.init()), "stuck too early");
            for entry in until.iter_mut().filter(|e| e.answered >= answered) {
                entry.answered = None;
            }
            prop_assert!(brute_force(model, &until, &mut Vec::new(), &model.init()), "stuck too late");
            prop_assert!(!part_is_possible(model, entries, &failure.part, failure.stuck), "the part does not fail");
            Ok(false)
        }
        Outcome::Unknown(what) => Err(TestCaseError::fail(format!("gave up: {what:?}"))),
    }
}

/// Whether there is an order if only the part, and what was answered before the stuck operation was invoked, must have happened;
/// all else may have.
fn part_is_possible<M: Model>(model: &M, entries: &Entries<M>, part: &[usize], stuck: usize) -> bool {
    let (from, until) = (entries[stuck].invoked, entries[stuck].answered.unwrap());
    let must = |i: usize, at: u64| at < from || (at <= until && part.contains(&i));
    let chosen = entries.iter().enumerate().filter(|(_, e)| e.invoked <= until);
    let chosen: Entries<M> =
        chosen.map(|(i, e)| Entry { answered: e.answered.filter(|at| must(i, *at)), ..e.clone() }).collect();
    brute_force(model, &chosen, &mut Vec::new(), &model.init())
}

fn is_linearization<M: Model>(model: &M, entries: &Entries<M>, order: &[usize]) -> bool {
    let mut state = model.init();
    for (place, i) in order.iter().enumerate() {
        let entry = &entries[*i];
        if order[place..].iter().any(|later| entries[*later].answered.is_some_and(|at| at < entry.invoked)) {
            return false;
        }
        match model.step(&state, &entry.input, entry.output.as_ref()) {
            Some(next) => state = next,
            None => return false,
        }
    }
    (0..entries.len()).filter(|i| entries[*i].answered.is_some()).all(|i| order.contains(&i))
}

/// When it was invoked and answered; one in eight never was.
fn times() -> impl Strategy<Value = (u64, Option<u64>)> {
    (0_u64..24, 0_u64..10, 0..8).prop_map(|(at, long, lost)| (at, (lost > 0).then_some(at + long)))
}

fn history<I: std::fmt::Debug, O: std::fmt::Debug>(
    operation: impl Strategy<Value = (I, O)>,
    most: usize,
) -> impl Strategy<Value = Vec<Entry<I, O>>> {
    let entry = (times(), operation).prop_map(|((invoked, answered), (input, output))| Entry {
        invoked,
        answered,
        input,
        output: answered.map(|_| output),
    });
    prop::collection::vec(entry, 1..=most)
}

fn register_operation() -> impl Strategy<Value = (RegisterInput, RegisterOutput)> {
    prop_oneof![
        (0..3_i64).prop_map(|v| (RegisterInput::Write(v), RegisterOutput::Written)),
        (0..3_i64).prop_map(|v| (RegisterInput::Read, RegisterOutput::Read(Some(v)))),
        (0..3_i64, 0..3_i64, any::<bool>())
            .prop_map(|(a, b, swapped)| (RegisterInput::Cas(a, b), RegisterOutput::Swapped(swapped))),
    ]
}

fn set_operation() -> impl Strategy<Value = (SetInput, SetOutput)> {
    prop_oneof![
        2 => (0..3_i64).prop_map(|n| (SetInput::Add(n), SetOutput::Added)),
        3 => prop::collection::btree_set(0..3_i64, 0..3).prop_map(|seen| (SetInput::Read, SetOutput::Read(seen))),
    ]
}

/// A register that refuses to fall, as fences and cursors do: a write that it has passed is spent.
pub(crate) struct Rising;

impl Model for Rising {
    type State = Option<i64>;
    type Input = RegisterInput;
    type Output = RegisterOutput;

    fn init(&self) -> Option<i64> {
        Some(0)
    }

    fn step(&self, state: &Option<i64>, input: &RegisterInput, output: Option<&RegisterOutput>) -> Option<Option<i64>> {
        Register::default().step(state, input, output).filter(|next| next >= state)
    }

    fn is_spent(&self, state: &Option<i64>, input: &RegisterInput, _: Option<&RegisterOutput>) -> bool {
        matches!(input, RegisterInput::Write(value) if Some(*value) <= *state)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..Default::default() })]

    #[test]
    fn registers(entries in history(register_operation(), 7)) {
        agree(&Register { init: Some(0) }, &entries)?;
    }

    #[test]
    fn sets(entries in history(set_operation(), 7)) {
        agree(&Set, &entries)?;
    }

    #[test]
    fn operations_that_get_spent(entries in history(register_operation(), 7)) {
        agree(&Rising, &entries)?;
    }
}

/// The property means nothing if one of the verdicts hardly ever comes up.
#[test]
fn both_verdicts_are_common() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    fn share<M: Model>(model: &M, strategy: impl Strategy<Value = Entries<M>>) -> f64 {
        let mut runner = TestRunner::deterministic();
        let valid =
            (0..500).filter(|_| agree(model, &strategy.new_tree(&mut runner).unwrap().current()).unwrap()).count();
        valid as f64 / 500.0
    }

    let shares = [
        share(&Register { init: Some(0) }, history(register_operation(), 7)),
        share(&Rising, history(register_operation(), 7)),
        share(&Set, history(set_operation(), 4)),
    ];
    assert!(shares.iter().all(|share| (0.1..0.9).contains(share)), "{shares:?}");
}
