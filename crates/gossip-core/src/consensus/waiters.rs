//! FIFO queues of blocked commands.

use std::collections::{BTreeMap, VecDeque};

use super::api::{Decided, Token};
use super::machine::StateMachine;
use crate::ids::Stamp;
use crate::time::Time;

/// A queued command.
#[derive(Debug)]
pub(super) struct Waiter<M: StateMachine> {
    pub(super) token: Token,
    pub(super) command: M::Command,
    /// The caller's deadline.
    pub(super) until: Time,
    /// The last rejection, and its log position.
    pub(super) refusal: (Decided, M::Answer),
}

#[derive(Debug)]
struct Queue<M: StateMachine> {
    waiting: VecDeque<Waiter<M>>,
    /// Whether the first waiter's command has been proposed. The other waiters wait for its result.
    in_log: bool,
    /// When to retry the first waiter at the latest, on the lease clock. Zero means immediately.
    wake: Stamp,
}

/// All queues of a leader.
#[derive(Debug)]
pub(super) struct Waiters<M: StateMachine> {
    queues: BTreeMap<M::WaitKey, Queue<M>>,
    count: usize,
}

impl<M: StateMachine> Default for Waiters<M> {
    fn default() -> Self {
        Waiters { queues: BTreeMap::new(), count: 0 }
    }
}

impl<M: StateMachine> Waiters<M> {
    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &M::WaitKey> {
        self.queues.keys()
    }

    /// Appends a waiter to its queue.
    pub(super) fn join(&mut self, key: M::WaitKey, wake: Stamp, waiter: Waiter<M>) {
        let queue = self.queues.entry(key).or_insert_with(|| Queue { waiting: VecDeque::new(), in_log: false, wake });
        queue.waiting.push_back(waiter);
        queue.wake = if queue.waiting.len() == 1 { wake } else { queue.wake.min(wake) };
        self.count += 1;
    }

    /// Returns a waiter to the front of its queue after another rejection.
    pub(super) fn back(&mut self, key: M::WaitKey, wake: Stamp, waiter: Waiter<M>) {
        let queue = self.queues.entry(key).or_insert_with(|| Queue { waiting: VecDeque::new(), in_log: false, wake });
        queue.waiting.push_front(waiter);
        queue.in_log = false;
        queue.wake = wake;
        self.count += 1;
    }

    /// The first waiter has its final response, so the next one can be retried.
    pub(super) fn done(&mut self, key: &M::WaitKey) {
        if let Some(queue) = self.queues.get_mut(key) {
            queue.in_log = false;
            queue.wake = Stamp(0);
            self.remove_if_empty(key);
        }
    }

    /// Schedules an immediate retry, because the resource was released.
    pub(super) fn wake(&mut self, key: &M::WaitKey) {
        if let Some(queue) = self.queues.get_mut(key) {
            queue.wake = Stamp(0);
        }
    }

    /// The next waiter to retry. It leaves its queue until [`Self::back`] or [`Self::done`].
    pub(super) fn next_due(&mut self, clock: Stamp) -> Option<(M::WaitKey, Waiter<M>)> {
        let due = |queue: &Queue<M>| !queue.in_log && queue.wake <= clock && !queue.waiting.is_empty();
        let (key, queue) = self.queues.iter_mut().find(|(_, queue)| due(queue))?;
        let waiter = queue.waiting.pop_front()?;
        queue.in_log = true;
        self.count -= 1;
        Some((key.clone(), waiter))
    }

    /// The lease clock time of the next retry.
    pub(super) fn next_wake(&self) -> Option<Stamp> {
        self.queues.values().filter(|l| !l.in_log && !l.waiting.is_empty()).map(|l| l.wake).min()
    }

    /// The earliest deadline of any waiter.
    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.queues.values().flat_map(|l| &l.waiting).map(|w| w.until).min()
    }

    /// Removes the waiters that have timed out.
    pub(super) fn expired(&mut self, now: Time) -> Vec<Waiter<M>> {
        self.take(|w| w.until <= now)
    }

    /// Removes the waiter with this token.
    pub(super) fn cancel(&mut self, token: Token) -> Option<Waiter<M>> {
        self.take(|w| w.token == token).pop()
    }

    /// Removes all waiters, when leadership is lost.
    pub(super) fn clear(&mut self) -> Vec<Waiter<M>> {
        let all = std::mem::take(self);
        all.queues.into_values().flat_map(|l| l.waiting).collect()
    }

    fn take(&mut self, predicate: impl Fn(&Waiter<M>) -> bool) -> Vec<Waiter<M>> {
        let mut taken = Vec::new();
        for queue in self.queues.values_mut() {
            if queue.waiting.iter().any(&predicate) {
                let (out, stay): (Vec<_>, Vec<_>) = queue.waiting.drain(..).partition(&predicate);
                taken.extend(out);
                queue.waiting = stay.into();
            }
        }
        self.count -= taken.len();
        self.queues.retain(|_, queue| queue.in_log || !queue.waiting.is_empty());
        taken
    }

    fn remove_if_empty(&mut self, key: &M::WaitKey) {
        if self.queues.get(key).is_some_and(|l| !l.in_log && l.waiting.is_empty()) {
            self.queues.remove(key);
        }
    }
}
