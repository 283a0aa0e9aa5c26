//! Moves failing items away from a worker, because the cause may be its machine.
//!
//! The worker *offers* such an item: it releases it, and lowers its capacity so that another member claims it. It
//! remembers each offer, and does not repeat it unless the item has worked somewhere or a new member has joined. So an
//! item that fails everywhere stops moving.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::error::Error;
use crate::values::types::{Consistency, PoolInfo, PoolMember};

/// The time between the two listings of a survey. A command that fails at once is reported sooner.
const SURVEY_TIME: Duration = Duration::from_secs(5);

/// In a large pool, the time between listings is at least this multiple of their duration.
const SURVEY_FACTOR: u32 = 20;
const LONGEST_SURVEY_TIME: Duration = Duration::from_secs(60);

const PAGE_SIZE: u32 = 1_000;

/// How long the capacity stays lowered before the worker tries its full share again. It doubles with each try.
const FIRST_RESTRICTION: Duration = Duration::from_secs(5 * 60);
const LONGEST_RESTRICTION: Duration = Duration::from_secs(60 * 60);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Owner {
    worker: String,
    fence: u64,
    is_failing: bool,
}

/// The owners of the items that fail, and of those that have run for the whole survey without a report.
#[derive(Debug, Default)]
pub(super) struct Survey(BTreeMap<String, Owner>);

impl Survey {
    pub(super) async fn take(client: &Client, run: &str) -> Result<Survey, Error> {
        let started = Instant::now();
        let before = owners(client, run).await;
        let items = before.as_ref().map_or(0, BTreeMap::len);
        sleep(survey_time(started.elapsed(), items)).await;
        let before = before?;
        let mut after = owners(client, run).await?;
        after.retain(|shard, owner| owner.is_failing || before.get(shard) == Some(owner));
        Ok(Survey(after))
    }

    /// The workers that have a failing item, or those that have a working one.
    fn workers(&self, is_failing: bool) -> BTreeSet<&str> {
        self.0.values().filter(|owner| owner.is_failing == is_failing).map(|owner| owner.worker.as_str()).collect()
    }
}

/// An outage also makes a listing slow, so the number of its pages limits the result.
fn survey_time(listing_time: Duration, items: usize) -> Duration {
    let pages = items.div_ceil(PAGE_SIZE as usize) as u32;
    (listing_time * SURVEY_FACTOR).min(SURVEY_TIME * pages).clamp(SURVEY_TIME, LONGEST_SURVEY_TIME)
}

async fn owners(client: &Client, run: &str) -> Result<BTreeMap<String, Owner>, Error> {
    let mut owners = BTreeMap::new();
    let mut after = None;
    loop {
        let page = client.list_summaries(run, None, after.as_deref(), PAGE_SIZE, Consistency::Linearizable).await?;
        for shard in page.value.items.into_iter().map(|summary| summary.shard) {
            if let Some(lease) = shard.lease.filter(|lease| page.lease_clock_ms < lease.deadline_ms) {
                let owner = Owner { worker: lease.worker, fence: shard.fence, is_failing: !shard.reason.is_empty() };
                owners.insert(shard.shard, owner);
            }
        }
        after = page.value.next;
        if after.is_none() {
            return Ok(owners);
        }
    }
}

/// A lowered capacity.
#[derive(Debug)]
struct Restriction {
    capacity: u32,
    until: Instant,
    /// The offered shards that caused it.
    shards: BTreeSet<String>,
    /// Those of them that have worked elsewhere since.
    working: BTreeSet<String>,
}

#[derive(Debug)]
pub(super) struct Failover<'a> {
    worker: &'a str,
    full_capacity: Option<u32>,
    restriction: Option<Restriction>,
    restriction_time: Duration,
    /// The shards that are not offered again.
    offered: BTreeSet<String>,
    /// The other members, and the number of items, in the last read of the pool.
    others: Vec<PoolMember>,
    items: u64,
}

impl<'a> Failover<'a> {
    pub(super) fn new(worker: &'a str, full_capacity: Option<u32>) -> Self {
        Failover {
            worker,
            full_capacity,
            restriction: None,
            restriction_time: FIRST_RESTRICTION,
            offered: BTreeSet::new(),
            others: Vec::new(),
            items: 0,
        }
    }

    pub(super) fn capacity(&self) -> Option<u32> {
        self.restriction.as_ref().map(|restriction| restriction.capacity).or(self.full_capacity)
    }

