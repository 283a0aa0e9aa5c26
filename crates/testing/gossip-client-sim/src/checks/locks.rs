//! Checks the promises that only locks make.

use std::collections::BTreeMap;

use gossip_client::Reason;

use super::evidence::{Evidence, PROMPT, ROUND_TRIPS, for_each};
use crate::record::HoldEnd;
use crate::world::findings::{Checked, count, ensure};
use crate::world::time::Millis;

/// A call waits through outages. `limits::check_disks` decides whether a refusal of a new lock was right.
pub(super) fn check_errors(evidence: &Evidence) -> Checked {
    for_each(&evidence.record.lock_calls, |call| {
        let is_allowed = call.error.as_ref().is_none_or(|error| error.kind() == Reason::LimitExceeded);
        ensure(is_allowed, "lock", || "the call stopped waiting".into())
    })
}

/// No waiter gets a lock before an earlier one that has had time to reach the current leader.
pub(super) fn check_order(evidence: &Evidence) -> Checked {
    let Evidence { record, conditions, .. } = evidence;
    let mut first_grants: BTreeMap<&str, Millis> = BTreeMap::new();
    for (entry, grant) in evidence.grants() {
        first_grants.entry(grant.worker.as_str()).or_insert(entry.at);
    }
    for_each(&record.lock_calls, |earlier| {
        let waited_until = first_grants.get(&earlier.holder[..]).map_or(earlier.to, |at| earlier.to.min(*at));
        let others = record.lock_calls.iter().filter(|other| other.lock == earlier.lock);
        for later in others.filter(|other| (earlier.from + ROUND_TRIPS..waited_until).contains(&other.from)) {
            // A cancelled call is repeated without a wait. That may take a lock between two holders, and releases it.
            let granted = first_grants.get(&later.holder[..]).filter(|at| **at <= later.to);
            let decided = granted.map_or(waited_until, |at| waited_until.min(*at));
            // A request says how long its caller has waited, so a delayed one loses some of that time.
            let is_queued = conditions.service[earlier.worker].is_clear_before(decided, PROMPT)
                && conditions.timely[earlier.worker].is_clear_before(decided, decided - earlier.from);
            count("pairs of lock waiters compared", is_queued.into());
            ensure(!is_queued || decided == waited_until, "lock", || {
                format!("{} came at {} ms, and overtook a waiter at {decided} ms", later.holder, later.from)
            })?;
        }
        Ok(())
    })
}

/// The rule of `--hold-at-least`: neither renewals nor the end of the guard shorten the first lease.
pub(super) fn check_minimum_holds(evidence: &Evidence) -> Checked {
    for_each(&evidence.record.holds, |hold| {
        let HoldEnd::LeftToExpire(first) = hold.end else { return Ok(()) };
        let of_lock =
            evidence.grants().map(|(_, grant)| grant).filter(|grant| grant.shard.as_str() == hold.lease.shard);
        let mut grants = of_lock.skip_while(|grant| grant.fence.0 != hold.lease.fence);
        let Some((own, next)) = grants.next().zip(grants.next()) else { return Ok(()) };
        let held = next.granted.since(own.granted);
        ensure(held >= first, "lock", || format!("it was granted again after only {held} ms"))
    })
}
