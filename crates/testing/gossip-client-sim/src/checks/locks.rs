//! Checks the promises that only locks make.

use std::collections::BTreeMap;

use gossip_client::Reason;

use super::evidence::{Evidence, for_each, write_bound};
use super::outages::Conditions;
use crate::record::HoldEnd;
use crate::world::findings::{Checked, count, ensure};
use crate::world::rules::{Excuse, Exemption, Rule};
use crate::world::time::Millis;

/// A call waits through outages. `limits::check_disks` decides whether a refusal of a new lock was right.
pub(super) fn check_errors(evidence: &Evidence, _: &Conditions<'_>) -> Checked {
    for_each(&evidence.record.lock_calls, |call| {
        let Some(error) = &call.error else { return Ok(()) };
        let is_allowed = Exemption::NewLockRefused.applies(error.kind() == Reason::LimitExceeded);
        ensure(is_allowed, Rule::LockCallFails, || "the call stopped waiting".into())
    })
}

/// No waiter gets a lock before an earlier one that has had time to reach the current leader.
pub(super) fn check_order(evidence: &Evidence, conditions: &Conditions<'_>) -> Checked {
    let record = &evidence.record;
    let mut first_grants: BTreeMap<&str, Millis> = BTreeMap::new();
    for (entry, grant) in evidence.grants() {
        first_grants.entry(grant.worker.as_str()).or_insert(entry.at);
    }
    for_each(&record.lock_calls, |earlier| {
        let waited_until = first_grants.get(&earlier.holder[..]).map_or(earlier.to, |at| earlier.to.min(*at));
        let arrived = earlier.from + Excuse::RoundTrips.amount();
        let others = record.lock_calls.iter().filter(|other| other.lock == earlier.lock);
        for later in others.filter(|other| (arrived..waited_until).contains(&other.from)) {
            // A cancelled call is repeated without a wait. That may take a lock between two holders, and releases it.
            let granted = first_grants.get(&later.holder[..]).filter(|at| **at <= later.to);
            let decided = granted.map_or(waited_until, |at| waited_until.min(*at));

            let is_delayed = !conditions.timely[earlier.worker].is_clear_before(decided, decided - earlier.from);
            let is_queued = conditions.service[earlier.worker].is_clear_before(decided, write_bound())
                && !Exemption::DelayedWaiter.applies(is_delayed);
            count("pairs of lock waiters compared", is_queued.into());
            ensure(!is_queued || decided == waited_until, Rule::WaiterOvertaken, || {
                format!("{} came at {} ms, and overtook a waiter at {decided} ms", later.holder, later.from)
            })?;
        }
        Ok(())
    })
}

/// The rule of `--hold-at-least`: neither renewals nor the end of the guard shorten the first lease.
pub(super) fn check_minimum_holds(evidence: &Evidence, _: &Conditions<'_>) -> Checked {
    for_each(&evidence.record.holds, |hold| {
        let HoldEnd::LeftToExpire(first) = hold.end else { return Ok(()) };
        let of_lock =
            evidence.grants().map(|(_, grant)| grant).filter(|grant| grant.shard.as_str() == hold.lease.shard);
        let mut grants = of_lock.skip_while(|grant| grant.fence.0 != hold.lease.fence);
        let Some((own, next)) = grants.next().zip(grants.next()) else { return Ok(()) };
        let held = next.granted.since(own.granted);
        ensure(held >= first, Rule::MinimumHoldCut, || format!("it was granted again after only {held} ms"))
    })
}
