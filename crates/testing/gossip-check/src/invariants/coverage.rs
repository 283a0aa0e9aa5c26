//! Checks that the planned faults took effect. Otherwise the run is *unknown*; this check never finds a violation.
//!
//! A fault counts if the nemesis recorded it without `:error` and clients made calls afterwards.
//! Jepsen records each fault twice: at its start and when it is done. A partition, client fault or slow disk
//! also needs its own stop op, which reports whether it affected traffic or syncs.
//! A lease expired if its holder did not release it and the shard's next grant came at or after its deadline.

use std::collections::BTreeSet;

use crate::facts::{Facts, is_grant};
use crate::faults::confirming_stop;
use crate::history::{Call, Op, Process};
use crate::periods::Periods;

/// An event that a run must contain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequiredEvent {
    /// A nemesis op with one of these names, without the colon: `pause`, `start-partition`.
    Fault(BTreeSet<String>),
    /// A lease expired and its shard was granted again.
    LeaseExpiry,
    /// Like `LeaseExpiry`, and the holder's local deadline fell between a nemesis op `start` and the next `stop`.
    LeaseExpiryDuring { start: String, stop: String },
    /// A lease was granted after the last of these faults began, and before the nemesis op `before`, if there is one.
    GrantAfterFaults { faults: BTreeSet<String>, before: String },
    /// An operation of this name succeeded.
    Success(String),
    /// An operation of this name was rejected for this reason, in lower case with dashes.
    Refusal { f: String, reason: String },
}

impl RequiredEvent {
    pub fn fault(f: impl Into<String>) -> Self {
        Self::Fault([f.into()].into())
    }
}

/// A message for each required event that the history lacks.
pub(crate) fn missing(facts: &Facts<'_>, wanted: &[RequiredEvent]) -> Vec<String> {
    let mut missing = Vec::new();
    for wanted in wanted {
        let (count, what) = match wanted {
            RequiredEvent::Fault(fs) => {
                let names: Vec<&str> = fs.iter().map(String::as_str).collect();
                (faults(facts, fs), format!("no {} took effect", names.join(" or ")))
            }
            RequiredEvent::LeaseExpiry => (expiries(facts).count() as u64, "no lease expired".to_owned()),
            RequiredEvent::LeaseExpiryDuring { start, stop } => {
                let spans = spans(facts, start, stop);
                let ended = expiries(facts).filter(|at| at.is_some_and(|at| spans.overlap(at, at)));
                (ended.count() as u64, format!("no lease expired during a {start}"))
            }
            RequiredEvent::Success(f) => (calls(facts, f, |call| call.ok()), format!("no {f} succeeded")),
            RequiredEvent::Refusal { f, reason } => {
                let refused = |call: &Call<'_>| call.failed() && call.reason().as_deref() == Some(reason);
                (calls(facts, f, refused), format!("no {f} was rejected with {reason}"))
            }
            RequiredEvent::GrantAfterFaults { faults, before } => {
                (grants_after(facts, faults, before), "no lease was granted after the last fault began".to_owned())
            }
        };
        if count == 0 {
            missing.push(what);
        }
    }
    missing
}

fn calls(facts: &Facts<'_>, f: &str, counts: impl Fn(&Call<'_>) -> bool) -> u64 {
    facts.calls.iter().filter(|call| call.f() == f && counts(call)).count() as u64
}

fn faults(facts: &Facts<'_>, fs: &BTreeSet<String>) -> u64 {
    let last_call = facts.calls.last().map_or(0, |c| c.at);
    let mut count: u64 = 0;
    for f in fs {
        if let Some(end) = confirming_stop(f) {
            count += ended(&facts.ops[..last_call], f, end);
            continue;
        }
        let ops = facts.ops[..last_call].iter().filter(|op| op.process == Process::Nemesis && op.f == *f);
        let (failed, clean): (Vec<_>, Vec<_>) = ops.partition(|op| op.has_failed());
        // A failed fault is recorded twice: a successful op for its start, and one with the error.
        count += clean.len().saturating_sub(failed.len()) as u64;
    }
    count
}

