//! Samples the gauges that describe the node's state.

use std::time::Duration;

use gossip_common::memory::MemoryBudget;
use gossip_core::coordination::{Stamp, Survey};
use metrics::gauge;

use crate::driver::{Handle, StatusPage};
use crate::status::PoolTotals;
use crate::system::os::thread;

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
        let Some(mut survey) = survey(&core).await else { return };
        let pools = std::mem::take(&mut survey.pools);
        let now = Stamp(page.status.stamp);
        let Ok(pools) = thread::spawn_blocking(async move { PoolTotals::of(&pools, now) }).await else { return };

        set(&page, &survey);
        gauge!("gossip_paused_items").set(pools.paused as f64);
        gauge!("gossip_failing_items").set(pools.failing as f64);
        gauge!("gossip_store_bytes").set(store_bytes() as f64);
    }
}

/// Returns `None` if the node is stopping.
async fn survey(core: &Handle) -> Option<Survey> {
    let mut survey = Survey::default();
    while !survey.is_complete() {
        survey = core.inspect(|state| survey.step(state)).await?;
    }
    Some(survey)
}

fn set(page: &StatusPage, survey: &Survey) {
    let StatusPage { status, totals, .. } = page;
    gauge!("gossip_raft_log_entries").set(status.log_entries as f64);
    gauge!("gossip_raft_log_bytes").set(status.log_bytes as f64);
    gauge!("gossip_raft_snapshot_index").set(status.snapshot as f64);

    gauge!("gossip_runs").set(totals.runs as f64);
    gauge!("gossip_state_bytes").set(totals.bytes as f64);
    gauge!("gossip_state_quota_bytes").set(totals.byte_quota.map_or(f64::INFINITY, |bytes| bytes as f64));
    gauge!("gossip_tenant_quota_ratio").set(survey.fullest_by_bytes);

    let ratios = [
        ("cluster_bytes", totals.byte_quota.map_or(0.0, |quota| totals.bytes as f64 / quota as f64)),
        ("bytes_per_tenant", survey.fullest_by_bytes),
        ("shards_per_tenant", survey.fullest_by_shards),
        ("runs_per_tenant", survey.fullest_by_runs),
    ];
    for (quota, ratio) in ratios {
        gauge!("gossip_quota_ratio", "quota" => quota).set(ratio);
    }

    let oldest_cursor = Duration::from_millis(survey.longest_stall.unwrap_or(0));
    gauge!("gossip_oldest_cursor_seconds").set(oldest_cursor.as_secs_f64());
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
