//! Checks a lock whose holders read and rewrite a shared set.
//! The set's storage rejects a fence below one that it has seen.
//!
//! An `:update-set` adds an `:element`. Its completion has the holder's `:fence`,
//! and the `:exit-code` of `gossipctl lock`. It fails with `not-locked` if the command did not run.
//! If the storage rejected it, it fails with `stale-fence`, or with `overtaken` if `gossipctl`
//! reported no loss of the lock. Its error is `unfinished` if `gossipctl` exited with 0
//! without the command's output. `:read-set` returns the `:elements` after all updates.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::Invariant::{self, S1, S2, S6};
use super::s6::ssh_has_failed;
use crate::facts::{Facts, is_final};
use crate::findings::Tally;
use crate::history::{Call, Value};
use crate::rules::Rule;

/// The exit codes with which `gossipctl lock` reports that the command did not run.
const NOT_LOCKED: [i64; 2] = [251, 252];

/// Adds the comparisons that belong to `invariant`.
pub(super) fn check(facts: &Facts<'_>, invariant: Invariant, tally: &mut Tally) {
    let updates: Vec<&Call<'_>> = facts.calls.iter().filter(|call| call.f() == "update-set").collect();
    match invariant {
        S1 => exclusivity(facts, &updates, tally),
        S2 => {
            fences(facts, &updates, tally);
            facts.final_reads("read-set").for_each(|read| elements(facts, &updates, read, tally));
        }
        S6 => {
            for update in updates.iter().filter(|update| is_final(update) && !ssh_has_failed(update)) {
                let message = || "the lock could not be obtained after the faults ended".to_owned();
                let violation = (!update.ok()).then(|| facts.violation(message(), [position(update)]));
                tally.add(Rule::LockUnavailable, violation);
            }
        }
        _ => {}
    }
}

fn position(call: &Call<'_>) -> usize {
    call.completed_at.unwrap_or(call.at)
}

fn exclusivity(facts: &Facts<'_>, updates: &[&Call<'_>], tally: &mut Tally) {
    for update in updates.iter().filter(|update| update.reason().as_deref() == Some("unfinished")) {
        let problem = "gossipctl reported a success although the command had not finished under the lock";
        tally.add(Rule::LockUnfinishedCommand, Some(facts.violation(problem.into(), [position(update)])));
    }
    for update in updates.iter().filter(|update| !update.open()) {
        tally.count += 1;
        let (rule, problem) = if update.reason().as_deref() == Some("overtaken") && facts.rates_are_sane {
            (Rule::LockOvertaken, "another holder got the lock while a command ran, and gossipctl reported no loss")
        } else if update.output_int("exit-code").is_some_and(|code| NOT_LOCKED.contains(&code)) {
            (Rule::LockNotHeld, "a command ran although gossipctl reported that it had not obtained the lock")
        } else {
            continue;
        };
        let other = concurrent_holder(updates, update).map(position);
        tally.report(rule, [facts.violation(problem.into(), other.into_iter().chain([position(update)]))]);
    }
}

/// No two holders share a fence, and one that started after another had ended has a higher fence.
fn fences(facts: &Facts<'_>, updates: &[&Call<'_>], tally: &mut Tally) {
    let mut holders: Vec<_> = updates.iter().filter_map(|call| Some((call.output_int("fence")?, *call))).collect();
    holders.sort_by_key(|(fence, _)| *fence);
    // Among the holders with lower fences, the one that started last.
    let mut latest: Option<(i64, &Call<'_>)> = None;
    for (number, &(fence, call)) in holders.iter().enumerate() {
        let problem = match (holders[..number].last(), latest) {
            (Some((same, other)), _) if *same == fence => {
                Some((Rule::LockSharedFence, format!("two holders of the lock had fence {fence}"), *other))
            }
            (_, Some((lower, other))) if call.end() < other.at => {
                Some((Rule::LockDecreasingFence, format!("the lock's fence fell from {fence} to {lower}"), other))
            }
            _ => None,
        };
        tally.count += 1;
        if let Some((rule, message, other)) = problem {
            tally.report(rule, [facts.violation(message, [call.end(), other.end()])]);
        }
        latest = latest.filter(|(_, other)| other.at > call.at).or(Some((fence, call)));
    }
}

fn elements(facts: &Facts<'_>, updates: &[&Call<'_>], read: &Call<'_>, tally: &mut Tally) {
    let found = read.output("elements").and_then(Value::items).unwrap_or_default();
    let found: BTreeSet<i64> = found.iter().filter_map(Value::as_i64).collect();
    let requested: BTreeSet<i64> = updates.iter().filter_map(|update| update.input_int("element")).collect();
    for element in found.difference(&requested) {
        let message = format!("{element} is in the set, but no update added it");
        tally.add(Rule::LockInventedElement, Some(facts.violation(message, [read.end()])));
    }
    for update in updates.iter().filter(|update| update.end() < read.at) {
        let Some(element) = update.input_int("element") else { continue };
        let problem = match (update.ok(), found.contains(&element)) {
            (true, false) => Some(format!("lost update: {element} was added under the lock, and is not in the set")),
            (false, true) => Some(format!("{element} is in the set although its update failed")),
            _ => None,
        };
        let violation = problem.map(|problem| {
            let other = overwriting_update(updates, update).filter(|_| update.ok()).map(position);
            facts.violation(problem, [update.end(), read.end()].into_iter().chain(other))
        });
        let rule = if update.ok() { Rule::LockLostUpdate } else { Rule::LockFailedUpdate };
        tally.add(rule, violation);
    }
}

