//! Selects the shard for a claim request without scanning the run.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::answer::ShardStatus;
use super::ids::Stamp;
use super::paged::PagedVec;
use super::range::Range;
use super::shard::{Shard, Slot};

/// An index of a run's Active shards, derived from their records and not part of a snapshot.
#[derive(Clone, Debug, Default)]
pub(super) struct Claims {
    /// Shards without a lease, and shards whose lease was found to be expired during a claim. Never-granted shards come
    /// first, in key order, then the least recently granted.
    free: BTreeSet<(u64, Arc<Range>, Slot)>,
    /// The other shards with a recorded lease, by deadline.
    leased: BTreeSet<(Stamp, Slot)>,
    /// The time as of which `expired` counts.
    counted_at: Stamp,
    /// How many of the leases in `leased` had expired by then.
    expired: u64,
}

impl Claims {
    /// Indexes a shard, if it is Active.
    pub(super) fn insert(&mut self, slot: Slot, shard: &Shard) {
        if shard.status != ShardStatus::Active {
            return;
        }
        match &shard.lease {
            None => self.free.insert((shard.timing.turn, shard.range.clone(), slot)),
            Some(lease) => {
                self.expired += u64::from(lease.deadline <= self.counted_at);
                self.leased.insert((lease.deadline, slot))
            }
        };
    }

    /// Removes a shard from the index. Its record must be unchanged since it was inserted.
    pub(super) fn remove(&mut self, slot: Slot, shard: &Shard) {
        if shard.status != ShardStatus::Active {
            return;
        }
        let leased = shard.lease.as_ref().is_some_and(|lease| self.remove_lease(lease.deadline, slot));
        if !leased {
            self.free.remove(&(shard.timing.turn, shard.range.clone(), slot));
        }
    }

    /// Returns whether the lease was in `leased`.
    fn remove_lease(&mut self, deadline: Stamp, slot: Slot) -> bool {
        let was_listed = self.leased.remove(&(deadline, slot));
        self.expired -= u64::from(was_listed && deadline <= self.counted_at);
        was_listed
    }

    /// The next shard to grant. Each expired lease is visited once, so a claim takes amortized O(log n), even after a
    /// crash has let thousands of leases expire together.
    pub(super) fn first_free(&mut self, shards: &PagedVec<Shard>, live: impl Fn(Stamp) -> bool) -> Option<Slot> {
        while let Some(&(deadline, slot)) = self.leased.first() {
            if live(deadline) {
                break;
            }
            self.remove_lease(deadline, slot);
            let Shard { timing, range, .. } = &shards[slot as usize];
            self.free.insert((timing.turn, range.clone(), slot));
        }
        self.free.first().map(|&(.., slot)| slot)
    }

    /// The least recently granted shard in the free set, among those that have been granted.
    pub(super) fn first_begun(&self) -> Option<Slot> {
        let lowest = (1, Arc::new(Range::new([], [])), 0);
        self.free.range(lowest..).next().map(|&(.., slot)| slot)
    }

    /// The earliest deadline among the leases that have not been moved to the free set.
    pub(super) fn next_deadline(&self) -> Option<Stamp> {
        self.leased.first().map(|&(deadline, _)| deadline)
    }

    /// The deadline and the slot of each lease from `first` on, in that order.
    pub(super) fn leases_from(&self, first: (Stamp, Slot)) -> impl Iterator<Item = (Stamp, Slot)> + '_ {
        self.leased.range(first..).copied()
    }

    /// The earliest deadline of a lease that is live at `now`.
    pub(super) fn next_expiry(&self, now: Stamp) -> Option<Stamp> {
        self.leased.range((now.after(1), 0)..).next().map(|&(deadline, _)| deadline)
    }

    /// Counts the leases that have expired since the last call. Each is visited once.
    pub(super) fn count_expired(&mut self, now: Stamp) {
        self.expired = self.leased.len() as u64 - self.live(now);
        self.counted_at = self.counted_at.max(now);
    }

    /// The number of live leases and their earliest deadline, as of the last [`Self::count_expired`].
    pub(super) fn counted(&self) -> (u64, Option<Stamp>) {
        (self.leased.len() as u64 - self.expired, self.next_expiry(self.counted_at))
    }

    /// The number of leases that are live at `now`.
    pub(super) fn live(&self, now: Stamp) -> u64 {
        let uncounted = self.leases_from((self.counted_at.after(1), 0)).take_while(|(deadline, _)| *deadline <= now);
        self.leased.len() as u64 - self.expired - uncounted.count() as u64
    }

    /// Whether a claim would find a shard without looking at leases.
    pub(super) fn has_free(&self) -> bool {
        !self.free.is_empty()
    }

    /// The shards just before and at or after `range`, in a run that has not granted any shard yet.
    pub(super) fn neighbours(&self, range: &Arc<Range>) -> [Option<Slot>; 2] {
        let here = (0, range.clone(), 0);
        let before = self.free.range(..&here).next_back();
        let after = self.free.range(&here..).next();
        [before, after].map(|found| found.map(|&(.., slot)| slot))
    }

    /// Every slot, and whether it is in the free set. Used to check invariants.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Slot, bool)> + '_ {
        self.free.iter().map(|&(.., slot)| (slot, true)).chain(self.leased.iter().map(|&(_, slot)| (slot, false)))
    }
}
