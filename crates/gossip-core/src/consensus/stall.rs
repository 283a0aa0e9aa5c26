//! A leader whose disk hangs still sends heartbeats, but cannot apply entries or respond to requests.
//! It therefore transfers leadership to another node.

use super::group::Group;
use super::machine::StateMachine;
use crate::time::Time;

/// How long the followers' disks may be ahead of the leader's, in election timeouts.
const PATIENCE: u32 = 5;

/// This disk hangs if it takes so many times as long as the others have taken. Where all are slow an election would take long too.
const SLOWER: u32 = 4;

/// But the others may have hung as well: no disk that works is behind them for so many times the patience.
const LONGEST: u32 = 6;

/// What this leader's disk has not written yet, if anything.
#[derive(Debug, Default)]
pub(super) struct Stall(Option<Write>);

#[derive(Clone, Copy, Debug)]
struct Write {
    /// The log on this disk ends here,
    persisted: u64,
    /// since then,
    since: Time,
    /// and a majority of the others has had more since then.
    ahead: Option<Time>,
}

impl<M: StateMachine> Group<M> {
    /// Transfers leadership if the disk has hung for long. A disk that is only slow makes progress between two checks.
    pub(super) fn tend_disk(&mut self) {
        let now = self.now;
        let log = &self.raft.raft.raft_log;
        let (last, committed, persisted) = (log.last_index(), log.committed, log.persisted);
        if !self.leads() || last <= persisted {
            self.stall = Stall::default();
            return;
        }
        let known = self.stall.0.filter(|write| write.persisted == persisted);
        let mut write = known.unwrap_or(Write { persisted, since: now, ahead: None });
        if committed > persisted && write.ahead.is_none() {
            write.ahead = Some(now);
        }
        self.stall = Stall(Some(write));
        let patience = self.config.tick * (self.config.election_ticks as u32 * PATIENCE);
        let hangs = |ahead: Time| {
            let slow = (ahead - write.since) * (SLOWER - 1);
            now >= ahead + slow.clamp(patience, patience * LONGEST)
        };
        if write.ahead.is_some_and(hangs)
            && self.raft.raft.lead_transferee.is_none()
            && let Ok(to) = self.transferee(None)
        {
            self.raft.transfer_leader(to);
            self.jitter();
        }
    }
}
