//! The time and memory that a search may use.

use std::time::Instant;

use super::{Exhausted, Limits};

/// The number of operations examined between two readings of the clock.
const CLOCK_INTERVAL: usize = 1024;

/// Counts operations instead of steps, because one step can examine very many unanswered operations.
#[derive(Debug)]
pub(super) struct Budget {
    deadline: Instant,
    memory: usize,
    since_clock: usize,
}

impl Budget {
    pub(super) fn new(limits: Limits) -> Self {
        Self { deadline: Instant::now() + limits.time, memory: limits.memory, since_clock: 0 }
    }

    pub(super) fn work(&mut self, operations: usize) -> Result<(), Exhausted> {
        self.since_clock += operations;
        if self.since_clock < CLOCK_INTERVAL {
            return Ok(());
        }
        self.since_clock = 0;
        if Instant::now() > self.deadline { Err(Exhausted::Time) } else { Ok(()) }
    }

    pub(super) fn memory(&self, bytes: usize) -> Result<(), Exhausted> {
        if bytes > self.memory { Err(Exhausted::Memory) } else { Ok(()) }
    }
}