/// Counts the faults whose stop op confirms an effect.
fn ended(ops: &[Op], start: &str, end: &str) -> u64 {
    let mut count = 0;
    let mut active = 0_u64;
    let mut steps = ops.iter().filter(|op| op.process == Process::Nemesis).peekable();
    while let Some(op) = steps.next() {
        let fails = steps.peek().is_some_and(|next| next.f == op.f && next.has_failed());
        if op.f == start {
            // A failed fault is recorded twice: a successful op for its start, and one with the error.
            active = if op.has_failed() { active.saturating_sub(1) } else { active + 1 };
        } else if op.f == end && !fails {
            if !op.has_failed() {
                count += active;
            } else if op.reason().as_deref() != Some("no-effect") {
                continue;
            }
            active = 0;
        }
    }
    count
}

/// For each expired lease, the real time until which its holder relied on it.
fn expiries(facts: &Facts<'_>) -> impl Iterator<Item = Option<i64>> {
    let mut ended = Vec::new();
    for leases in facts.leases.values() {
        let mut timed: Vec<_> = leases.iter().filter_map(|l| Some((l.granted?, l))).collect();
        timed.sort_by_key(|(granted, lease)| (*granted, lease.fence));
        for pair in timed.windows(2) {
            let (_, a) = pair[0];
            let (granted, b) = pair[1];
            if !a.given_up_before(b) && a.first_deadline.is_some() && a.known_deadline <= granted {
                ended.push(a.answers.iter().chain(&a.renewals).filter_map(|c| c.output_int("believed-until")).max());
            }
        }
    }
    ended.into_iter()
}

fn nemesis_ops<'a>(facts: &'a Facts<'_>) -> impl Iterator<Item = (usize, &'a Op)> {
    let ops = facts.ops.iter().enumerate();
    ops.filter(|(_, op)| op.process == Process::Nemesis && !op.has_failed())
}

/// The real-time intervals from each `start` to the next `stop`.
fn spans(facts: &Facts<'_>, start: &str, stop: &str) -> Periods {
    let mut spans = Vec::new();
    let mut open: Option<i64> = None;
    for (_, op) in nemesis_ops(facts) {
        if op.f == start {
            open.get_or_insert(op.time);
        } else if op.f == stop {
            spans.extend(open.take().map(|from| (from, op.time)));
        }
    }
    spans.extend(open.map(|from| (from, i64::MAX)));
    spans.into_iter().collect()
}

