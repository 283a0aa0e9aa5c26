//! Checks the writes and watches of plain gRPC stubs.

use std::collections::BTreeMap;

use gossip_check::bounds::Bound;
use gossip_core::coordination::OpId;

use super::evidence::{Evidence, for_each, two_attempts, write_bound};
use super::health::Observer;
use super::outages::Conditions;
use crate::world::findings::{Checked, Finding, ensure};
use crate::world::rules::{Excuse, Rule};

/// A node that serves also forwards promptly, and its response agrees with the log.
pub(super) fn check_writes(evidence: &Evidence, conditions: &Conditions<'_>) -> Checked {
    let logged: BTreeMap<OpId, bool> =
        evidence.own_entries().map(|entry| (entry.command.op_id, entry.took_effect)).collect();

    for_each(&evidence.record.stub_writes, |write| {
        let outages = &conditions.through_node[write.node];
        let ended = write.end.as_ref().map_or(evidence.end, |(at, _)| *at);
        let served = outages.longest_service(write.from, ended);
        ensure(served <= two_attempts(), Rule::StubWriteHangs, || {
            format!("a write hung while its node served for {served} ms")
        })?;

        let took_effect = logged.get(&write.op_id).copied();
        match &write.end {
            None => Ok(()),
            Some((_, Ok(()))) => ensure(took_effect == Some(true), Rule::SuccessNotInLog, || {
                "a write succeeded, but not in the log".into()
            }),
            Some((_, Err(error))) if matches!(&error.reason[..], "RUN_EXISTS" | "LIMIT_EXCEEDED") => {
                ensure(took_effect == Some(false), Rule::RejectionNotInLog, || {
                    "a write was rejected, but not in the log".into()
                })
            }
            Some((_, Err(error))) => {
                ensure(!(error.definite && took_effect.is_some()), Rule::DefiniteErrorInLog, || {
                    "the error is definite, but the write is in the log".into()
                })?;

                // A fault is recorded at the end of its step.
                let margin = Excuse::RoundTrips.amount();
                let had_fault = !outages.is_clear_before(ended + margin, write_bound() + margin);
                let met_transfer = !conditions.no_transfer.is_clear_before(ended, ended - write.from);
                ensure(had_fault || met_transfer, Rule::StubWriteFails, || {
                    "a write failed although its node served".into()
                })
            }
        }
    })
}

/// A watch ends soon after its run.
pub(super) fn check_watches(evidence: &Evidence, conditions: &Conditions<'_>) -> Checked {
    for_each(&evidence.record.stub_watches, |watch| {
        let Some(cancelled) = evidence.cancelled_at(&watch.run) else { return Ok(()) };
        let due = cancelled.max(watch.from);
        let ended = watch.to.unwrap_or(evidence.end);

        let Some(lateness) = conditions.health.lateness(Bound::Wait, Observer::Stub(watch.node), due, ended) else {
            return Ok(());
        };
        Err(Finding::new(Rule::LateEndOfWatch, format!("a watch missed the end of its run although {lateness}")))
    })
}
