//! Changes of the model that can be undone, so that a replay can try what unanswered calls may have done.
//!
//! Undoing a change of one shard takes constant time. This covers what histories record: the plain runs of one tenant,
//! whose name is empty.

use super::oplog::{OpLogEntry, RecentChanges};
use super::{Id, Logged, Mutation, Run, Service, Shard, Tenant};

/// The state before one change of a run.
#[derive(Clone, Debug)]
pub(super) struct Undo {
    run: Id,
    tenant_shards: u64,
    before: Before,
}

#[derive(Clone, Debug)]
enum Before {
    SetShard { name: Id, shard: Option<Shard> },
    ShardEntry { name: Id, shard: Shard, children: u64, op_id: Id, evicted: Vec<OpLogEntry> },
    RunEntry { run: Option<Box<Run>>, floor: u64, deletions: Option<RecentChanges> },
}

impl Service {
    /// Returns a position to which [`Service::roll_back`] can return.
    pub(crate) fn mark(&mut self) -> usize {
        self.journal.get_or_insert_default().len()
    }

    /// Makes all changes final, which invalidates the marks.
    pub(crate) fn commit(&mut self) {
        self.journal.iter_mut().for_each(Vec::clear);
    }

    pub(crate) fn roll_back(&mut self, mark: usize) {
        let Some(journal) = &mut self.journal else { return };
        let Some(tenant) = self.tenants.get_mut("") else { return };
        journal.drain(mark..).rev().for_each(|undo| tenant.undo(undo));
    }

    pub(crate) fn shard(&self, run: &str, name: &str) -> Option<&Shard> {
        self.run("", run)?.shards.get(name)
    }

    /// Replaces or adds a shard of an existing run.
    pub(crate) fn set_shard(&mut self, run: &Id, name: &Id, shard: Shard) {
        let Some(tenant) = self.tenants.get_mut("") else { return };
        let Some(state) = tenant.runs.get_mut(run) else { return };
        let tenant_shards = tenant.shards;
        let replaced = state.insert_shard(name.clone(), shard);
        tenant.shards += u64::from(replaced.is_none());
        if let Some(journal) = &mut self.journal {
            let before = Before::SetShard { name: name.clone(), shard: replaced };
            journal.push(Undo { run: run.clone(), tenant_shards, before });
        }
    }

    /// Saves the state that an entry is about to change.
    pub(super) fn record_entry(&mut self, logged: &Logged<'_>) {
        let Some(journal) = &mut self.journal else { return };
        let request = logged.request;
        let tenant = self.tenants.entry(request.tenant.clone()).or_default();
        let run = tenant.runs.get(&request.run);
        let target = match &request.mutation {
            Mutation::Claim { .. } => logged.claimed,
            other => other.shard().map(|shard| &shard[..]),
        };
        let shard = run.zip(target).and_then(|(run, name)| run.shards.get_key_value(name));
        let before = match run.zip(shard) {
            Some((run, (name, shard))) => Before::ShardEntry {
                name: name.clone(),
                shard: shard.clone(),
                children: run.children,
                op_id: request.op_id.clone(),
                evicted: Vec::new(),
            },
            None => Before::RunEntry {
                run: run.cloned().map(Box::new),
                floor: tenant.floor,
                deletions: (request.mutation == Mutation::DeleteRun).then(|| tenant.deletions.clone()),
            },
        };
        journal.push(Undo { run: request.run.clone(), tenant_shards: tenant.shards, before });
    }

    /// Adds the responses that the last entry evicted to its record.
    pub(super) fn record_evictions(&mut self) {
        let Some(undo) = self.journal.as_mut().and_then(|journal| journal.last_mut()) else { return };
        if let Before::ShardEntry { evicted, .. } = &mut undo.before
            && let Some(run) = self.tenants.get_mut("").and_then(|tenant| tenant.runs.get_mut(&undo.run))
        {
            *evicted = std::mem::take(&mut run.op_log.evicted);
        }
    }
}

impl Tenant {
    fn undo(&mut self, undo: Undo) {
        self.shards = undo.tenant_shards;
        match undo.before {
            Before::SetShard { name, shard } => {
                let Some(run) = self.runs.get_mut(&undo.run) else { return };
                match shard {
                    Some(shard) => run.insert_shard(name, shard),
                    None => run.remove_shard(&name),
                };
            }
            Before::ShardEntry { name, shard, children, op_id, evicted } => {
                let Some(run) = self.runs.get_mut(&undo.run) else { return };
                run.op_log.undo(&op_id, &name, evicted);
                let root = name.split('~').next().unwrap_or_default();
                for child in children..run.children {
                    run.remove_shard(&format!("{root}~{child}"));
                }
                run.children = children;
                run.insert_shard(name, shard);
            }
            Before::RunEntry { run, floor, deletions } => {
                self.floor = floor;
                if let Some(deletions) = deletions {
                    self.deletions = deletions;
                }
                match run {
                    Some(run) => self.runs.insert(undo.run, *run),
                    None => self.runs.remove(&undo.run),
                };
            }
        }
    }
}

impl Run {
    /// The shard and the log entry of a response that the op log has, and can evict.
    pub(crate) fn evictable(&self, op_id: &str) -> Option<(Id, u64)> {
        self.op_log.evictable(op_id)
    }

    /// Evicts that response. This cannot be undone.
    pub(crate) fn evict(&mut self, op_id: &str, shard: &str) {
        self.op_log.evict(op_id, shard);
    }
}
