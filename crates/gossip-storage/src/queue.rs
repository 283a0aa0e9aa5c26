//! Decides which writes go to disk now, and when each one counts as done.

use std::collections::VecDeque;

use gossip_core::consensus::{Persist, Ticket};

/// The writes between the core and [`crate::Disk::write`].
#[derive(Debug, Default)]
pub struct WriteQueue {
    /// Writes that nothing depends on, such as a new commit index. They are written with the next one that must be
    /// durable.
    deferred: Vec<Persist>,
    /// For each batch in flight: its last write, and the last deferred write queued after it.
    in_flight: VecDeque<(Ticket, Ticket)>,
}

impl WriteQueue {
    /// Accepts writes, in order. Passes a batch to `write` if any write must be durable.
    /// Returns the last ticket if it need not wait for the disk.
    pub fn push(&mut self, writes: Vec<Persist>, write: impl FnOnce(Vec<Persist>)) -> Option<Ticket> {
        let newest = Ticket(writes.last()?.ticket);
        // A snapshot replaces entries that were durable, so it must be durable too.
        let must_sync = writes.iter().any(|write| write.must_sync || write.snapshot.is_some());
        self.deferred.extend(writes);
        if must_sync {
            self.in_flight.push_back((newest, newest));
            write(self.take_deferred());
        }
        let Some((_, behind)) = self.in_flight.back_mut() else { return Some(newest) };
        *behind = newest;
        None
    }

    /// Records that all batches up to `durable` are on disk.
    /// Returns the last ticket that was waiting only for those batches.
    pub fn settle(&mut self, durable: Ticket) -> Ticket {
        let done = self.in_flight.partition_point(|(last, _)| *last <= durable);
        self.in_flight.drain(..done).next_back().map_or(durable, |(_, behind)| behind)
    }

    /// The writes that were not passed on yet.
    pub fn take_deferred(&mut self) -> Vec<Persist> {
        std::mem::take(&mut self.deferred)
    }
}
