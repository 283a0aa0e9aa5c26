//! Times this node's syncs.

use std::collections::VecDeque;
use std::time::Duration;

use crate::consensus::ids::Ticket;
use crate::time::Time;

/// For how long a slow sync counts after it has ended. Disks that stall together do not recover together.
const MEMORY: Duration = Duration::from_millis(1_750);

#[derive(Debug, Default)]
pub(super) struct Syncs {
    pending: VecDeque<(Ticket, Time)>,
    longest: Duration,
    longest_ended: Time,
    last_ended: Time,
}

impl Syncs {
    pub(super) fn start(&mut self, ticket: Ticket, now: Time) {
        self.pending.push_back((ticket, now));
    }

    pub(super) fn finish(&mut self, durable: Ticket, now: Time) {
        let finished = self.pending.partition_point(|(ticket, _)| *ticket <= durable);
        for (_, started) in self.pending.drain(..finished) {
            self.last_ended = now;
            if now - started >= self.longest || now - self.longest_ended > MEMORY {
                self.longest = now - started;
                self.longest_ended = now;
            }
        }
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.pending.is_empty()
    }

    /// For how long a sync has been pending, while none has ended.
    pub(super) fn stall(&self, now: Time) -> Duration {
        self.pending.front().map_or(Duration::ZERO, |(_, started)| now - self.last_ended.max(*started))
    }

    /// The longest recent sync, including an unfinished one. An idle disk counts as fast.
    pub(super) fn longest(&self, now: Time) -> Duration {
        let unfinished = self.pending.front().map_or(Duration::ZERO, |(_, started)| now - *started);
        let is_recent = now - self.longest_ended <= MEMORY;
        if is_recent { unfinished.max(self.longest) } else { unfinished }
    }
}
