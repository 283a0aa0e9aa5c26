//! Samples the gauges that describe the node's state.

use std::time::Duration;

use gossip_common::memory::MemoryBudget;
use gossip_core::coordination::Stamp;
use metrics::gauge;

use crate::driver::{Handle, StatusPage};
use crate::status::PoolTotals;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Updates the gauges until the node stops. `arriving` is the budget of requests that are being received.
pub(crate) async fn report(core: Handle, arriving: MemoryBudget, store_bytes: impl Fn() -> u64) {
    let mut interval = tokio::time::interval(POLL_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        interval.tick().await;

        // This comes first. The leader's ticks fall due at the same instants, so a later sample would often count one.
        let (mutations, reads) = core.held();
        for (kind, bytes) in [("arriving", arriving.used()), ("mutations", mutations), ("reads", reads)] {
            gauge!("gossip_requests_bytes", "kind" => kind).set(bytes as f64);
        }

        let Some(page) = core.status().await else { return };
        let Some(pools) = PoolTotals::read(&core, Stamp(page.status.stamp)).await else { return };
        set(&page);
        gauge!("gossip_paused_items").set(pools.paused as f64);
        gauge!("gossip_failing_items").set(pools.failing as f64);
        let oldest_cursor = Duration::from_millis(core.longest_stall().await.unwrap_or(0));
        gauge!("gossip_oldest_cursor_seconds").set(oldest_cursor.as_secs_f64());
        gauge!("gossip_store_bytes").set(store_bytes() as f64);
    }
}

fn set(page: &StatusPage) {
    let StatusPage { status, totals, .. } = page;
    gauge!("gossip_raft_log_entries").set(status.log_entries as f64);
    gauge!("gossip_raft_log_bytes").set(status.log_bytes as f64);
    gauge!("gossip_raft_snapshot_index").set(status.snapshot as f64);

    gauge!("gossip_runs").set(totals.runs as f64);
    gauge!("gossip_state_bytes").set(totals.bytes as f64);
    gauge!("gossip_state_quota_bytes").set(totals.byte_quota.map_or(f64::INFINITY, |bytes| bytes as f64));
    gauge!("gossip_tenant_quota_ratio").set(totals.fullest_tenant as f64 / 1_000.0);

    let ratios = [
        ("cluster_bytes", totals.byte_quota.map_or(0.0, |quota| totals.bytes as f64 / quota as f64)),
        ("bytes_per_tenant", totals.fullest_tenant as f64 / 1_000.0),
        ("shards_per_tenant", totals.fullest_by_shards as f64 / 1_000.0),
        ("runs_per_tenant", totals.fullest_by_runs as f64 / 1_000.0),
    ];
    for (quota, ratio) in ratios {
        gauge!("gossip_quota_ratio", "quota" => quota).set(ratio);
    }

    gauge!("gossip_unowned_items").set(totals.unowned_items as f64);
    gauge!("gossip_leases").set(totals.leases as f64);
    gauge!("gossip_op_log_entries").set(totals.op_log_entries as f64);

    let counts = totals.by_status;
    let by_status = [
        ("active", counts.active),
        ("parked", counts.parked),
        ("done", counts.done),
        ("split", counts.split),
        ("cancelled", counts.cancelled),
    ];
    for (status, count) in by_status {
        gauge!("gossip_shards", "status" => status).set(count as f64);
    }
}