/// The update that most likely erased `victim`, by reading the set before its write and writing after it.
/// One of the two has outlasted its lease: an older holder that ended after the victim,
/// or else the victim itself.
fn overwriting_update<'c, 'a>(updates: &[&'c Call<'a>], victim: &Call<'a>) -> Option<&'c Call<'a>> {
    let overlaps = |other: &&Call<'_>| other.at != victim.at && other.at < victim.end() && victim.at < position(other);
    let likelihood = |other: &&Call<'_>| {
        let ended_later = victim.end() < position(other);
        let is_older = other.output_int("fence").is_some_and(|fence| Some(fence) < victim.output_int("fence"));
        (ended_later && is_older, ended_later, Reverse(position(other).abs_diff(victim.end())))
    };
    updates.iter().copied().filter(|other| !other.failed()).filter(overlaps).max_by_key(likelihood)
}

/// The last other update that succeeded while `update` was running.
fn concurrent_holder<'c, 'a>(updates: &[&'c Call<'a>], update: &Call<'a>) -> Option<&'c Call<'a>> {
    let during = updates.iter().copied().filter(|other| other.ok() && (update.at..update.end()).contains(&other.end()));
    during.max_by_key(|other| other.end())
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::messages;

    const CORRECT: &str = r#"
        {:process 0 :type :invoke :f :update-set :time 1 :value {:element 1}}
        {:process 1 :type :invoke :f :update-set :time 2 :value {:element 2}}
        {:process 2 :type :invoke :f :update-set :time 3 :value {:element 3}}
        {:process 1 :type :ok :f :update-set :time 4 :value {:element 2 :fence 8 :exit-code 253}}
        {:process 0 :type :ok :f :update-set :time 5 :value {:element 1 :fence 7 :exit-code 0}}
        {:process 2 :type :fail :f :update-set :time 6 :value {:element 3} :error [:stale-fence ""]}
        {:process 3 :type :invoke :f :update-set :time 7 :value {:element 4}}
        {:process 3 :type :info :f :update-set :time 8 :value {:element 4} :error [:killed ""]}
        {:process 0 :type :invoke :f :update-set :time 9 :value {:element 5 :final? true}}
        {:process 0 :type :ok :f :update-set :time 10 :value {:element 5 :fence 11 :exit-code 0}}
        {:process 0 :type :invoke :f :read-set :time 11 :value {:final? true}}
        {:process 0 :type :ok :f :read-set :time 12 :value {:elements [1 2 4 5]}}"#;

    #[test]
    fn an_update_with_an_unknown_outcome_may_be_in_the_set_or_not() {
        assert_eq!(messages(CORRECT), [""; 0]);
        assert_eq!(messages(&CORRECT.replace("[1 2 4 5]", "[1 2 5]")), [""; 0]);
    }

    #[test]
    fn a_lost_update_names_both_writes_and_the_read_whichever_was_stale() {
        for set in ["[1 4 5]", "[2 4 5]"] {
            let ops = crate::history::read_str(&CORRECT.replace("[1 2 4 5]", set)).unwrap();
            let facts = super::Facts::new(&ops, None).unwrap();
            assert_eq!(crate::invariants::check(super::S2, &facts).unwrap().violations[0].1.ops, [3, 4, 11], "{set}");
        }
    }
}
