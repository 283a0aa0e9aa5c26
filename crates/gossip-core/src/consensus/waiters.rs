//! FIFO queues of blocked commands. They are indexed, so that one tenant's waiters do not slow down every input.

use std::collections::{BTreeMap, BTreeSet};

use super::api::{Decided, Token};
use super::machine::StateMachine;
use crate::ids::{OpId, Stamp};
use crate::time::Time;

/// A queued command.
#[derive(Debug)]
pub(super) struct Waiter<M: StateMachine> {
    pub(super) token: Token,
    pub(super) command: M::Command,
    /// The caller's deadline.
    pub(super) until: Time,
    /// The last rejection, and its log position.
    /// `None` if the command has not been tried, because others wait before it.
    pub(super) refusal: Option<(Decided, M::Answer)>,
    /// For a command that has a [turn](StateMachine::turn): when its caller began to wait,
    /// in nanoseconds on this node's clock. That may be before the clock's origin.
    /// It is the waiter's position in its queue.
    pub(super) since: Option<i64>,
}

#[derive(Debug)]
pub(super) struct Queue<M: StateMachine> {
    /// The waiters, by position. They are boxed, because a map allocates room for eleven values at once.
    waiting: BTreeMap<i64, Box<Waiter<M>>>,
    /// Whether the first waiter's command has been proposed. The other waiters wait for its result.
    in_log: bool,
    /// When to retry the first waiter at the latest, on the lease clock. Zero means immediately.
    wake: Stamp,
}

impl<M: StateMachine> Queue<M> {
    /// When to retry the first waiter, unless there is none or a retry is in the log.
    fn next_retry(&self) -> Option<Stamp> {
        (!self.in_log && !self.waiting.is_empty()).then_some(self.wake)
    }
}

/// All queues of a leader.
#[derive(Debug)]
pub(super) struct Waiters<M: StateMachine> {
    queues: BTreeMap<M::WaitKey, Queue<M>>,
    /// Each waiter's queue and position.
    places: BTreeMap<Token, (M::WaitKey, i64)>,
    deadlines: BTreeSet<(Time, Token)>,
    op_ids: BTreeSet<(OpId, Token)>,
    /// The next retry of each queue, until it moves to `due`.
    retries: BTreeSet<(Stamp, M::WaitKey)>,
    /// The retries whose time has come. They are made in key order.
    due: BTreeMap<M::WaitKey, Stamp>,
}

impl<M: StateMachine> Default for Waiters<M> {
    fn default() -> Self {
        Waiters {
            queues: BTreeMap::new(),
            places: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            op_ids: BTreeSet::new(),
            retries: BTreeSet::new(),
            due: BTreeMap::new(),
        }
    }
}

impl<M: StateMachine> Waiters<M> {
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    pub(super) fn queues(&self) -> &BTreeMap<M::WaitKey, Queue<M>> {
        &self.queues
    }

    pub(super) fn has_queue(&self, key: &M::WaitKey) -> bool {
        self.queues.contains_key(key)
    }

    /// The command of a queue's first waiter.
    pub(super) fn first(&self, key: &M::WaitKey) -> Option<&M::Command> {
        self.queues.get(key)?.waiting.values().next().map(|waiter| &waiter.command)
    }

    /// Adds a waiter to its queue.
    pub(super) fn join(&mut self, key: M::WaitKey, wake: Stamp, waiter: Waiter<M>) {
        self.insert(key, waiter, |queue| {
            queue.wake = if queue.waiting.is_empty() { wake } else { queue.wake.min(wake) };
            queue.waiting.last_key_value().map_or(0, |(last, _)| last + 1)
        });
    }

    /// Returns a waiter to the front of its queue after another rejection.
    pub(super) fn return_to_front(&mut self, key: M::WaitKey, wake: Stamp, waiter: Waiter<M>) {
        self.insert(key, waiter, |queue| {
            (queue.in_log, queue.wake) = (false, wake);
            queue.waiting.first_key_value().map_or(0, |(first, _)| first - 1)
        });
    }

    /// The first waiter has its final response, so the next one can be retried.
    pub(super) fn done(&mut self, key: &M::WaitKey) {
        self.done_until(key, Stamp(0));
    }

    /// Like [`Self::done`], if a retry cannot succeed before `wake`.
    pub(super) fn done_until(&mut self, key: &M::WaitKey, wake: Stamp) {
        self.update(key, |queue| (queue.in_log, queue.wake) = (false, wake));
    }

    /// Schedules an immediate retry, because the resource was released.
    pub(super) fn wake(&mut self, key: &M::WaitKey) {
        self.update(key, |queue| queue.wake = Stamp(0));
    }

