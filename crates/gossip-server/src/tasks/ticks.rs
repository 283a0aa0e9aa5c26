//! The leader's own log entries. They set the default byte quota from the nodes' memory, and advance the lease clock when
//! something is due to expire.

use std::time::Duration;

use gossip_core::coordination::{Command, Op, OpId, RunId, State, TenantId, Totals};
use gossip_core::level::Level;

use crate::driver::Handle;
use crate::gossip::GossipView;

const LOG_TARGET: &str = "gossip_worker::ticks";

/// The gossip entry with a node's memory limit, in bytes.
pub(crate) const MEMORY: &str = "memory";

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A node's memory overhead: code, connections, the log and the database's cache.
const FIXED_BYTES: u64 = 160 << 20;
const SMALLEST_QUOTA: u64 = 8 << 20;

/// Proposes ticks whenever this node leads, until it stops.
pub(crate) async fn propose(core: Handle, gossip: GossipView) {
    let mut interval = tokio::time::interval(POLL_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        let Some(page) = core.status().await else { return };
        let Some(now) = page.status.clock.filter(|_| page.status.level >= Level::QUOTAS_AND_POOLS) else { continue };
        let known = gossip.members();
        let memory = |id| known.get(id)?.facts.get(MEMORY)?.parse().ok();
        let memories: Vec<Option<u64>> = page.members.nodes.iter().map(|member| memory(&member.id)).collect();
        let quota = default_quota(&memories, &page.totals);
        let is_due = core.inspect(State::next_expiry).await.flatten().is_some_and(|at| at.0 <= now);
        if (is_due || quota != page.totals.default_quota)
            && let Err(failure) =
                core.submit(for_cluster(Op::Tick { default_quota: quota.unwrap_or(0) }), Duration::ZERO).await
        {
            tracing::debug!(target: LOG_TARGET, %failure, "cannot propose a tick");
        }
    }
}

fn for_cluster(op: Op) -> Command {
    let valid = "a dash is a valid name";
    let (tenant, run) = (TenantId::parse("tenant", "-").expect(valid), RunId::parse("run", "-").expect(valid));
    Command { tenant, run, op_id: OpId(0), op }
}

/// The default byte quota for nodes with these memory limits, some of which may be unknown.
fn default_quota(memories: &[Option<u64>], totals: &Totals) -> Option<u64> {
    let Some(smallest) = memories.iter().flatten().min() else { return totals.default_quota };
    // The state may grow to 1.5 times the quota. With its snapshots, a state of job lists needs over twice its size.
    let fitting = (smallest.saturating_sub(FIXED_BYTES) / 4).max(SMALLEST_QUOTA) >> 20 << 20;
    let current = totals.default_quota.unwrap_or(u64::MAX);
    // A larger state, as after an upgrade, accepts no new data but stays below the ceiling, so that its work continues.
    let needed = (totals.bytes / 5 * 4).next_multiple_of(SMALLEST_QUOTA);
    let quota = fitting.max(needed.min(current));
    Some(if memories.contains(&None) { quota.min(current) } else { quota })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(memories: &[Option<u64>], used: u64, current: Option<u64>) -> Option<u64> {
        let bytes = |mib: u64| mib << 20;
        let memories: Vec<_> = memories.iter().map(|mib| mib.map(bytes)).collect();
        let totals = Totals { bytes: bytes(used), default_quota: current.map(bytes), ..Totals::default() };
        default_quota(&memories, &totals).map(|bytes| bytes >> 20)
    }

    #[test]
    fn the_default_follows_the_smallest_node_and_rises_only_if_all_are_known() {
        assert_eq!(quota(&[Some(4_096), Some(512)], 0, None), Some(88));
        assert_eq!(quota(&[Some(64)], 0, None), Some(8));
        assert_eq!(quota(&[Some(4_096), None], 0, Some(88)), Some(88));
        assert_eq!(quota(&[Some(4_096), Some(4_096)], 0, Some(88)), Some(984));
        assert_eq!(quota(&[None], 0, None), None);
    }

    #[test]
    fn a_larger_state_stays_below_the_ceiling_and_never_raises_the_default() {
        assert_eq!(quota(&[Some(512)], 300, None), Some(240));
        assert_eq!(quota(&[Some(512)], 350, Some(240)), Some(240));
        assert_eq!(quota(&[Some(512)], 100, Some(240)), Some(88));
        assert_eq!(quota(&[Some(512)], 130, Some(88)), Some(88));
    }
}
