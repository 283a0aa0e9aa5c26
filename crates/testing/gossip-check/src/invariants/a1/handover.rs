//! The part of invariant A1 that concerns a slow leader: if a majority has fast disks,
//! writes stop waiting for the leader's disk within 15 s.
//!
//! Such a leader still acknowledges writes, so it need not cause an outage.
//! A violation needs both signs: the node still leads, and most writes take as long as its syncs.
//! Only time in which clients send writes and no other fault is active counts.

use super::sending_time;
use crate::allowances::{Allowance, Exemption};
use crate::availability::health::{Health, impairs};
use crate::availability::{Attempt, Writes, is_acknowledged_write};
use crate::bounds::Bound;
use crate::facts::Facts;
use crate::facts::leaders::terms;
use crate::faults::spans::Span;
use crate::findings::Tally;
use crate::history::seconds;
use crate::periods::Stall;
use crate::rules::Rule;

/// Adds one comparison for each term of a slow leader.
pub(super) fn check(
    facts: &Facts<'_>,
    nodes: usize,
    (writes, health): (&Writes<'_, '_>, &Health<'_>),
    stall: &Stall<'_>,
    tally: &mut Tally,
) {
    let terms = terms(facts.ops);
    let faults: Vec<&Span<'_>> = health.spans.iter().filter(|span| impairs(span)).collect();
    let is_undisturbed = |attempt: &&Attempt<'_, '_>| {
        is_acknowledged_write(attempt.call) && health.is_undisturbed(attempt.from, attempt.to)
    };
    let usual_latency = median_latency(writes.attempts.iter().filter(is_undisturbed));
    let least_delay = Allowance::SlowSync.nanos().max(usual_latency.saturating_mul(Allowance::Slowdown.amount()));

    // A single node has no other to hand over to.
    for span in faults.iter().filter(|_| nodes > 1) {
        let Some(delay) = span.sync_delay().filter(|delay| *delay >= least_delay) else { continue };
        let others = faults.iter().filter(|other| !std::ptr::eq(**other, *span));
        let concurrent = others.filter(|other| Exemption::SecondFault.applies_if(other.overlaps(span.from, span.to)));
        let alone_until = concurrent.map(|other| other.from).fold(span.to, i64::min);

        for term in terms.iter().filter(|term| span.node.as_ref() == Some(&term.leader)) {
            let (from, to) = (span.from.max(term.from), alone_until.min(term.to));
            let later = &writes.attempts[writes.attempts.partition_point(|attempt| attempt.from < from)..];
            let begun = later.iter().take_while(|attempt| attempt.from < to);
            let sent: Vec<_> = begun.filter(|attempt| attempt.to < to).collect();
            let Some(last) = sent.iter().max_by_key(|attempt| attempt.to) else { continue };

            let bound = health.usual(Bound::Handover) + stall(from, last.to);
            let latency = median_latency(sent.iter().copied().filter(|attempt| is_acknowledged_write(attempt.call)));
            let is_late = sending_time(&sent, from, last.to) > bound && latency >= delay;
            let violation = is_late.then(|| {
                let message = format!(
                    "{} still led {} after its syncs began to take {} ms longer (bound {}), although the other nodes had no \
                     fault; the median write took {} ms",
                    term.leader,
                    seconds(last.to - from),
                    delay / 1_000_000,
                    seconds(bound),
                    latency / 1_000_000
                );
                let start = facts.ops.partition_point(|op| op.index < span.op.index);
                facts.violation(message, last.call.completed_at.into_iter().chain([start]))
            });
            tally.add(Rule::SlowLeader, violation);
        }
    }
}

/// 0 if there are no attempts.
fn median_latency<'w, 'f: 'w, 'a: 'f>(attempts: impl Iterator<Item = &'w Attempt<'f, 'a>>) -> i64 {
    let mut latencies: Vec<i64> = attempts.map(|attempt| attempt.to.saturating_sub(attempt.from)).collect();
    latencies.sort_unstable();
    latencies.get(latencies.len() / 2).copied().unwrap_or(0)
}
