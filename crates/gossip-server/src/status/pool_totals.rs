//! Counts the items of all pools for the metrics, by the same rules as the page.

use gossip_core::coordination::inspect::{FrozenRun, RunRef};
use gossip_core::coordination::{Stamp, State};

use super::phase::Phase;
use super::report::RunReport;
use crate::driver::Handle;
use crate::system::os::thread;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolTotals {
    /// The unowned items of paused pools.
    pub(crate) paused: u64,
    pub(crate) failing: u64,
}

impl PoolTotals {
    /// `now` is the lease clock. Returns `None` if the node is stopping.
    pub(crate) async fn read(core: &Handle, now: Stamp) -> Option<PoolTotals> {
        let pools = core.inspect(copy_pools).await?;
        thread::spawn_blocking(async move { PoolTotals::of(&pools, now) }).await.ok()
    }

    pub(super) fn of(pools: &[FrozenRun], now: Stamp) -> PoolTotals {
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

pub(super) fn copy_pools(state: &State) -> Vec<FrozenRun> {
    state.runs_from(None).filter(RunRef::is_pool).map(|pool| pool.freeze()).collect()
}
