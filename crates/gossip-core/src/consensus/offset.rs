//! The entry with which a new leader raises the fence offset. See [`crate::coordination::OffsetRises`].

use super::codec::encode_offset_raise;
use super::group::Group;
use super::machine::StateMachine;
use crate::level::Level;

/// The clock for that entry, and whether this leader has proposed it.
#[derive(Default)]
pub(super) struct OffsetClock {
    micros: Option<u64>,
    /// The last term in which this node proposed the entry.
    term: u64,
}

impl<M: StateMachine> Group<M> {
    /// Sets the wall clock in microseconds, less the offset with which the cluster was founded. A driver that has no
    /// fence offset never calls this, and its leaders raise nothing.
    pub fn set_offset_clock(&mut self, micros: u64) {
        self.offset_clock.micros = Some(micros);
    }

    /// Proposes the entry once in each term. It must precede the term's first command, which may be a grant.
    pub(super) fn raise_offset(&mut self) {
        let is_due = self.clock.is_some() && self.offset_clock.term != self.raft.term();
        let Some(micros) = self.offset_clock.micros.filter(|_| is_due && self.level() >= Level::RISING_OFFSET) else {
            return;
        };
        // If raft drops this proposal, it drops the larger one of a command too.
        if self.raft.propose(Vec::new(), encode_offset_raise(micros)).is_ok() {
            self.offset_clock.term = self.raft.term();
        }
        self.reset_election_timeout();
    }
}
