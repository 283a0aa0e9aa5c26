//! Every planted bug in the state machine, Raft, storage, clocks and gossip is caught by the expected rule: once with
//! all checks, and once by the history checker alone, which sees only client operations.

mod failing_seeds;
mod table;

use std::collections::BTreeMap;

use gossip_core::mutants::{Mutant, Planted};
use gossip_sim::faults::options::{Length, Level};
use gossip_sim::invariants::{Rule, Violation};
use gossip_sim::run::{Plan, run};
use gossip_sim::shrink::shrink;
use gossip_sim::sweep::mixed;
use gossip_testkit::mutants::{Tier, entries};

/// A planted bug, its fault level, and the rules of which one must catch it. Spaces separate them.
type Row = (Mutant, Level, &'static str);

use Level::{AllFaults, CommonFaults, NoFaults};
use Mutant as M;

fn named(name: &str) -> Mutant {
    *Mutant::ALL.iter().find(|mutant| mutant.name() == name).expect("the core has this bug")
}

/// The bugs to catch with all checks, or by the history checker alone.
fn rows(blind: bool) -> Vec<Row> {
    let row = |(name, tier)| match (tier, blind) {
        (Tier::Simulator(level, rules), false) | (Tier::History(level, rules), true) => {
            Some((named(name), [NoFaults, CommonFaults, AllFaults][usize::from(level) - 1], rules))
        }
        _ => None,
    };
    entries().filter_map(row).collect()
}

fn is_among(rule: &str, rules: &str) -> bool {
    rules.split(' ').any(|other| other == rule)
}

/// The number of independent seed series. A search must catch the bug in each.
const SERIES: u64 = 3;
/// The number of seeds per series after which a bug counts as missed.
const BOUND: u64 = 20_000;
/// The number of failing seeds per series among which one must fail an expected rule. A run reports only its first
/// violation, and for some bugs that is a side effect in a third of the failing runs.
const MAX_FAILURES: usize = 8;

/// The rule that catches the bug with this seed. If `blind`, only the history checker's violations count.
fn caught_by(&(mutant, level, _): &Row, seed: u64, blind: bool) -> Option<&'static str> {
    let plan = Plan { planted: mutant.into(), blind, ..Plan::new(seed, level, mixed(seed)) };
    let rule = run(&plan).violation?.rule;
    (!blind || matches!(rule, Rule::History(_))).then_some(rule.name())
}

/// Finds the first seed of a series with which an expected rule catches the bug.
fn search_series(row: &Row, blind: bool, series: u64) -> Result<u64, String> {
    let (mutant, level, rules) = row;
    let name = mutant.name();
    let start = series * 1_000_000;
    let failures = (start + 1..=start + BOUND).filter_map(|seed| Some((seed, caught_by(row, seed, blind)?)));

    let mut other_failures = Vec::new();
    for (seed, rule) in failures.take(MAX_FAILURES) {
        if is_among(rule, rules) {
            println!("{name}, level {level}: caught by {rule} after {} seeds", seed - start);
            return Ok(seed);
        }
        other_failures.push((seed, rule));
    }
    Err(format!("{name} is missed by {rules:?} in series {series}; seeds that fail other rules: {other_failures:?}"))
}

/// Searches every series, and returns the seed of the first.
fn search(row: &Row, blind: bool) -> Result<u64, String> {
    let seeds = (1..=SERIES).map(|series| search_series(row, blind, series)).collect::<Result<Vec<_>, _>>()?;
    Ok(seeds[0])
}

