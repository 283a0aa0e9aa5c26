//! Creates and deletes runs, on request and when their time has come, and keeps their tenants' records.

use super::answer::Answer;
use super::command::{Command, Op};
use super::error::Rejection;
use super::ids::{RunId, Stamp, TenantId};
use super::limits::{DELETIONS_PER_TENANT, IDLE_TENANTS};
use super::oplog::CommandHash;
use super::rules;
use super::run::Run;
use super::size::{self, Usage};
use super::state::{Data, State, Tenant};

/// A run's contribution to the usage totals and to the indexes of expiries and spare responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Footprint {
    shards: u64,
    usage: Usage,
    oldest_spare: Option<u64>,
    expiry: Option<Stamp>,
}

impl Footprint {
    pub(super) fn of(run: &Run) -> Footprint {
        let expiry = run.deletion.or_else(|| run.pool.as_ref()?.next_expiry());
        let oldest_spare = run.shards.oldest_spare().map(|(index, _)| index);
        Footprint { shards: run.shards.count(), usage: run.usage(), oldest_spare, expiry }
    }
}

impl State {
    /// The time at which a lease next ends or something is next deleted. An entry must be applied then, because only
    /// entries advance the clock. Takes O(number of runs).
    pub fn next_expiry(&self) -> Option<Stamp> {
        let runs = self.data.tenants.values().flat_map(|tenant| tenant.runs.values());
        let leases = runs.filter_map(|run| run.claims.next_expiry(self.data.clock));
        leases.chain(self.expiries.first().map(|(at, ..)| *at)).min()
    }

    /// Updates the sums and indexes after a run was created, changed or deleted.
    pub(super) fn account(&mut self, name: &TenantId, run: &RunId, before: Footprint, after: Footprint) {
        if before == after {
            return;
        }
        self.data.usage.replace(before.usage, after.usage);
        let excess = self.data.excess_of(name);
        if let Some(tenant) = self.data.tenants.get_mut(name) {
            let spare = tenant.usage.spare;
            tenant.usage.replace(before.usage, after.usage);
            tenant.shards = tenant.shards - before.shards + after.shards;
            self.spare.update_tenant(name, spare, tenant.usage.spare);
        }
        self.data.excess = self.data.excess.replacing(excess, self.data.excess_of(name));
        self.spare.update_run(name, run, before.oldest_spare, after.oldest_spare);
        if before.expiry != after.expiry {
            let entry = |at| (at, name.clone(), run.clone());
            if let Some(at) = before.expiry {
                self.expiries.remove(&entry(at));
            }
            self.expiries.extend(after.expiry.map(entry));
        }
    }

    /// Rebuilds the sums and indexes that a snapshot does not contain.
    pub(super) fn reindex(&mut self) {
        for (name, tenant) in &mut self.data.tenants {
            for (run_name, run) in &mut tenant.runs {
                run.reindex();
                let Footprint { usage, oldest_spare, expiry, .. } = Footprint::of(run);
                tenant.usage.replace(Usage::default(), usage);
                self.spare.update_run(name, run_name, None, oldest_spare);
                self.expiries.extend(expiry.map(|at| (at, name.clone(), run_name.clone())));
            }
            self.data.usage.replace(Usage::default(), tenant.usage);
            self.spare.update_tenant(name, 0, tenant.usage.spare);
        }
        self.data.recount_excess();
    }

    /// Deletes the runs, members and shards whose time has come.
    /// It runs before every command, so what exists depends only on the lease clock.
    pub(super) fn expire(&mut self, index: u64) {
        let now = self.data.clock;
        while let Some((_, tenant, name)) = self.expiries.first().filter(|(at, ..)| *at <= now).cloned() {
            let run = self.data.tenants.get_mut(&tenant).and_then(|tenant| tenant.runs.get_mut(&name));
            let run = run.expect("the index of expiries lists only existing runs");
            let before = Footprint::of(run);
            run.expire(now);
            run.changed_at = index;
            let is_due = run.deletion.is_some() || (name.is_locks() && run.shards.count() == 0);
            let after = Footprint::of(run);
            self.account(&tenant, &name, before, after);
            if is_due {
                self.remove_run(&tenant, &name);
            }
            self.changes.record(&tenant, &name);
        }
    }

