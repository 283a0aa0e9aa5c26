//! Divides a limit among lanes.
//!
//! A lane may use the limit, minus four fifths of what the other lanes use. So a lane alone gets all of it,
//! a second one gets a fifth at once, and busy lanes converge to equal shares.
//! Together they stay below five fourths of the limit.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_common::memory::{MemoryBudget, Reserved};

use super::lane::Lane;

/// Counting takes time for each lane, so the total is recounted only once in `lanes / LANES_PER_REQUEST` requests.
const LANES_PER_REQUEST: usize = 16;

/// A limit on bytes or on requests. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Shares {
    limit: u64,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The usage of each lane, and the part of it that is included in `total`.
    lanes: BTreeMap<Lane, (MemoryBudget, u64)>,
    total: u64,
    requests_until_count: usize,
}

impl State {
    /// Updates the total, and forgets idle lanes.
    /// A lane counts only up to the limit, so that it cannot lock out the others by exceeding it.
    fn count(&mut self, limit: u64) {
        if let Some(left) = self.requests_until_count.checked_sub(1) {
            self.requests_until_count = left;
            return;
        }
        self.total = 0;
        self.lanes.retain(|_, (used, counted)| {
            *counted = used.used().min(limit);
            self.total += *counted;
            *counted > 0
        });
        self.requests_until_count = self.lanes.len() / LANES_PER_REQUEST;
    }
}

impl Shares {
    pub(crate) fn new(limit: u64) -> Self {
        Shares { limit, state: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reserves `amount` for a lane, or returns `None` if that exceeds its share.
    pub(crate) fn try_take(&self, lane: Lane, amount: usize) -> Option<Reserved> {
        self.take_if(lane, amount, |wanted, others| 5 * wanted + 4 * others <= 5 * self.limit)
    }

    /// Reserves memory that is already allocated, even beyond the lane's share.
    pub(crate) fn take(&self, lane: Lane, amount: usize) -> Reserved {
        self.take_if(lane, amount, |_, _| true).expect("every amount fits")
    }

    fn take_if(&self, lane: Lane, amount: usize, fits: impl FnOnce(u64, u64) -> bool) -> Option<Reserved> {
        let mut state = self.lock();
        state.count(self.limit);
        let State { lanes, total, .. } = &mut *state;
        let (used, counted) = lanes.entry(lane).or_insert_with(|| (MemoryBudget::new(self.limit), 0));
        let (wanted, others) = (used.used() + amount as u64, *total - *counted);
        fits(wanted, others).then(|| {
            *counted = wanted.min(self.limit);
            *total = others + *counted;
            used.take(amount)
        })
    }

    /// The total usage of all lanes.
    pub(crate) fn used(&self) -> u64 {
        self.lock().lanes.values().map(|(used, _)| used.used()).sum()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::iter::from_fn;

    use super::*;

    fn lane(tenant: usize) -> Lane {
        Lane::of_rpc(&tenant.to_string(), "")
    }

    fn fill(shares: &Shares, tenant: usize) -> VecDeque<Reserved> {
        from_fn(|| shares.try_take(lane(tenant), 1)).collect()
    }

    #[test]
    fn a_lane_alone_gets_the_whole_limit_and_leaves_room_for_others() {
        let shares = Shares::new(1_000);
        let held = [0, 1, 2].map(|tenant| fill(&shares, tenant));
        assert_eq!(held.each_ref().map(VecDeque::len), [1_000, 200, 40]);
        drop(held);
        assert_eq!((shares.used(), fill(&shares, 2).len()), (0, 1_000));
    }

    #[test]
    fn busy_lanes_converge_to_equal_shares_within_the_total() {
        for tenants in [2, 5, 50] {
            let shares = Shares::new(4_000);
            let mut held: Vec<_> = (0..tenants).map(|tenant| fill(&shares, tenant)).collect();
            for tenant in (0..tenants).cycle().take(4_000 * tenants) {
                held[tenant].pop_front();
                held[tenant].extend(fill(&shares, tenant));
            }
            let equal = 20_000 / (4 * tenants + 1);
            assert!(held.iter().all(|held| held.len().abs_diff(equal) <= 5), "{tenants} tenants");
            assert!(shares.used() < 5_000 && shares.try_take(lane(tenants), 1).is_some());
        }
    }

    #[test]
    fn a_lane_beyond_the_limit_blocks_only_itself() {
        let shares = Shares::new(1_000);
        let _unread = shares.take(lane(0), 50_000);
        assert_eq!(shares.used(), 50_000);
        assert_eq!((fill(&shares, 0).len(), fill(&shares, 1).len()), (0, 200));
    }

    #[test]
    fn idle_lanes_are_forgotten() {
        let shares = Shares::new(1_000);
        (0..500).for_each(|tenant| drop(shares.try_take(lane(tenant), 1).unwrap()));
        assert_eq!(shares.lock().lanes.len(), 1);
    }
}