fn check(blind: bool, seeds_file: &str) {
    let known = failing_seeds::read(seeds_file);
    let mut failing = BTreeMap::new();
    let mut problems = Vec::new();
    for row @ (mutant, _, rules) in &rows(blind) {
        let still_fails = |seed: &u64| caught_by(row, *seed, blind).is_some_and(|rule| is_among(rule, rules));
        let last_seed = known.get(mutant.name()).copied().filter(still_fails);
        match last_seed.map_or_else(|| search(row, blind), Ok) {
            Ok(seed) => {
                failing.insert(mutant.name(), seed);
            }
            Err(problem) => problems.push(problem),
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert!(!failing.is_empty(), "the table has no such bug");
    failing_seeds::update(seeds_file, &failing);
}

#[test]
fn every_planted_bug_is_caught_by_its_rule() {
    check(false, "all-checks.txt");
}

#[test]
fn history_checker_alone_catches_client_visible_bugs() {
    check(true, "history-checker.txt");
}

/// The first short run in liveness mode that fails with this bug.
fn first_stall(mutant: Mutant) -> (Plan, Violation) {
    let failing = (1..=300).find_map(|seed| {
        let plan = Plan {
            liveness: true,
            judged: false,
            planted: mutant.into(),
            ..Plan::new(seed, CommonFaults, Length::Short)
        };
        run(&plan).violation.map(|violation| (plan, violation))
    });
    failing.unwrap_or_else(|| panic!("{} is missed", mutant.name()))
}

#[test]
fn every_stall_is_caught_by_its_guarantee() {
    for (name, tier) in entries() {
        let Tier::Stall(rule) = tier else { continue };
        let mutant = named(name);
        let (plan, violation) = first_stall(mutant);
        assert_eq!(violation.rule.name(), rule, "{plan}: {violation}");
        assert!(plan.to_string().contains(" --liveness "), "{plan}");
        assert_eq!(run(&Plan { planted: Planted::NONE, ..plan }).violation, None, "{}", mutant.name());
    }
}

/// The first violation within `seeds` seeds, without the history checker.
fn caught_unjudged(mutant: Mutant, level: Level, seeds: u64) -> Option<Violation> {
    (1..=seeds).find_map(|seed| {
        let mut plan = Plan::new(seed, level, mixed(seed));
        (plan.planted, plan.judged) = (Planted::from(mutant), false);
        run(&plan).violation
    })
}

#[test]
fn model_is_independent_of_the_core() {
    // These bugs are in logic that the model could have shared with the core: range arithmetic, validation, error
    // reasons.
    for (mutant, rules) in [
        (M::EndCountsAsInside, &[Rule::S4, Rule::S7][..]),
        (M::LeaseLengthUnchecked, &[Rule::State]),
        (M::FailedRunUndeletable, &[Rule::State]),
    ] {
        let violation = caught_unjudged(mutant, NoFaults, 300);
        assert!(
            violation.as_ref().is_some_and(|found| rules.contains(&found.rule)),
            "{}: {violation:?}",
            mutant.name()
        );
    }
}

#[test]
fn shrunk_plan_is_minimal_and_still_fails() {
    let failing = (1..200).filter_map(|seed| {
        let mut plan = Plan::new(seed, NoFaults, Length::Short);
        plan.planted = Planted::from(M::FenceUnchecked);
        run(&plan).violation.map(|violation| (plan, violation.rule))
    });

    let mut all = 0;
    let mut left = 0;
    let mut cut = 0;
    let mut seeds = 0;
    for (plan, rule) in failing.take(4) {
        let (smaller, violation) = shrink(&plan).expect("it fails");
        assert_eq!(violation.rule, rule);
        let outcome = run(&smaller);
        assert_eq!(outcome.violation.as_ref(), Some(&violation));

        // Removing any remaining operation makes the violation disappear.
        for &step in &outcome.begun {
            let mut less = smaller.clone();
            less.cut.operations.push(step);
            assert_ne!(run(&less).violation.map(|violation| violation.rule), Some(rule), "{step:?} is not needed");
        }

        let command = smaller.to_string();
        assert!(command.ends_with("--mutant fence-unchecked"), "{command}");
        cut += usize::from(command.contains("--omit-operations "));
        (all, left, seeds) = (all + run(&plan).begun.len(), left + outcome.begun.len(), seeds + 1);
    }

    // Runs differ in how far they shrink, so check the total.
    assert!(cut > 0, "no operation was left out of any run");
    assert!(seeds == 4 && left * 4 < all, "{left} of {all} operations remain across {seeds} runs");
}

#[test]
fn search_fails_unless_an_expected_rule_catches_the_bug() {
    assert!(search(&(M::SplitDropsBoundary, NoFaults, "S4"), true).is_ok());

    let problem = search(&(M::SplitDropsBoundary, NoFaults, "S1"), true).unwrap_err();
    assert_eq!(problem.matches("S4").count(), MAX_FAILURES, "{problem}");
}
