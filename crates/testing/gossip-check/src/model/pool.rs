//! The model of pools and locks: runs whose shards are added and deleted while the run is Active.

use std::collections::HashSet;

use super::request::{Answer, Id, Item, Mutation, Refusal, Status, Write};
use super::run::{Entry, Kind, Member, Run, reasons};
use super::shard::{Moment, Shard};

/// The maximum number of items in a pool, and of a tenant's locks.
const ITEMS: usize = 100_000;
const MEMBERS: usize = 1_024;
/// How long a lock's shard is kept after its lease has ended, in milliseconds.
const LOCK_KEPT_MS: u64 = 60_000;

impl Kind {
    /// Whether a run of this kind accepts the mutation.
    pub(super) fn accepts(self, mutation: &Mutation) -> bool {
        match mutation {
            Mutation::AddItems { .. }
            | Mutation::RemoveItems { .. }
            | Mutation::JoinPool { .. }
            | Mutation::LeavePool { .. }
            | Mutation::Write(_, Write::ReportItem { .. }) => self == Kind::Pool,
            Mutation::Register { .. }
            | Mutation::StartRun
            | Mutation::CompleteRun
            | Mutation::Write(
                _,
                Write::Complete(_) | Write::Park { .. } | Write::SplitReplace { .. } | Write::SplitResidual { .. },
            ) => self == Kind::Plain,
            _ => true,
        }
    }
}

impl Mutation {
    /// The items that get a shard unless they have one.
    pub(super) fn added_items(&self) -> &[Item] {
        match self {
            Mutation::CreatePool { items, .. } | Mutation::AddItems { items } => items,
            Mutation::Lock { name, .. } => std::slice::from_ref(name),
            _ => &[],
        }
    }
}

fn has_duplicates(items: &[Item]) -> bool {
    let mut seen = HashSet::new();
    !items.iter().all(|item| seen.insert(&item.shard))
}

impl Run {
    /// Whether the item is in the pool, and is not being removed.
    fn has_item(&self, item: &Item) -> bool {
        self.shards.contains_key(&item.shard) && !self.removing.contains(&item.shard)
    }

    /// The items for which the mutation creates shards.
    pub(super) fn new_items<'a>(&self, mutation: &'a Mutation) -> impl Iterator<Item = &'a Item> {
        mutation.added_items().iter().filter(|item| !self.shards.contains_key(&item.shard))
    }

    /// The reasons to reject a change of items, members or locks, in a run that has not ended.
    pub(super) fn refuses_in_pool(&self, entry: &Entry<'_>, mutation: &Mutation) -> Vec<Refusal> {
        let new = self.new_items(mutation).count();
        let many = (self.shards.len() + new > ITEMS || new as u64 > entry.room, "limit-exceeded");
        match mutation {
            Mutation::CreatePool { items, .. } | Mutation::AddItems { items } => {
                reasons([many, (has_duplicates(items) || items.iter().any(|item| self.has_item(item)), "shard-exists")])
            }
            Mutation::RemoveItems { items } => {
                reasons([(has_duplicates(items) || !items.iter().all(|item| self.has_item(item)), "shard-not-found")])
            }
            Mutation::JoinPool { worker, .. } => {
                let is_new = self.members.iter().all(|member| member.worker != *worker);
                reasons([(is_new && self.members.len() >= MEMBERS, "limit-exceeded")])
            }
            Mutation::Lock { name, .. } => match self.shards.get(&name.shard) {
                Some(shard) => shard.refuses_grant(entry.at).into_iter().collect(),
                None => reasons([many]),
            },
            _ => Vec::new(),
        }
    }

    /// Applies a change of items, members or locks.
    pub(super) fn change_pool(&mut self, entry: &Entry<'_>, mutation: &Mutation) -> Answer {
        self.add_items(entry, mutation.added_items());
        match mutation {
            Mutation::RemoveItems { items } => self.removing.extend(items.iter().map(|item| item.shard.clone())),
            Mutation::JoinPool { worker, lease_ms, capacity } => {
                let deadline = entry.at.now.saturating_add(*lease_ms);
                let joined = Member { worker: worker.clone(), deadline, capacity: *capacity };
                match self.members.iter_mut().find(|member| member.worker == *worker) {
                    Some(member) => *member = joined,
                    None => self.members.push(joined),
                }
            }
            Mutation::LeavePool { worker } => self.members.retain(|member| member.worker != *worker),
            Mutation::Lock { name, worker, lease_ms } => return self.grant(entry, &name.shard, worker, *lease_ms),
            _ => {}
        }
        Answer::Done
    }

    fn add_items(&mut self, entry: &Entry<'_>, items: &[Item]) {
        let fence = self.highest_fence().max(entry.floor);
        for item in items {
            self.removing.remove(&item.shard);
            if !self.shards.contains_key(&item.shard) {
                let root = item.root();
                self.insert_shard(root.shard, Shard::new(root.range, fence, root.metadata));
                self.roots += 1;
                self.deleted_shards = self.deleted_shards.saturating_sub(1);
            }
        }
    }

    /// The highest fence that the run has had.
    pub(super) fn highest_fence(&self) -> u64 {
        self.shards.values().map(|shard| shard.fence).fold(self.deleted_fence, u64::max)
    }

    /// Deletes the members, removed items and locks that are due.
    pub(super) fn expire(&mut self, at: Moment) {
        let due: Vec<Id> = match self.kind {
            Kind::Plain => return,
            Kind::Pool => {
                let is_free = |name: &&Id| self.shards.get(*name).is_some_and(|shard| shard.live(at).is_none());
                self.removing.iter().filter(is_free).cloned().collect()
            }
            Kind::Locks => {
                let is_unused = |(name, shard): &(&Id, &Shard)| {
                    let deadline = shard.lease.as_ref().map(|lease| &lease.deadline);
                    deadline.or(self.released.get(*name)).is_some_and(|end| end.saturating_add(LOCK_KEPT_MS) <= at.now)
                };
                self.shards.iter().filter(is_unused).map(|(name, _)| name.clone()).collect()
            }
        };
        due.iter().for_each(|name| self.delete_shard(name));
        self.members.retain(|member| at.now < member.deadline);
    }

    fn delete_shard(&mut self, name: &str) {
        let Some(shard) = self.remove_shard(name) else { return };
        self.deleted_fence = self.deleted_fence.max(shard.fence);
        self.deleted_shards += 1;
        self.roots -= 1;
        self.op_log.forget(name);
        self.removing.remove(name);
        self.released.remove(name);
        self.reasons.remove(name);
        self.turns.remove(name);
    }

    /// The number of items without a live lease.
    pub fn unowned(&self, at: Moment) -> u64 {
        self.shards.values().filter(|shard| shard.status == Status::Active && shard.live(at).is_none()).count() as u64
    }
}
