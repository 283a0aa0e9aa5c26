//! Checks the writes and watches of plain gRPC stubs.

use std::collections::BTreeMap;

use gossip_check::guarantees::Invariant::{A3, S8};

use super::evidence::{ATTEMPT, Evidence, PROMPT, ROUND_TRIPS, for_each};
use crate::world::findings::{Checked, ensure};

/// A node that serves also forwards promptly, and its response agrees with the log.
pub(super) fn check_writes(evidence: &Evidence) -> Checked {
    let logged: BTreeMap<u128, bool> =
        evidence.own_entries().map(|entry| (entry.command.op_id.0, entry.took_effect)).collect();

    for_each(&evidence.record.stub_writes, |write| {
        let outages = &evidence.conditions.through_node[write.node];
        let ended = write.end.as_ref().map_or(evidence.end, |(at, _)| *at);
        let served = outages.longest_service(write.from, ended);
        ensure(served <= ATTEMPT + ROUND_TRIPS, "forward", || {
            format!("a write hung while its node served for {served} ms")
        })?;

        let took_effect = logged.get(&write.op_id).copied();
        match &write.end {
            None => Ok(()),
            Some((_, Ok(()))) => {
                ensure(took_effect == Some(true), S8, || "a write succeeded, but not in the log".into())
            }
            Some((_, Err(error))) if matches!(&error.reason[..], "RUN_EXISTS" | "LIMIT_EXCEEDED") => {
                ensure(took_effect == Some(false), S8, || "a write was rejected, but not in the log".into())
            }
            Some((_, Err(error))) => {
                ensure(!(error.definite && took_effect.is_some()), "forward", || {
                    "the error is definite, but the write is in the log".into()
                })?;
                // A fault is recorded at the end of its step.
                let had_fault = !outages.is_clear_before(ended + ROUND_TRIPS, PROMPT + ROUND_TRIPS);
                ensure(had_fault, "forward", || "a write failed although its node served".into())
            }
        }
    })
}

/// A watch ends soon after its run.
pub(super) fn check_watches(evidence: &Evidence) -> Checked {
    for_each(&evidence.record.stub_watches, |watch| {
        let Some(cancelled) = evidence.cancelled_at(&watch.run) else { return Ok(()) };
        let outages = &evidence.conditions.through_node[watch.node];
        let served = outages.longest_service(cancelled.max(watch.from), watch.to.unwrap_or(evidence.end));
        ensure(served <= PROMPT, A3, || format!("a watch missed the end of its run at {cancelled} ms"))
    })
}
