//! Checks the leases that the client library manages: those of guards, locks and pools.

use gossip_check::guarantees::Invariant::S1;
use gossip_client::{LeaseRef, Lost};
use gossip_core::coordination::{Answer, Op};

use super::evidence::{ATTEMPT, Evidence, PROMPT, ROUND_TRIPS, expiry, for_each};
use crate::record::{Hold, HoldEnd, guard_name};
use crate::world::findings::{Checked, count, ensure};
use crate::world::hosts::{Host, WORKERS};
use crate::world::log::{Entry, Log};
use crate::world::time::{Millis, TICK};

/// The entries that granted this lease, or are writes under it.
fn entries_of<'a>(lease: &LeaseRef, log: &'a Log) -> Vec<&'a Entry> {
    let is_under = |entry: &&Entry| {
        let named = match &entry.outcome {
            Ok(Answer::Granted(grant)) => Some((&grant.shard, &grant.worker, grant.fence)),
            _ => entry.command.op.lease().map(|lease| (&lease.shard, &lease.worker, lease.fence)),
        };
        named.is_some_and(|(shard, worker, fence)| {
            fence.0 == lease.fence && shard.as_str() == lease.shard && worker.as_str() == lease.worker
        })
    };
    log.entries.values().filter(is_under).collect()
}

pub(super) fn check_holds(evidence: &Evidence) -> Checked {
    for_each(&evidence.record.holds, |hold| {
        let entries = entries_of(&hold.lease, &evidence.log);
        check_reliance(hold, &entries)?;
        check_guard(hold, &entries, evidence)
    })
}

fn check_reliance(hold: &Hold, entries: &[&Entry]) -> Checked {
    let effects = || entries.iter().copied().filter(|entry| entry.took_effect);
    let expiry = effects().filter(|entry| entry.at <= hold.to).filter_map(expiry).max().unwrap_or(0);
    let release = effects().find(|entry| matches!(entry.command.op, Op::Release { .. })).map(|entry| entry.at);
    let end = release.map_or(expiry, |release| release.min(expiry));
    ensure(hold.from < hold.believed_until, "guard", || "it was returned after its lease had ended".into())?;
    ensure(hold.to <= end, S1, || format!("the shard may be free from {end} ms"))
}

fn check_guard(hold: &Hold, entries: &[&Entry], Evidence { log, conditions, end, .. }: &Evidence) -> Checked {
    let outages = &conditions.service[hold.worker];
    let writes = || entries.iter();
    let renewals = || writes().filter(|entry| matches!(entry.command.op, Op::Renew { .. }));

    if let Some(rejected) = renewals().find(|entry| entry.outcome.is_err()) {
        let served = outages.longest_service(rejected.at, hold.to);
        ensure(served <= ATTEMPT + ROUND_TRIPS, "guard", || format!("it ignored a rejection at {} ms", rejected.at))?;
    }

    // The notice is a tenth of the lease. Half of it allows for late timers.
    let warning = hold.believed_until.saturating_sub(hold.length / 20).max(hold.from + TICK);
    ensure(hold.to <= warning, "guard", || format!("it had not warned its holder by {warning} ms"))?;

    match hold.end {
        HoldEnd::Lost(Lost::Unconfirmed | Lost::Finished) => {
            let outage = outages.span(hold.to.saturating_sub(hold.length), hold.to);
            let is_excused = outage + ROUND_TRIPS > hold.length * 45 / 100;
            ensure(is_excused, "guard", || format!("it lost its lease in an outage of only {outage} ms"))
        }
        HoldEnd::Lost(Lost::Refused(_)) => {
            let is_rejected = writes().any(|entry| entry.outcome.is_err() && entry.at <= hold.to);
            ensure(is_rejected, "guard", || "it reports a rejection that never happened".into())
        }
        HoldEnd::GivenUp if hold.to + PROMPT <= *end && outages.is_clear_before(hold.to + PROMPT, PROMPT) => {
            let is_released = writes().any(|entry| matches!(entry.command.op, Op::Release { .. }));
            ensure(is_released, "guard", || "it did not release its lease".into())?;
            let is_renewed =
                renewals().any(|entry| log.attempts[&entry.command.op_id.0].received[0] > hold.to + PROMPT);
            ensure(!is_renewed, "guard", || "it renews a lease that was given up".into())
        }
        HoldEnd::GivenUp | HoldEnd::Completed | HoldEnd::LeftToExpire(_) => Ok(()),
    }
}

/// While the cluster serves, no lease stays without a holder for long, even if its call was cancelled or had failed.
pub(super) fn check_orphans(evidence: &Evidence) -> Checked {
    if !evidence.is_complete {
        return Ok(());
    }
    for (entry, grant) in evidence.grants() {
        let name = grant.worker.as_str();
        let Some(worker) = (0..WORKERS).find(|worker| name.starts_with(&guard_name(*worker))) else { continue };
        let lease = LeaseRef { shard: grant.shard.as_str().into(), worker: name.into(), fence: grant.fence.0 };
        let end = end_of(&lease, entry, evidence);
        let hold = evidence.record.holds.iter().find(|hold| hold.lease == lease);
        count("grants that no caller received", hold.is_none().into());
        let before = entry.at..hold.map_or(end, |hold| hold.from);
        let after = hold.filter(|hold| !matches!(hold.end, HoldEnd::LeftToExpire(_))).map(|hold| hold.to..end);
        for period in [before].into_iter().chain(after) {
            let served = evidence.conditions.service[worker].longest_service(period.start, period.end);
            ensure(served <= PROMPT, "orphan", || {
                format!("a lease had no holder in {period:?}, although the cluster served for {served} ms: {lease:?}")
            })
            .map_err(|finding| finding.at(period.start, Host::Worker(worker)))?;
        }
    }
    Ok(())
}

/// The true time at which the service ended this lease.
fn end_of(lease: &LeaseRef, grant: &Entry, evidence: &Evidence) -> Millis {
    let mut deadline = 0;
    let mut end = evidence.cancelled_at(grant.command.run.as_str()).unwrap_or(evidence.end);
    for entry in entries_of(lease, &evidence.log).into_iter().filter(|entry| entry.took_effect) {
        match &entry.outcome {
            Ok(Answer::Granted(grant)) => deadline = grant.deadline.0,
            Ok(Answer::Renewed { deadline: renewed, .. }) => deadline = renewed.0,
            Ok(Answer::Released | Answer::Completed) => end = end.min(entry.at),
            _ => {}
        }
    }
    // The lease clock stops during outages, so count from its last reading before the deadline.
    let last = evidence.log.entries.values().take_while(|entry| entry.stamp.0 < deadline).last().unwrap_or(grant);
    end = end.min(last.at + deadline.saturating_sub(last.stamp.0));
    // That entry may have been applied long after it was stamped. The next one proves that the deadline has passed.
    let next = evidence.log.entries.values().find(|entry| entry.stamp.0 >= deadline);
    next.map_or(end, |next| end.min(next.at))
}
