//! Decides how many items a pool's worker claims, and which ones it stops.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::item::Item;
use super::share::shares;
use crate::values::types::PoolInfo;

/// Workers often start together. A new one claims once the members have not changed for this long.
const CLAIM_DELAY: Duration = Duration::from_secs(1);

/// The others release a little later, when the new worker's claims are already queued.
const RELEASE_DELAY: Duration = Duration::from_millis(1_500);

/// Neither waits longer than this, even if the members keep changing.
const LONGEST_DELAY: Duration = Duration::from_secs(5);

/// This worker's items, and how many it should have.
#[derive(Debug)]
pub(super) struct Balance {
    /// In the order in which they were claimed.
    pub(super) items: BTreeMap<u64, Item>,
    claimed: u64,
    /// The number of items to claim in addition to those that are not stopping.
    wanted: usize,
    members: Vec<String>,
    members_changed: Instant,
    /// When this worker started, until it begins to claim.
    new_since: Option<Instant>,
    /// Since when this worker has had too many items.
    excess_since: Option<Instant>,
}

impl Balance {
    pub(super) fn new() -> Balance {
        let now = Instant::now();
        Balance {
            items: BTreeMap::new(),
            claimed: 0,
            wanted: 0,
            members: Vec::new(),
            members_changed: now,
            new_since: Some(now),
            excess_since: None,
        }
    }

    pub(super) fn add(&mut self, item: &Item) -> u64 {
        self.claimed += 1;
        self.wanted = self.wanted.saturating_sub(1);
        self.items.insert(self.claimed, item.clone());
        self.claimed
    }

    /// The items that are not stopping.
    pub(super) fn kept(&self) -> impl Iterator<Item = &Item> {
        self.items.values().filter(|item| !item.is_stopping())
    }

    /// The shards of the kept items that are reported as failing.
    pub(super) fn failing(&self) -> impl Iterator<Item = &str> {
        self.items.values().filter(|item| item.is_failing() && !item.is_stopping()).map(Item::shard)
    }

    /// The number of items to claim now. Items that are still stopping count against the capacity.
    pub(super) fn missing(&self, capacity: Option<u32>) -> usize {
        self.wanted.min(capacity.map_or(usize::MAX, |capacity| (capacity as usize).saturating_sub(self.items.len())))
    }

    /// Stops the items that this worker should not have.
    pub(super) fn update(&mut self, pool: &PoolInfo, removing: &[String], worker: &str) {
        if !removing.is_empty() {
            let removing: std::collections::HashSet<&String> = removing.iter().collect();
            self.items.values().filter(|item| removing.contains(&item.guard().lease().shard)).for_each(Item::stop);
        }
        let names = pool.members.iter().map(|member| &member.worker);
        if !names.clone().eq(&self.members) {
            (self.members, self.members_changed) = (names.cloned().collect(), Instant::now());
        }
        let Some(position) = self.members.iter().position(|member| member == worker) else {
            self.wanted = 0;
            return;
        };
        let share = usize::try_from(shares(pool.items, &pool.members)[position]).unwrap_or(usize::MAX);
        let kept: Vec<&Item> = self.items.values().filter(|item| !item.is_stopping()).collect();
        let stable_for = self.members_changed.elapsed();
        let is_over = |since: &Instant, delay| stable_for >= delay || since.elapsed() >= LONGEST_DELAY;
        self.new_since.take_if(|since| is_over(since, CLAIM_DELAY));
        self.wanted = if self.new_since.is_some() { 0 } else { share.saturating_sub(kept.len()) };
        self.excess_since = (kept.len() > share).then(|| self.excess_since.unwrap_or_else(Instant::now));
        if self.excess_since.take_if(|since| is_over(since, RELEASE_DELAY)).is_some() {
            // The newest items go first. After a worker's restart these are the ones that it had, so no others move.
            kept[share..].iter().for_each(|item| item.stop());
        }
    }
}