fn grants_after(facts: &Facts<'_>, faults: &BTreeSet<String>, before: &str) -> u64 {
    let Some((last, _)) = nemesis_ops(facts).filter(|(_, op)| faults.contains(&*op.f)).last() else { return 0 };
    let until = nemesis_ops(facts).find(|(at, op)| *at > last && op.f == before).map_or(usize::MAX, |(at, _)| at);
    facts.calls.iter().filter(|c| is_grant(c.f()) && c.ok() && c.at > last && c.end() < until).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Fault;
    use crate::history;

    /// Whether the history in `text` satisfies `wanted`.
    fn happened(wanted: RequiredEvent, text: &str) -> bool {
        let ops: Vec<Op> = history::read(text.as_bytes()).collect::<Result<_, _>>().unwrap();
        missing(&Facts::new(&ops, None).unwrap(), &[wanted]).is_empty()
    }

    fn grant(process: u32, fence: u32, granted: u32, deadline: u32, from_s: f64, believed_s: f64) -> String {
        let from = from_s * 1e9;
        let to = from_s * 1e9 + 1e6;
        let until = believed_s * 1e9;
        let asked = format!(":shard \"s\" :worker \"w{process}\" :op-id \"{fence}\"");
        format!(
            "{{:process {process} :type :invoke :f :acquire :value {{{asked}}} :time {from:.0}}}\n\
             {{:process {process} :type :ok :f :acquire :value {{{asked} :fence {fence} :granted {granted} \
             :deadline {deadline} :believed-until {until:.0} :cursor nil}} :time {to:.0}}}\n"
        )
    }

    fn nemesis(f: &str, at_s: f64) -> String {
        format!("{{:process :nemesis :type :info :f :{f} :value nil :time {:.0}}}\n", at_s * 1e9)
    }

    #[test]
    fn operation_must_end_with_the_required_outcome() {
        let ended = |how: &str| {
            format!(
                "{{:process 0 :type :invoke :f :delete-run :value {{:run \"r\"}} :time 1}}\n\
                 {{:process 0 :type {how} :f :delete-run :value {{:run \"r\"}} :time 2}}\n"
            )
        };
        let success = || RequiredEvent::Success("delete-run".into());
        let refusal = || RequiredEvent::Refusal { f: "delete-run".into(), reason: "run-not-ended".into() };
        let refused = ended(":fail :error [:run-not-ended \"\"]");
        assert!(happened(success(), &ended(":ok")) && !happened(success(), &refused));
        assert!(happened(refusal(), &refused) && !happened(refusal(), &ended(":ok")));
        assert!(!happened(refusal(), &ended(":fail :error [:run-not-found \"\"]")), "for another reason");
        assert!(!happened(refusal(), &ended(":info :error [:run-not-ended \"\"]")), "the outcome is indeterminate");
        assert!(!happened(RequiredEvent::Success("acquire".into()), &ended(":ok")), "another operation");
    }

    #[test]
    fn expiry_counts_only_if_the_holders_deadline_is_within_the_pause() {
        let wanted = || RequiredEvent::LeaseExpiryDuring { start: "pause".into(), stop: "resume".into() };
        let run = |pause: f64, resume: f64| {
            grant(0, 1, 0, 2000, 0.1, 1.9)
                + &nemesis("pause", pause)
                + &nemesis("resume", resume)
                + &{ grant(1, 2, 4000, 6000, 4.0, 5.8) }
        };
        assert!(happened(wanted(), &run(1.0, 3.0)));
        assert!(!happened(wanted(), &run(2.0, 3.0)), "the lease ended before the pause");
        assert!(happened(RequiredEvent::LeaseExpiry, &run(2.0, 3.0)));
    }

    #[test]
    fn partition_client_fault_or_slow_disk_counts_only_if_its_stop_op_confirms_it() {
        let error = |f: &str, reason: &str| {
            nemesis(f, 2.0).replace("{:process", &format!("{{:error [:{reason} \"\"] :process"))
        };
        let after = grant(0, 1, 4000, 6000, 4.0, 5.8);
        for (start, stop) in [Fault::Partition, Fault::Client, Fault::SlowDisk, Fault::NarrowLinks]
            .map(|fault| (fault.start(), fault.stop()))
        {
            let held = |ends: &str| happened(RequiredEvent::fault(start), &(nemesis(start, 1.0) + ends + &after));
            assert!(held(&nemesis(stop, 2.0)));
            assert!(held(&(nemesis(stop, 2.0) + &nemesis(stop, 2.0))), "recorded twice, as by Jepsen");
            assert!(!held(&nemesis("heal", 2.0)), "the stop op is missing");
            assert!(!held(&(nemesis(stop, 2.0) + &error(stop, "no-effect"))));
            assert!(!held(&(nemesis(stop, 2.0) + &error(stop, "failed") + &nemesis("heal", 3.0))));
            assert!(!held(&(error(start, "no-effect") + &nemesis(stop, 2.0))), "as recorded by the local tier");
            assert!(
                !held(&(nemesis(stop, 2.0) + &error(stop, "no-effect") + &nemesis(stop, 3.0))),
                "the fault had already ended"
            );
            assert!(
                held(&(nemesis(stop, 2.0) + &error(stop, "failed") + &nemesis(stop, 3.0))),
                "the retried stop confirms it"
            );
        }
        assert!(happened(RequiredEvent::fault("kill"), &(nemesis("kill", 1.0) + &nemesis("heal", 2.0) + &after)));
    }

    #[test]
    fn a_grant_must_come_after_the_last_fault_and_before_the_end() {
        let wanted = || RequiredEvent::GrantAfterFaults { faults: ["kill".to_owned()].into(), before: "heal".into() };
        let early = grant(0, 1, 0, 2000, 0.1, 1.9) + &nemesis("kill", 1.0);
        assert!(!happened(wanted(), &(early.clone() + &nemesis("heal", 3.0) + &grant(1, 2, 4000, 6000, 4.0, 5.8))));
        assert!(happened(wanted(), &(early.clone() + &grant(1, 2, 2500, 4500, 2.5, 4.3) + &nemesis("heal", 3.0))));
        let again = early + &grant(1, 2, 2500, 4500, 2.5, 4.3) + &nemesis("kill", 3.0) + &nemesis("heal", 4.0);
        assert!(!happened(wanted(), &again), "no grant after the last fault");
    }
}
