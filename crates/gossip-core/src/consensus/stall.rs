//! A leader whose disk hangs still sends heartbeats, but cannot apply entries or respond to requests.
//! It therefore transfers leadership to another node.

use std::time::Duration;

use super::group::Group;
use super::machine::StateMachine;
use super::rules;
use crate::time::Time;

/// How long the followers' disks may be ahead of the leader's, in election timeouts.
const MIN_WAIT: u32 = 5;

/// The limit for that time. A long election timeout suits a slow network, and is no reason to wait for a disk.
const LONGEST_MIN_WAIT: Duration = Duration::from_secs(1);

/// The leader's disk counts as hung once a write takes this many times as long as on the followers. If all disks are
/// slow, a transfer would not help.
const SLOWDOWN: u32 = 4;

/// The followers' disks may have hung too, so the wait is capped at this multiple of the minimum.
const MAX_WAIT_FACTOR: u32 = 6;

/// The leader's pending write, if any.
#[derive(Debug, Default)]
pub(super) struct Stall(Option<Write>);

#[derive(Clone, Copy, Debug)]
struct Write {
    /// The last durable index.
    persisted: u64,
    /// When the write was first seen pending.
    since: Time,
    /// When a majority of the nodes was first seen to have persisted more entries than the leader.
    ahead: Option<Time>,
}

impl<M: StateMachine> Group<M> {
    /// Transfers leadership if the disk has been stalled for too long. A disk that is only slow makes progress between
    /// two checks.
    pub(super) fn check_disk(&mut self) {
        let now = self.now;
        let log = &self.raft.raft.raft_log;
        let last = log.last_index();
        let committed = log.committed;
        let persisted = log.persisted;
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
        let min_wait = LONGEST_MIN_WAIT.min(self.config.tick * (self.config.election_ticks as u32 * MIN_WAIT));
        let hangs = |ahead: Time| {
            let slow = (ahead - write.since) * (SLOWDOWN - 1);
            now >= ahead + slow.clamp(min_wait, min_wait * MAX_WAIT_FACTOR)
        };
        if write.ahead.is_some_and(hangs) {
            self.hand_over();
        }
    }

    /// Starts a transfer to the most up-to-date voter, unless one is in progress.
    pub(super) fn hand_over(&mut self) {
        if self.raft.raft.lead_transferee.is_none()
            && rules::transfers_when_slow(self.planted)
            && let Ok(to) = self.transferee(None)
        {
            self.raft.transfer_leader(to);
            self.reset_election_timeout();
        }
    }
}
