//! Creates and deletes runs, on request and when their time has come, and keeps their tenants' records.

use super::answer::Answer;
use super::command::{Command, Op};
use super::error::Rejection;
use super::ids::{RunId, TenantId};
use super::limits::{DELETIONS_PER_TENANT, IDLE_TENANTS};
use super::oplog::CommandHash;
use super::rules;
use super::run::Run;
use super::size;
use super::state::{Data, State, Tenant};
use super::sums::Footprint;

impl State {
    /// Deletes the runs, members and shards whose time has come.
    /// It runs before every command, so what exists depends only on the lease clock.
    pub(super) fn expire(&mut self, index: u64) {
        let now = self.data.clock;
        self.count_expired_leases();
        while let Some((tenant, name)) = self.expiries.due(now) {
            let is_due = self.change_run(&tenant, &name, |run| {
                run.expire(now);
                run.changed_at = index;
                run.deletion.is_some() || (name.is_locks() && run.shards.count() == 0)
            });
            if is_due.expect("the schedule lists only existing runs") {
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
        run.claims.count_expired(cx.now);
        let after = Footprint::of(&run);
        self.active_tenant(&command.tenant).runs.insert(command.run.clone(), run);
        self.account(&command.tenant, &command.run, &Footprint::default(), &after);
        Ok(answer)
    }

    /// Finds or creates a tenant. A new one starts above the fences of all evicted tenants.
    fn active_tenant(&mut self, name: &TenantId) -> &mut Tenant {
        let Data { tenants, idle, floor, .. } = &mut self.data;
        if tenants.get(name).is_some_and(|tenant| tenant.runs.is_empty()) {
            idle.retain(|other| other != name);
        }
        tenants.entry(name.clone()).or_insert_with(|| Tenant { floor: *floor, ..Tenant::default() })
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
        self.account(name, run_name, &Footprint::of(&run), &Footprint::default());
        (self.discard)(Box::new(run));
        if is_idle {
            self.mark_idle(name);
        }
    }
}
