//! Checks the writes and watches of plain gRPC stubs.

use std::collections::BTreeSet;

use super::evidence::{ATTEMPT, Checked, Evidence, PROMPT, ROUND_TRIPS, ensure, for_each};

/// A node that serves also forwards promptly, and its response agrees with the log.
pub(super) fn check_writes(evidence: &Evidence) -> Checked {
    let logged: BTreeSet<u128> = evidence.own_entries().map(|entry| entry.command.op_id.0).collect();
    for_each(&evidence.record.stub_writes, |write| {
        let outages = &evidence.conditions.through_node[write.node];
        let ended = write.end.as_ref().map_or(evidence.end, |(at, _)| *at);
        let served = outages.longest_service(write.from, ended);
        ensure(served <= ATTEMPT + ROUND_TRIPS, || format!("forward: a write hung while its node served for {served} ms"))?;
        let is_logged = logged.contains(&write.op_id);
        match &write.end {
            None => Ok(()),
            Some((_, Ok(()))) => Err("forward: a run that does not exist was started".into()),
            Some((_, Err(error))) if error.reason == "RUN_NOT_FOUND" => {
                ensure(is_logged, || "S8: a write was answered, but is not in the log".into())
            }
            Some((_, Err(error))) => {
                ensure(!(error.definite && is_logged), || "forward: the error is definite, but the write is in the log".into())?;
                // A fault is recorded at the end of its step.
                let had_fault = !outages.is_clear_before(ended + ROUND_TRIPS, PROMPT + ROUND_TRIPS);
                ensure(had_fault, || "forward: a write failed although its node served".into())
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
        ensure(served <= PROMPT, || format!("A3: a watch missed the end of its run at {cancelled} ms"))
    })
}
