//! Checks a pool with real workers: each item has one owner at a time, cursors reach the next owner,
//! and shares converge.
//!
//! `:read-journal` returns the `:lines` that the commands have logged ([`journal`]).
//! `:read-owners` lists the `:items` and the `:workers` that exist. It waits until they are balanced
//! or its time is up, and returns the `:owners` as `[item worker]`.
//! It also waits for a period in which no command starts, and returns the number of `:starts` in the last one.

mod journal;

use std::collections::BTreeMap;

use super::Invariant::{self, S6};
use super::s6::ssh_has_failed;
use crate::facts::Facts;
use crate::findings::Tally;
use crate::history::{Call, Name, Value, name};
use crate::rules::Rule;
use journal::Journal;

/// Adds the comparisons that belong to `invariant`.
pub(super) fn check(facts: &Facts<'_>, invariant: Invariant, tally: &mut Tally) {
    for read in facts.final_reads("read-journal") {
        let lines = list(read, "lines").iter().filter_map(Value::as_str);
        let comparisons = Journal::check(lines, facts.rates_are_sane);
        for (rule, problem) in comparisons.into_iter().filter(|(rule, _)| rule.invariant() == Some(invariant)) {
            tally.add(rule, problem.map(|problem| facts.violation(problem, [read.end()])));
        }
    }
    let reads = facts.calls.iter().filter(|call| call.f() == "read-owners" && !ssh_has_failed(call));
    for read in reads.filter(|_| invariant == S6) {
        tally.count += 1;
        if let Some((rule, problem)) = imbalance(read) {
            let message = format!("the pool did not converge: {problem}");
            tally.report(rule, [facts.violation(message, [read.completed_at.unwrap_or(read.at)])]);
        }
    }
}

fn list<'a>(call: &Call<'a>, key: &str) -> &'a [Value] {
    call.output(key).and_then(Value::items).unwrap_or_default()
}

fn imbalance(read: &Call<'_>) -> Option<(Rule, String)> {
    if !read.ok() {
        return Some((Rule::PoolUnread, "its owners could not be read".into()));
    }
    if let Some(starts @ 1..) = read.output_int("starts") {
        let problem = format!("items keep moving or restarting, with {starts} starts in a period without changes");
        return Some((Rule::PoolKeepsStarting, problem));
    }
    let counters = |key| list(read, key).iter().map(|of| (name(of), 0_u64)).collect::<BTreeMap<Name<'_>, _>>();
    let (mut owners, mut shares) = (counters("items"), counters("workers"));
    for pair in list(read, "owners") {
        let Some([item, worker]) = pair.items() else {
            return Some((Rule::PoolUnread, format!("{pair} is not an item and its owner")));
        };
        let (item, worker) = (name(item), name(worker));
        let Some(count) = owners.get_mut(&item) else {
            return Some((Rule::PoolRemovedItem, format!("{item} was removed, and still runs")));
        };
        *count += 1;
        let Some(share) = shares.get_mut(&worker) else {
            return Some((Rule::PoolDepartedWorker, format!("{worker} has left, and still works")));
        };
        *share += 1;
    }
    if let Some((item, count)) = owners.iter().find(|(_, count)| **count != 1) {
        return Some((Rule::PoolOwnerCount, format!("{item} has {count} owners")));
    }
    let (least, most) = (shares.values().min()?, shares.values().max()?);
    (most - least > 1).then(|| (Rule::PoolUnevenShares, format!("the workers have from {least} to {most} items")))
}