    /// Applies a command that creates its run if there is none.
    pub(super) fn create(&mut self, index: u64, payload: CommandHash, command: &Command) -> Result<Answer, Rejection> {
        if self.run(&command.tenant, &command.run).is_ok() {
            return self.mutate_run(index, payload, command);
        }
        rules::keep_floor(&mut self.data.floor, self.planted);
        let cx = self.context(index, payload, &command.tenant);
        cx.room.runs.admit(1)?;
        let mut run = Run::new(index, &command.op);
        let bytes = size::RUN + run.metadata.len() as u64;
        let answer = match &command.op {
            Op::Lock { .. } => run.apply(&cx, command)?.0,
            Op::CreatePool { items, .. } => {
                run.add_items(&cx, items, bytes)?;
                run.record_creation(&cx, command)?
            }
            _ => {
                cx.room.admit_bytes(bytes)?;
                run.record_creation(&cx, command)?
            }
        };
        let after = Footprint::of(&run);
        self.active_tenant(&command.tenant).runs.insert(command.run.clone(), run);
        self.account(&command.tenant, &command.run, Footprint::default(), after);
        Ok(answer)
    }

    /// Finds or creates a tenant. A new one starts above the fences of all evicted tenants.
    fn active_tenant(&mut self, name: &TenantId) -> &mut Tenant {
        let Data { tenants, idle, floor, .. } = &mut self.data;
        let tenant = tenants.entry(name.clone()).or_insert_with(|| Tenant { floor: *floor, ..Tenant::default() });
        if tenant.runs.is_empty() {
            idle.retain(|other| other != name);
        }
        tenant
    }

    /// Marks a tenant as idle. The tenant that has been idle longest is evicted, and only its fence floor is kept.
    fn mark_idle(&mut self, name: &TenantId) {
        let Data { tenants, idle, floor, .. } = &mut self.data;
        idle.push_back(name.clone());
        if idle.len() > IDLE_TENANTS
            && let Some(tenant) = idle.pop_front().and_then(|oldest| tenants.remove(&oldest))
        {
            *floor = tenant.floor.max(*floor);
        }
    }

    pub(super) fn delete(&mut self, index: u64, payload: CommandHash, command: &Command) -> Result<Answer, Rejection> {
        let tenant = self.data.tenants.get_mut(&command.tenant).ok_or(Rejection::RunNotFound)?;
        // Check for a retried deletion first, because a run with the same name may have been created since.
        if let Some(at) = tenant.deletions.iter().position(|(op_id, _)| *op_id == command.op_id) {
            if tenant.deletions[at].1 != payload {
                return Err(Rejection::OpIdConflict);
            }
            self.effect = tenant.deleted_at.get(at).copied();
            return Ok(Answer::RunDeleted);
        }
        let run = tenant.runs.get(&command.run).ok_or(Rejection::RunNotFound)?;
        if run.log.contains(command.op_id) {
            return Err(Rejection::OpIdConflict);
        }
        if !rules::may_be_deleted(run.status, self.planted) {
            return Err(Rejection::RunNotEnded { status: run.status });
        }
        tenant.deletions.push_back((command.op_id, payload));
        tenant.deleted_at.push_back(rules::deleted_at(self.level, index));
        if tenant.deletions.len() > DELETIONS_PER_TENANT {
            tenant.deletions.pop_front();
            tenant.deleted_at.pop_front();
        }
        self.remove_run(&command.tenant, &command.run);
        Ok(Answer::RunDeleted)
    }

    fn remove_run(&mut self, name: &TenantId, run_name: &RunId) {
        let Some(tenant) = self.data.tenants.get_mut(name) else { return };
        let Some(run) = tenant.runs.remove(run_name) else { return };
        if rules::raises_floor(run_name, self.planted) {
            tenant.floor = tenant.floor.max(run.shards.highest_fence());
        }
        let is_idle = tenant.runs.is_empty();
        self.account(name, run_name, Footprint::of(&run), Footprint::default());
        (self.discard)(Box::new(run));
        if is_idle {
            self.mark_idle(name);
        }
    }
}