    /// The next waiter to retry. It leaves its queue until [`Self::back`] or [`Self::done`].
    pub(super) fn next_due(&mut self, clock: Stamp) -> Option<(M::WaitKey, Waiter<M>)> {
        while self.retries.first().is_some_and(|(wake, _)| *wake <= clock) {
            let (wake, key) = self.retries.pop_first()?;
            self.due.insert(key, wake);
        }
        let (key, _) = self.due.pop_first()?;
        let first = self.update(&key, |queue| {
            queue.in_log = true;
            queue.waiting.first_key_value().map(|(_, waiter)| waiter.token)
        })??;
        Some((key, self.cancel(first)?))
    }

    /// The lease clock time of the next retry.
    pub(super) fn next_wake(&self) -> Option<Stamp> {
        self.retries.first().map(|(wake, _)| wake).into_iter().chain(self.due.values()).min().copied()
    }

    /// The earliest deadline of any waiter.
    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.deadlines.first().map(|(until, _)| *until)
    }

    /// Removes the waiters that have timed out, and returns them in queue order.
    pub(super) fn expired(&mut self, now: Time) -> Vec<Waiter<M>> {
        let late = self.deadlines.iter().take_while(|(until, _)| *until <= now);
        let mut tokens: Vec<Token> = late.map(|(_, token)| *token).collect();
        tokens.sort_by_cached_key(|token| self.places.get(token));
        tokens.into_iter().filter_map(|token| self.cancel(token)).collect()
    }

    /// Removes the waiters with this op id whose command has taken effect through another attempt.
    pub(super) fn take_decided(&mut self, op_id: OpId, machine: &M) -> Vec<Waiter<M>> {
        let is_decided = |token: &Token| self.command(*token).is_some_and(|command| machine.has_taken_effect(command));
        let tokens: Vec<Token> = self.attempts(op_id).filter(is_decided).collect();
        tokens.into_iter().filter_map(|token| self.cancel(token)).collect()
    }

    /// The waiters of one queue that have this op id. Other tenants may use the same id.
    pub(super) fn attempts_in(&self, key: &M::WaitKey, op_id: OpId) -> Vec<Token> {
        self.attempts(op_id).filter(|token| self.places[token].0 == *key).collect()
    }

    fn attempts(&self, op_id: OpId) -> impl Iterator<Item = Token> {
        self.op_ids.range((op_id, Token(0))..=(op_id, Token(u64::MAX))).map(|(_, token)| *token)
    }

    fn command(&self, token: Token) -> Option<&M::Command> {
        let (key, position) = self.places.get(&token)?;
        Some(&self.queues.get(key)?.waiting.get(position)?.command)
    }

    /// Removes the waiter with this token.
    pub(super) fn cancel(&mut self, token: Token) -> Option<Waiter<M>> {
        let (key, position) = self.places.remove(&token)?;
        let waiter = self.update(&key, |queue| queue.waiting.remove(&position))??;
        self.deadlines.remove(&(waiter.until, token));
        if let Some(op_id) = M::op_id(&waiter.command) {
            self.op_ids.remove(&(op_id, token));
        }
        Some(*waiter)
    }

    /// Removes all waiters, when leadership is lost.
    pub(super) fn clear(&mut self) -> Vec<Waiter<M>> {
        let all = std::mem::take(self);
        all.queues.into_values().flat_map(|queue| queue.waiting.into_values()).map(|waiter| *waiter).collect()
    }

    /// Adds a waiter at its own position, or else at the one that `prepare` returns.
    fn insert(&mut self, key: M::WaitKey, waiter: Waiter<M>, prepare: impl FnOnce(&mut Queue<M>) -> i64) {
        let token = waiter.token;
        self.deadlines.insert((waiter.until, token));
        self.op_ids.extend(M::op_id(&waiter.command).map(|op_id| (op_id, token)));
        self.queues.entry(key.clone()).or_insert(Queue { waiting: BTreeMap::new(), in_log: false, wake: Stamp(0) });
        let position = self.update(&key, |queue| {
            let end = prepare(queue);
            let mut position = waiter.since.unwrap_or(end);
            while queue.waiting.contains_key(&position) {
                position += 1;
            }
            queue.waiting.insert(position, Box::new(waiter));
            position
        });
        self.places.extend(position.map(|position| (token, (key, position))));
    }

    /// Changes a queue if it exists, reschedules its retry, and removes it once it is unused.
    fn update<T>(&mut self, key: &M::WaitKey, change: impl FnOnce(&mut Queue<M>) -> T) -> Option<T> {
        let queue = self.queues.get_mut(key)?;
        if let Some(wake) = queue.next_retry() {
            self.retries.remove(&(wake, key.clone()));
            self.due.remove(key);
        }
        let result = change(queue);
        if let Some(wake) = queue.next_retry() {
            self.retries.insert((wake, key.clone()));
        } else if !queue.in_log {
            self.queues.remove(key);
        }
        Some(result)
    }
}