    /// Takes note of a read of the pool. Returns whether it lists this worker with its current capacity.
    pub(super) fn observe(&mut self, pool: &PoolInfo) -> bool {
        let others: Vec<_> = pool.members.iter().filter(|member| member.worker != self.worker).cloned().collect();
        let known: BTreeSet<&String> = self.others.iter().map(|member| &member.worker).collect();
        if others.iter().any(|member| !known.contains(&member.worker)) {
            self.offered.clear();
        }
        self.others = others;
        self.items = pool.items;
        if let Some(restriction) = &self.restriction {
            if restriction.until <= Instant::now() {
                self.restriction_time = LONGEST_RESTRICTION.min(self.restriction_time * 2);
                self.lift_restriction();
            } else if u64::from(restriction.capacity) < self.needed_here() {
                // An item that is retried here is better than one without an owner.
                self.lift_restriction();
            }
        }
        pool.members.iter().any(|member| member.worker == self.worker && member.capacity == self.capacity())
    }

    /// Allows another offer of an item that has recovered here.
    pub(super) fn forget(&mut self, shard: &str) {
        self.offered.remove(shard);
    }

    /// `failing` lists the shards of this worker's reported items.
    pub(super) fn needs_survey<'s>(&self, mut failing: impl Iterator<Item = &'s str>) -> bool {
        self.restriction.is_some() || (!self.others.is_empty() && failing.any(|shard| !self.offered.contains(shard)))
    }

    /// Returns the shards to offer now. `held` is the number of this worker's items.
    pub(super) fn decide<'s>(
        &mut self,
        survey: &Survey,
        failing: impl Iterator<Item = &'s str>,
        held: usize,
    ) -> BTreeSet<String> {
        self.review_restriction(survey);
        let room = self.room(survey).min((held as u64).saturating_sub(self.needed_here()));
        let candidates = failing.filter(|shard| !self.offered.contains(*shard));
        let offer: BTreeSet<String> = candidates.take(room as usize).map(String::from).collect();
        if !offer.is_empty() {
            let mut shards = self.restriction.take().map(|earlier| earlier.shards).unwrap_or_default();
            shards.extend(offer.iter().cloned());
            self.offered.extend(offer.iter().cloned());
            self.restriction = Some(Restriction {
                capacity: (held - offer.len()) as u32,
                until: Instant::now() + self.restriction_time,
                shards,
                working: BTreeSet::new(),
            });
        }
        offer
    }

    /// Lifts the restriction if its items are at fault. A failure elsewhere does not show that if neither machine has
    /// a working item, because both may be broken.
    fn review_restriction(&mut self, survey: &Survey) {
        let Some(restriction) = &mut self.restriction else { return };
        let healthy = survey.workers(false);
        let new_owner = |shard: &String| survey.0.get(shard).filter(|owner| owner.worker != self.worker);
        let works = |shard: &&String| new_owner(shard).is_some_and(|owner| !owner.is_failing);
        restriction.working.extend(restriction.shards.iter().filter(works).cloned());
        let shows_bad_item = |owner: &Owner| {
            owner.is_failing && (healthy.contains(owner.worker.as_str()) || healthy.contains(self.worker))
        };
        if restriction.shards.iter().all(|shard| new_owner(shard).is_some_and(shows_bad_item)) {
            // The offers are remembered even if an item ran for a while before it failed.
            self.restriction = None;
        }
    }

    fn lift_restriction(&mut self) {
        if let Some(restriction) = self.restriction.take() {
            self.offered.retain(|shard| !restriction.working.contains(shard));
        }
    }

    /// The number of items that the other members have no capacity for.
    fn needed_here(&self) -> u64 {
        self.others.iter().map(capacity_of).fold(self.items, u64::saturating_sub)
    }

    /// How many more items the other members can take, without those on which everything fails.
    fn room(&self, survey: &Survey) -> u64 {
        let broken = &survey.workers(true) - &survey.workers(false);
        let usable = self.others.iter().filter(|member| !broken.contains(member.worker.as_str()));
        usable.map(|member| capacity_of(member).saturating_sub(member.held)).fold(0, u64::saturating_add)
    }
}

fn capacity_of(member: &PoolMember) -> u64 {
    member.capacity.map_or(u64::MAX, u64::from)
}

#[cfg(test)]
mod tests;
