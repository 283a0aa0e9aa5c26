//! Counts the failure detector's false "dead" verdicts.
//!
//! A verdict is false if the reader could probe the node, directly or through one peer,
//! for long enough to learn that it is alive. The node must also answer a later read,
//! so that a crash is not mistaken for a false verdict.
//! Consecutive views with the same verdict count once.

use std::collections::{BTreeMap, BTreeSet};

use super::reach::Reachability;
use crate::allowances::Exemption;
use crate::facts::Facts;
use crate::findings::Tally;
use crate::history::{Call, Name, Value, name};
use crate::invariants::g1::entry_value;
use crate::rules::Rule;

/// The verdicts of all views so far.
#[derive(Debug, Default)]
pub(super) struct Deaths<'a> {
    /// The position of each node's last response in the history.
    last_response: BTreeMap<Name<'a>, usize>,
    /// The false verdicts in each reader's latest view, as (reader, node).
    reported: BTreeSet<(Name<'a>, Name<'a>)>,
    /// Counts the health entries that must not be "dead".
    pub(super) tally: Tally,
}

impl<'a> Deaths<'a> {
    pub(super) fn new(facts: &Facts<'a>) -> Self {
        let views = facts.calls.iter().filter(|call| call.f() == "read-view" && call.ok());
        let last_response = views.filter_map(|view| Some((name(view.input("node")?), view.end()))).collect();
        Deaths { last_response, ..Deaths::default() }
    }

    /// Checks the health of each node in one view.
    pub(super) fn check(&mut self, facts: &Facts<'a>, view: &Call<'a>, reader: &Name<'a>, reach: &Reachability<'a>) {
        for (node, entries) in view.output("view").and_then(Value::as_map).into_iter().flat_map(|view| view.iter()) {
            let Some(health) = entry_value(entries, "health") else { continue };
            let pair = (reader.clone(), name(node));
            let node = &pair.1;
            let is_dead = health.eq_ignore_ascii_case("dead");
            if !is_dead {
                self.reported.remove(&pair);
            }
            let has_had_time = reach.refuted_by(node, reader).is_some_and(|deadline| deadline < view.time());
            let runs = self.last_response.get(node).is_some_and(|last| *last > view.at);
            if node == reader || !has_had_time || Exemption::NoLaterResponse.applies_if(!runs) {
                continue;
            }
            let is_new = is_dead && self.reported.insert(pair.clone());
            let violation = is_new.then(|| {
                let message = format!("node {reader} declares {node} dead, although {node} runs and is reachable");
                facts.violation(message, [view.end()])
            });
            self.tally.add(Rule::FalseDeath, violation);
        }
    }
}
