//! Counts the items of all pools for the metrics, by the same rules as the page.

use gossip_core::coordination::Stamp;
use gossip_core::coordination::inspect::FrozenRun;

use super::phase::Phase;
use super::report::RunReport;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolTotals {
    /// The unowned items of paused pools.
    pub(crate) paused: u64,
    pub(crate) failing: u64,
}

impl PoolTotals {
    /// `now` is the lease clock.
    pub(crate) fn of(pools: &[FrozenRun], now: Stamp) -> PoolTotals {
        let mut totals = PoolTotals::default();
        for report in pools.iter().map(|pool| RunReport::new(pool, now)) {
            totals.failing += report.failing;
            if report.is_paused() {
                totals.paused += report.shards[Phase::Waiting];
            }
        }
        totals
    }
}
