//! The event queue. Events are ordered by simulated time, and then by the order in which they were scheduled.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

pub use crate::time::{MICRO, MILLI, Nanos, SECOND};

#[derive(Debug)]
struct Scheduled<E> {
    at: Nanos,
    sequence: u64,
    event: E,
}

impl<E> PartialEq for Scheduled<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<E> Eq for Scheduled<E> {}

impl<E> PartialOrd for Scheduled<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Scheduled<E> {
    /// Reversed, because `BinaryHeap` is a max-heap.
    fn cmp(&self, other: &Self) -> Ordering {
        // One wide comparison needs no branch.
        let key = |of: &Self| u128::from(of.at) << 64 | u128::from(of.sequence);
        key(other).cmp(&key(self))
    }
}

/// The pending events and the current simulated time.
#[derive(Debug)]
pub struct Queue<E> {
    heap: BinaryHeap<Scheduled<E>>,
    now: Nanos,
    sequence: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Queue { heap: BinaryHeap::with_capacity(256), now: 0, sequence: 0 }
    }
}

impl<E> Queue<E> {
    /// The time of the most recently removed event.
    pub fn now(&self) -> Nanos {
        self.now
    }

    /// The number of events scheduled so far.
    pub fn planned(&self) -> u64 {
        self.sequence
    }

    /// Schedules `event` at `at`. A time in the past means now, after the events that are already due.
    pub fn at(&mut self, at: Nanos, event: E) {
        self.sequence += 1;
        self.heap.push(Scheduled { at: at.max(self.now), sequence: self.sequence, event });
    }

    /// Schedules `event` after `delay`.
    pub fn after(&mut self, delay: Nanos, event: E) {
        self.at(self.now.saturating_add(delay), event);
    }

    /// Removes the next event, and advances the time to it.
    pub fn step(&mut self) -> Option<E> {
        let Scheduled { at, event, .. } = self.heap.pop()?;
        assert!(at >= self.now, "time never goes back");
        self.now = at;
        Some(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_by_insertion() {
        let mut queue = Queue::default();
        queue.at(20, 'c');
        queue.at(10, 'a');
        queue.at(20, 'd');
        queue.at(10, 'b');
        assert_eq!(queue.step(), Some('a'));
        queue.at(3, 'x');
        assert_eq!((queue.step(), queue.step(), queue.now()), (Some('b'), Some('x'), 10));
        assert_eq!((queue.step(), queue.step(), queue.step()), (Some('c'), Some('d'), None));
    }
}
