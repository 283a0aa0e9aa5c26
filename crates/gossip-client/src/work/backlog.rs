//! A shard's unstarted items, which its lease holder can split off for idle workers.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::guard::LeaseGuard;

/// The delay after a refused split. Each attempt is a write, and a full quota rarely changes.
const REFUSED_DELAY: Duration = Duration::from_secs(2);

/// Numbered items that a holder has not started yet. Take batches from the front with [`Backlog::take`], while
/// [`Backlog::share`] gives the back half to idle workers.
/// [`Shard::for_each`](crate::Shard::for_each) does both for a list of keys.
#[derive(Debug)]
#[non_exhaustive]
pub struct Backlog {
    first: u64,
    batch: u64,
    /// Locked during a split, so that no task starts an item in the range that is being split off.
    unstarted: Mutex<Unstarted>,
    over_limit: AtomicBool,
}

#[derive(Debug)]
struct Unstarted {
    items: Range<u64>,
    /// The split point of an earlier split request whose outcome is unknown.
    undecided: Option<u64>,
}

impl Backlog {
    /// A backlog of `items`. Splits fall between batches of `batch` items.
    pub fn new(items: Range<u64>, batch: u64) -> Self {
        Backlog {
            first: items.start,
            batch: batch.max(1),
            unstarted: Mutex::new(Unstarted { items, undecided: None }),
            over_limit: AtomicBool::new(false),
        }
    }

    /// Takes the next batch. Returns `None` when the shard has no items left.
    ///
    /// # Errors
    /// [`Backlog::share`] failed or was dropped during a split, so it is unknown who owns the next
    /// batch. Release the shard.
    ///
    /// # Cancellation
    /// No batch is taken.
    pub async fn take(&self) -> Result<Option<Range<u64>>, Error> {
        let mut unstarted = self.unstarted.lock().await;
        let start = unstarted.items.start;
        if unstarted.undecided.is_some_and(|cut| start >= cut) {
            return Err(Error::own(crate::DEADLINE, false, "the outcome of a split is unknown"));
        }
        let batch = start..start.saturating_add(self.batch).min(unstarted.items.end);
        unstarted.items.start = batch.end;
        Ok((!batch.is_empty()).then_some(batch))
    }

    /// Whether the run has more leases than its limit allows. If so, save your progress and release the shard.
    pub fn is_over_limit(&self) -> bool {
        self.over_limit.load(Ordering::Relaxed)
    }

    /// Splits off half of the backlog whenever the run has no free shard. `key` returns the first key of an item. Race
    /// this against your work in `tokio::select!`. The future resolves only if the lease is lost during a split.
    ///
    /// # Cancellation
    /// A split may still take effect. [`Backlog::take`] then fails instead of returning its items.
    pub async fn share(&self, guard: &LeaseGuard, key: impl Fn(u64) -> Vec<u8>) -> Error {
        let mut next_split = Instant::now();
        loop {
            let demand = guard.demand().await;
            self.over_limit.store(demand.release, Ordering::Relaxed);
            if demand.split && Instant::now() >= next_split {
                match self.split(guard, &key).await {
                    // A waiting worker has probably claimed the new shard already, so check again at once.
                    Ok(Some(true)) => continue,
                    Ok(Some(false)) => next_split = Instant::now() + REFUSED_DELAY,
                    Ok(None) => {}
                    Err(error) => return error,
                }
            }
            sleep(demand.poll_after).await;
        }
    }

    /// Returns whether the service accepted the split, or `None` if there is nothing to split off.
    async fn split(&self, guard: &LeaseGuard, key: impl Fn(u64) -> Vec<u8>) -> Result<Option<bool>, Error> {
        let mut unstarted = self.unstarted.lock().await;
        let Some(cut) = self.split_point(&unstarted.items) else { return Ok(None) };
        unstarted.undecided = Some(cut);
        let is_split = guard.split_off(key(cut)).await?;
        unstarted.undecided = None;
        if is_split {
            unstarted.items.end = cut;
        }
        Ok(Some(is_split))
    }

    /// The holder is busy with a batch, so the idle worker gets the larger half. The holder always
    /// keeps its first batch.
    fn split_point(&self, items: &Range<u64>) -> Option<u64> {
        let batches = items.end.saturating_sub(items.start).div_ceil(self.batch);
        let cut = items.start + batches / 2 * self.batch;
        (cut > self.first && cut < items.end).then_some(cut)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_falls_between_batches_and_leaves_work_on_both_sides() {
        let backlog = Backlog::new(0..95, 10);
        assert_eq!(backlog.split_point(&(10..95)), Some(50));
        assert_eq!(backlog.split_point(&(90..95)), Some(90), "the holder keeps the batch in progress");
        assert_eq!(backlog.split_point(&(95..95)), None);
        assert_eq!(backlog.split_point(&(0..10)), None);
        assert_eq!(Backlog::new(0..u64::MAX, 1).split_point(&(1..u64::MAX)), Some(1 << 63));
    }

    #[tokio::test]
    async fn items_of_an_undecided_split_are_not_handed_out() {
        let backlog = Backlog::new(0..5, 2);
        backlog.unstarted.lock().await.undecided = Some(2);
        assert_eq!(backlog.take().await, Ok(Some(0..2)));
        assert!(backlog.take().await.unwrap_err().is_passing());
    }

    #[tokio::test]
    async fn the_last_batch_may_be_short() {
        let backlog = Backlog::new(3..6, 2);
        assert_eq!(backlog.take().await, Ok(Some(3..5)));
        assert_eq!(backlog.take().await, Ok(Some(5..6)));
        assert_eq!(backlog.take().await, Ok(None));
    }
}
