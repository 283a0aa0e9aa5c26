//! The [table of checks](gossip_check::table) of this simulator.
//!
//! A row names its check by the rule and by words of the message, because one rule may have several checks.

mod planted;
mod safety;
mod scenario;
mod timing;

use std::fmt::Debug;

use gossip_check::bounds::{self, Bound};
use gossip_check::table::Table;
use gossip_sim::invariants::{Rule, Violation};
use gossip_sim::world::{Delay, Excuse};
use strum::{IntoEnumIterator, VariantArray};

/// A rule, and words that only one of its checks reports.
type Check = (Rule, &'static str);

/// Stands for all rules of the history checker, which has its own table.
const HISTORY: Rule = Rule::History("");

/// The common excuses that cannot occur here: delays are observed at the nodes, which have the default timeouts.
const NOT_APPLICABLE: [bounds::Excuse; 3] =
    [bounds::Excuse::SilentNode, bounds::Excuse::ElectionTimeouts, bounds::Excuse::EarlyEnd];

struct Rows(Table);

impl Rows {
    /// `run` has a defect if its argument is true.
    fn rule(&mut self, check: Check, run: impl Fn(bool) -> Option<Violation>) {
        self.0.rule(check.0, |has_defect| failed(check, has_defect, run(has_defect)));
    }

    /// `run` has a defect of the given size.
    fn limit(&mut self, limit: impl Debug, check: Check, sizes: [u64; 2], run: impl Fn(u64) -> Option<Violation>) {
        self.0.limit(limit, check.0, sizes, |size| failed(check, size == sizes[1], run(size)));
    }

    /// `run` always has a defect. The exemption applies if its argument is true.
    fn exemption(&mut self, excuse: Excuse, check: Check, run: impl Fn(bool) -> Option<Violation>) {
        self.limit(excuse, check, [1, 0], |causes| run(causes == 1));
    }
}

fn is_from((rule, words): Check, violation: &Violation) -> bool {
    let found = if matches!(violation.rule, Rule::History(_)) { HISTORY } else { violation.rule };
    found == rule && violation.what.contains(words)
}

/// A run stops at its first violation. So a control must have none, and a defect must be found by the row's own check.
fn failed(check: Check, must_fail: bool, violation: Option<Violation>) -> Vec<Rule> {
    let has_failed = violation.as_ref().is_some_and(|violation| !must_fail || is_from(check, violation));
    if has_failed != must_fail {
        println!("{check:?} must {}, and the run has {violation:?}", if must_fail { "fail" } else { "pass" });
    }
    Vec::from_iter(has_failed.then_some(check.0))
}

#[test]
fn every_rule_and_excuse_has_a_row_that_holds() {
    let rules: Vec<Rule> = Rule::iter().collect();
    let common_excuses: Vec<_> =
        bounds::Excuse::VARIANTS.iter().copied().filter(|excuse| !NOT_APPLICABLE.contains(excuse)).collect();
    let table = Table::new(&rules)
        .requiring(Delay::VARIANTS)
        .requiring(Excuse::VARIANTS)
        .requiring(&common_excuses)
        .requiring(&[Bound::Settling]);

    let mut rows = Rows(table);
    timing::add(&mut rows);
    safety::add(&mut rows);
    planted::add(&mut rows);

    match rows.0.finish() {
        Ok(count) => println!("{count} rows"),
        Err(failures) => panic!("{failures}"),
    }
}
