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
use crate::facts::Facts;
use crate::findings::Tally;
use crate::history::{Call, Name, Value, name};
use journal::Journal;

/// Adds the comparisons that belong to `invariant`.
pub(super) fn check(facts: &Facts<'_>, invariant: Invariant, tally: &mut Tally) {
    for read in facts.final_reads("read-journal") {
        let lines = list(read, "lines").iter().filter_map(Value::as_str);
        for (_, problem) in Journal::check(lines, facts.rates_are_sane).into_iter().filter(|(of, _)| *of == invariant) {
            tally.add(problem.map(|problem| facts.violation(problem, [read.end()])));
        }
    }
    for read in facts.calls.iter().filter(|call| invariant == S6 && call.f() == "read-owners") {
        let message = |problem| format!("the pool did not converge: {problem}");
        let position = read.completed_at.unwrap_or(read.at);
        tally.add(imbalance(read).map(|problem| facts.violation(message(problem), [position])));
    }
}

fn list<'a>(call: &Call<'a>, key: &str) -> &'a [Value] {
    call.output(key).and_then(Value::items).unwrap_or_default()
}

fn imbalance(read: &Call<'_>) -> Option<String> {
    if !read.ok() {
        return Some("its owners could not be read".into());
    }
    if let Some(starts @ 1..) = read.output_int("starts") {
        return Some(format!("items keep moving or restarting, with {starts} starts in a period without changes"));
    }
    let counters = |key| list(read, key).iter().map(|of| (name(of), 0_u64)).collect::<BTreeMap<Name<'_>, _>>();
    let (mut owners, mut shares) = (counters("items"), counters("workers"));
    for pair in list(read, "owners") {
        let Some([item, worker]) = pair.items() else { return Some(format!("{pair} is not an item and its owner")) };
        let (item, worker) = (name(item), name(worker));
        let Some(count) = owners.get_mut(&item) else { return Some(format!("{item} was removed, and still runs")) };
        *count += 1;
        let Some(share) = shares.get_mut(&worker) else { return Some(format!("{worker} has left, and still works")) };
        *share += 1;
    }
    if let Some((item, count)) = owners.iter().find(|(_, count)| **count != 1) {
        return Some(format!("{item} has {count} owners"));
    }
    let (least, most) = (shares.values().min()?, shares.values().max()?);
    (most - least > 1).then(|| format!("the workers have from {least} to {most} items"))
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::messages;

    #[test]
    fn a_balanced_pool_must_start_no_more_commands() {
        let history = "{:process 0 :type :invoke :f :read-owners :time 1 :value {:items [a] :workers [x]}}
            {:process 0 :type :ok :f :read-owners :time 2 :value {:owners [[a x]] :starts 0}}";
        assert_eq!(messages(history), [""; 0]);
        let found = messages(&history.replace(":starts 0", ":starts 2"));
        assert!(found.len() == 1 && found[0].contains("items keep moving or restarting"), "{found:?}");
    }

    #[test]
    fn every_item_needs_one_owner_and_shares_differ_by_at_most_one() {
        for (owners, problem) in [
            ("[a x] [b x] [c y]", None),
            ("[a x] [b x] [c x]", Some("the workers have from 0 to 3 items")),
            ("[a x] [c y]", Some("b has 0 owners")),
            ("[a x] [b x] [b y] [c y]", Some("b has 2 owners")),
            ("[a x] [b x] [c y] [d y]", Some("d was removed, and still runs")),
            ("[a x] [b z] [c y]", Some("z has left, and still works")),
        ] {
            let found = messages(&format!(
                "{{:process 0 :type :invoke :f :read-owners :time 1 :value {{:items [a b c] :workers [x y]}}}}\n\
                 {{:process 0 :type :ok :f :read-owners :time 2 :value {{:owners [{owners}]}}}}"
            ));
            assert_eq!(
                found,
                Vec::from_iter(problem.map(|problem| format!("S6 the pool did not converge: {problem}")))
            );
        }
    }
}
