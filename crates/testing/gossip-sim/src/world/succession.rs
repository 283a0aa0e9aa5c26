//! Restores a new cluster from a backup taken under load. No lease of the lost cluster may be valid there, whether it
//! was granted before or after the backup.

use std::cell::RefCell;
use std::rc::Rc;

use gossip_core::consensus::{Group, Member, Members, Recovered, StateMachine};
use gossip_core::coordination::{
    Answer, Command, LeaseRef, Op, OpId, Range, Rejection, RunId, ShardSpec, Stamp, State, TenantId,
};
use gossip_core::mutants::Planted;

use super::node::{ALLOWED, empty_state};
use super::{World, address};
use crate::invariants::{Checked, Ledger, Rule, Violation, Watched, ensure};
use crate::reach::Event as Rare;

/// More entries than any run has.
const RISE: u64 = 1 << 32;

/// The state of the new cluster, for which each command is the next entry of its log.
struct Successor {
    state: State,
    index: u64,
}

impl World {
    /// An operator takes a backup from the node in this place.
    pub(super) fn take_backup(&mut self, place: usize) {
        if let Some(process) = self.machines[place].process.as_ref().filter(|_| !self.blind) {
            self.backup = process.group.image().ok().filter(|image| image.index > 0);
        }
    }

    /// Checks the restore, at the end of the run.
    pub(super) fn lose_and_restore(&mut self) -> Checked {
        let Some(backup) = self.backup.take() else { return Ok(()) };
        let broken = |problem: String| Violation::new(Rule::Stopped, format!("a backup cannot be restored: {problem}"));
        let unseen = Rc::new(RefCell::new(Ledger::new(ALLOWED, true)));
        let founder = Member { id: 1, name: "n1".into(), address: address("n1"), voter: true };
        let members = Members { nodes: vec![founder], next_id: 2 };
        let empty = || empty_state(self.planted, &unseen);
        let record = Group::successor_record(&members, &backup, empty(), backup.index + RISE).map_err(broken)?;
        let disk = Recovered { snapshot: Some(record), ..Recovered::default() };
        let group: Group<Watched> = Group::read_through(disk, empty()).map_err(|e| broken(e.to_string()))?;
        let mut successor = Successor { state: group.machine().state().clone(), index: group.status().applied };
        if self.planted == Planted::NONE {
            successor.state.check_invariants().map_err(|e| broken(e.to_string()))?;
        }
        for (tenant, run, lease) in self.ledger.borrow().highest_grants() {
            successor.outdoes(&tenant, &run, &lease)?;
        }
        self.met(Rare::Restored);
        Ok(())
    }
}

impl Successor {
    fn apply(&mut self, tenant: &TenantId, run: &RunId, op: Op) -> Result<Answer, Rejection> {
        self.index += 1;
        // No caller of the lost cluster drew such an op id.
        let op_id = OpId(u128::MAX - u128::from(self.index));
        let command = Command { tenant: tenant.clone(), run: run.clone(), op_id, op };
        self.state.apply(self.index, Stamp(self.state.clock().0 + 1), &command)
    }

    /// Grants the shard once more to the same worker: neither fence nor lease may be what the lost cluster gave it.
    fn outdoes(&mut self, tenant: &TenantId, run: &RunId, old: &LeaseRef) -> Checked {
        let acquire = || Op::Acquire { shard: old.shard.clone(), worker: old.worker.clone(), lease_ms: 1_000 };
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
            format!("after a restore {grant:?} has no higher fence than {old:?}")
        })?;
        let late = self.apply(tenant, run, Op::Renew { lease: old.clone(), lease_ms: 1_000 });
        ensure(late.is_err(), Rule::S2, || format!("after a restore {old:?} of the lost cluster still counts"))
    }
}
