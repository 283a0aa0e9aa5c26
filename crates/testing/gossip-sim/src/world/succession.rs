//! Restores a new cluster from a backup taken under load. No lease of the original cluster may be valid in the new one,
//! whether it was granted before or after the backup.

use std::cell::RefCell;
use std::rc::Rc;

use gossip_core::consensus::{Group, Member, Members, Recovered, StateMachine};
use gossip_core::coordination::{
    Answer, Command, LeaseRef, Op, OpId, Range, Rejection, RunId, ShardSpec, Stamp, State, TenantId,
};
use gossip_core::mutants::Planted;

use super::node::{ALLOWED, empty_state};
use super::workers::lock_name;
use super::{World, address};
use crate::invariants::{Checked, CheckedStateMachine, Ledger, Rule, Violation, ensure};
use crate::reach::Event as Rare;

/// How far a restore advances the log index. It exceeds the length of any simulated log.
const INDEX_GAP: u64 = 1 << 32;

/// The state machine of the restored cluster. Each command becomes its next log entry.
struct Successor {
    state: State,
    index: u64,
}

impl World {
    /// Takes a backup from the node with this index.
    pub(super) fn take_backup(&mut self, place: usize) {
        if let Some(process) = self.machines[place].process.as_ref().filter(|_| !self.blind) {
            self.backup = process.group.image().ok().filter(|image| image.index > 0);
        }
    }

    /// Restores the backup and checks the result. Called at the end of the run.
    pub(super) fn lose_and_restore(&mut self) -> Checked {
        let Some(backup) = self.backup.take() else { return Ok(()) };
        let restore_failed =
            |problem: String| Violation::new(Rule::Stopped, format!("a backup cannot be restored: {problem}"));

        let scratch_ledger = Rc::new(RefCell::new(Ledger::new(ALLOWED, true)));
        let founder = Member { id: 1, name: "n1".into(), address: address("n1"), voter: true };
        let members = Members { nodes: vec![founder], next_id: 2 };
        let empty = || empty_state(self.planted, &scratch_ledger);
        let record =
            Group::successor_record(&members, &backup, empty(), backup.index + INDEX_GAP).map_err(restore_failed)?;
        let disk = Recovered { snapshot: Some(record), ..Recovered::default() };
        let group: Group<CheckedStateMachine> =
            Group::read_through(disk, empty()).map_err(|e| restore_failed(e.to_string()))?;
        let mut successor = Successor { state: group.machine().state().clone(), index: group.status().applied };

        let running = self.machines.iter().filter_map(|machine| machine.process.as_ref());
        let last_index = running.map(|process| process.group.status().last_index).max().unwrap_or(0);
        ensure(successor.index > last_index, Rule::AppliedPrefix, || {
            format!(
                "a restored log continues from index {}, but the original has reached {last_index}",
                successor.index
            )
        })?;

        if self.planted == Planted::NONE {
            successor.state.check_invariants().map_err(|e| restore_failed(e.to_string()))?;
        }
        for (tenant, run, lease) in self.ledger.borrow().highest_grants() {
            successor.check_supersedes(&tenant, &run, &lease)?;
        }

        self.count_event(Rare::Restored);
        Ok(())
    }
}

impl Successor {
    fn apply(&mut self, tenant: &TenantId, run: &RunId, op: Op) -> Result<Answer, Rejection> {
        self.index += 1;
        // No client of the original cluster used such an op id.
        let op_id = OpId(u128::MAX - u128::from(self.index));
        let command = Command { tenant: tenant.clone(), run: run.clone(), op_id, op };
        self.state.apply(self.index, Stamp(self.state.clock().0 + 1), &command)
    }

    /// Grants the shard to the same worker again. The new fence must be higher, and the old lease must be rejected.
    fn check_supersedes(&mut self, tenant: &TenantId, run: &RunId, old: &LeaseRef) -> Checked {
        let acquire = || match lock_name(&old.shard).filter(|_| run.is_locks()) {
            Some(name) => Op::Lock { name, worker: old.worker.clone(), lease_ms: 1_000, waited_ms: 0 },
            None => Op::Acquire { shard: old.shard.clone(), worker: old.worker.clone(), lease_ms: 1_000 },
        };
        let mut answer = self.apply(tenant, run, acquire());
        if answer == Err(Rejection::RunNotFound) && !old.shard.as_str().contains('~') {
            // The shard is newer than the backup, so create it again.
            let spec =
                ShardSpec { shard: old.shard.clone(), range: Range::new(&b""[..], &b""[..]), metadata: Vec::new() };
            // The quota may be used up.
            let _ = self.apply(tenant, run, Op::CreateRun { metadata: Vec::new() });
            let _ = self.apply(tenant, run, Op::RegisterShards { shards: vec![spec], start: true });
            answer = self.apply(tenant, run, acquire());
        }
        let Ok(Answer::Granted(grant)) = answer else { return Ok(()) };
        ensure(grant.fence > old.fence, Rule::S2, || {
            format!("after a restore, the fence of {grant:?} is not above that of {old:?}")
        })?;
        let late = self.apply(tenant, run, Op::Renew { lease: old.clone(), lease_ms: 1_000 });
        ensure(late.is_err(), Rule::S2, || {
            format!("after a restore, the original cluster's lease {old:?} is still valid")
        })
    }
}
