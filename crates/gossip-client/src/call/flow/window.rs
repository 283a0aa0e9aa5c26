//! Decides which call may send its next attempt. This is a pure state machine.
//!
//! A slow link needs few calls in flight, and a slow disk needs many. So the window estimates the time that
//! a call takes alone, and treats only the rest as a queue that the client has caused.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use tokio::time::Instant;

use crate::route::router::Outage;

const MIN_LIMIT: usize = 32;
const INITIAL_LIMIT: usize = 256;
const MAX_LIMIT: usize = 4_096;

/// The calls that keep trying: of each class during an outage, and of a group that a node rejects.
const TRIALS: usize = 4;

/// A connection has 4,096 streams, and each parked call occupies one.
const MAX_PARKED: usize = 4_000;

/// The window grows while its calls delay each other by less than the first time, and shrinks above the second.
const SHORT_QUEUE: Duration = Duration::from_millis(250);
const LONG_QUEUE: Duration = Duration::from_secs(1);

/// A call that was retried through a long outage counts only with this time.
const LONGEST_LATENCY: Duration = Duration::from_secs(10);

/// The kinds of calls, the most urgent first. A call never waits for a less urgent one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Class {
    Renewal,
    /// A write under a lease.
    Write,
    Release,
    Request,
    /// A request that the node may queue.
    Waiter,
    Read,
}

/// Calls that may have to wait for a reason that does not concern others: those of one tenant, or those for one lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    class: Class,
    id: u64,
}

impl Group {
    pub(crate) fn new(class: Class, key: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        (class, key).hash(&mut hasher);
        Group { class, id: hasher.finish() }
    }
}

/// Identifies a call. Within a class, the earliest `due` goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallId {
    pub(super) class: Class,
    due: Instant,
    number: u64,
    group: u64,
}

/// The calls of one group.
#[derive(Debug, Default)]
struct Members {
    count: usize,
    /// Those that are in flight, are parked, or pause before a retry.
    active: BTreeSet<CallId>,
    /// Those that wait for the active ones.
    blocked: BTreeSet<CallId>,
    is_rejected: bool,
}

/// The calls of one class.
#[derive(Debug, Default)]
struct Calls {
    queued: BTreeSet<CallId>,
    in_flight: BTreeSet<CallId>,
    /// During an outage: those of the calls in flight that were admitted since it began.
    trials: Option<BTreeSet<CallId>>,
}

#[derive(Debug)]
pub(super) struct Window {
    limit: usize,
    classes: [Calls; 6],
    groups: BTreeMap<u64, Members>,
    /// The waiters that are assumed to be in a node's queue.
    parked: BTreeSet<CallId>,
    first_sent: BTreeMap<CallId, Instant>,
    /// The estimated time of a call that waits for no other.
    base_latency: Duration,
    /// The longest time of recent calls. Each response lowers it a little.
    peak_latency: Duration,
    /// How long responses have arrived without a long gap.
    steady_for: Duration,
    last_response: Option<Instant>,
    last_shrink: Option<Instant>,
    next_number: u64,
}

impl Default for Window {
    fn default() -> Self {
        Window {
            limit: INITIAL_LIMIT,
            classes: Default::default(),
            groups: BTreeMap::new(),
            parked: BTreeSet::new(),
            first_sent: BTreeMap::new(),
            base_latency: Duration::ZERO,
            peak_latency: Duration::ZERO,
            steady_for: Duration::ZERO,
            last_response: None,
            last_shrink: None,
            next_number: 0,
        }
    }
}

impl Window {
    /// Queues a new call.
    pub(super) fn add(&mut self, group: Group, due: Instant) -> CallId {
        let call = CallId { class: group.class, due, number: self.next_number, group: group.id };
        self.next_number += 1;
        self.members(call).count += 1;
        self.classes[call.class as usize].queued.insert(call);
        call
    }

    fn members(&mut self, call: CallId) -> &mut Members {
        self.groups.entry(call.group).or_default()
    }

    pub(super) fn is_queued(&mut self, call: CallId) -> bool {
        !self.members(call).active.contains(&call)
    }

    /// Returns the next call that may send. After each change, call this until it returns `None`.
    pub(super) fn admit(&mut self, now: Instant) -> Option<CallId> {
        let call = loop {
            let call = self.take_next(now)?;
            let lacks_stream = call.class == Class::Waiter && self.streams_of_waiters() >= MAX_PARKED;
            let members = self.members(call);

            // Without a stream, one waiter of each group polls. So those for a busy lock cannot block a free one.
            let active = members.active.len();
            if lacks_stream && active > 0 || members.is_rejected && active >= TRIALS {
                members.blocked.insert(call);
            } else {
                members.active.insert(call);
                break call;
            }
        };
        self.unblock_one(call);

        let calls = &mut self.classes[call.class as usize];
        calls.in_flight.insert(call);
        if let Some(trials) = &mut calls.trials {
            trials.insert(call);
        }
        self.first_sent.entry(call).or_insert(now);
        Some(call)
    }

    /// Takes the most urgent call for which the window has room from its queue.
    fn take_next(&mut self, now: Instant) -> Option<CallId> {
        let mut first_of_each_class = self.classes.iter().filter_map(|calls| calls.queued.first());
        let first = first_of_each_class.find(|call| self.may_send(call.class)).copied().or_else(|| self.new_write())?;
        let call = if first.class == Class::Renewal { self.first_timely_renewal(now).unwrap_or(first) } else { first };
        self.classes[call.class as usize].queued.take(&call)
    }

    /// The newest write, if it has not been sent yet and the window has room.
    ///
    /// An outage limits only the retries of writes, because a first attempt adds nothing to the application's load.
    fn new_write(&self) -> Option<CallId> {
        let newest = self.classes[Class::Write as usize].queued.last().copied();
        newest.filter(|call| !self.first_sent.contains_key(call) && self.has_room(Class::Write))
    }

    /// Gives the group's first blocked call another turn. If that is admitted, the next one follows.
    fn unblock_one(&mut self, member: CallId) {
        if let Some(call) = self.members(member).blocked.pop_first() {
            self.classes[call.class as usize].queued.insert(call);
        }
    }

    fn streams_of_waiters(&self) -> usize {
        self.parked.len() + self.classes[Class::Waiter as usize].in_flight.len()
    }

    /// Whether each waiter that was admitted may stay in a node's queue.
    pub(super) fn has_streams_for_all(&self) -> bool {
        self.streams_of_waiters() <= MAX_PARKED
    }

    /// The most urgent renewal that can still be answered before it is due. Under overload, the link would otherwise
    /// carry only renewals that come too late.
    fn first_timely_renewal(&self, now: Instant) -> Option<CallId> {
        let earliest = CallId { class: Class::Renewal, due: now + 2 * self.peak_latency, number: 0, group: 0 };
        self.classes[Class::Renewal as usize].queued.range(earliest..).next().copied()
    }

    /// The shortest timeout for an attempt. If many calls were all repeated within the usual time of a response, their
    /// duplicates could fill the link.
    pub(super) fn least_timeout(&self, class: Class) -> Duration {
        let calls = &self.classes[class as usize];
        let is_busy = calls.trials.is_none() && calls.in_flight.len() > MIN_LIMIT / 2;
        if is_busy { self.slowest_usual_response() } else { Duration::ZERO }
    }

    fn slowest_usual_response(&self) -> Duration {
        3 * self.base_latency
    }

    fn may_send(&self, class: Class) -> bool {
        match &self.classes[class as usize].trials {
            Some(trials) => trials.len() < TRIALS,
            None => self.has_room(class),
        }
    }

    fn has_room(&self, class: Class) -> bool {
        let own = &self.classes[class as usize];
        let at_least_as_urgent = &self.classes[..=class as usize];
        let mut in_flight: usize = at_least_as_urgent.iter().map(|calls| calls.in_flight.len()).sum();
        // An application can write without end, so less urgent calls get half of the window beside its writes.
        if class > Class::Write {
            in_flight -= self.classes[Class::Write as usize].in_flight.len().saturating_sub(self.limit / 2);
        }
        // An overloaded worker must still learn that others can take its work.
        in_flight < self.limit || class == Class::Read && own.in_flight.len() < TRIALS
    }

    /// Records that the cluster has decided this call.
    pub(super) fn answered(&mut self, call: CallId, now: Instant) {
        // A node without a leader may still serve a read.
        if call.class == Class::Read {
            return self.responded(call, false);
        }
        self.classes.iter_mut().for_each(|calls| calls.trials = None);
        self.members(call).is_rejected = false;
        let Some(sent) = self.timed_from(call) else { return };

        let latency = LONGEST_LATENCY.min(now - sent);
        self.estimate_latencies(latency, now);

        // A call may also wait for the sync before its own.
        let queue_time = latency.saturating_sub(2 * self.base_latency);
        let has_backlog = self.classes.iter().any(|calls| !calls.queued.is_empty());
        if queue_time > LONG_QUEUE {
            self.shrink(sent, now);
            // On a narrow link, half of the window can still be far too much.
            if self.base_latency <= LONG_QUEUE / 2 {
                self.limit = MIN_LIMIT.max(self.limit - 1);
            }
        } else if queue_time < SHORT_QUEUE && has_backlog {
            self.limit = MAX_LIMIT.min(self.limit + 1);
        }
    }

    fn estimate_latencies(&mut self, latency: Duration, now: Instant) {
        self.peak_latency = latency.max(self.peak_latency.mul_f64(0.99));

        // While no response arrived at all, the call was not waiting for the others.
        let silence = self.last_response.replace(now).map_or(latency, |last| now - last);
        self.base_latency = self.base_latency.max(silence).min(latency);

        // A slow disk responds in batches. After a single stall, a link responds steadily, and the estimate must fall.
        if silence >= self.base_latency / 2 {
            self.steady_for = Duration::ZERO;
            return;
        }
        self.steady_for += silence;
        if self.steady_for > LONG_QUEUE && self.base_latency > LONG_QUEUE / 2 {
            self.base_latency /= 2;
            self.steady_for = Duration::ZERO;
        }
    }

    /// Records a failure in an outage. The call stays in flight, so that its retry delay slows the others too.
    pub(super) fn failed(&mut self, call: CallId, now: Instant, outage: Outage) {
        let sent = self.timed_from(call);
        // If commits take longer than an attempt, every call has a timeout before it succeeds.
        let is_usual = sent.is_some_and(|sent| now - sent < self.slowest_usual_response());
        if is_usual && outage == Outage::Suspected {
            return;
        }
        if let Some(sent) = sent.filter(|_| !is_usual && self.classes[call.class as usize].trials.is_none()) {
            self.shrink(sent, now);
        }

        // Only a few calls keep trying. This includes less urgent ones, which would otherwise fill the window
        // and the link.
        for calls in &mut self.classes[call.class as usize..] {
            calls.trials.get_or_insert_default();
        }
    }

    /// Frees the slot of a call that has reached a node. A rejection slows only its own group.
    pub(super) fn responded(&mut self, call: CallId, is_rejected: bool) {
        self.free_slot(call);
        self.first_sent.remove(&call);
        self.classes[call.class as usize].trials = None;
        self.members(call).is_rejected = is_rejected;
    }

    /// Frees the slot of a waiter that has not been rejected. A node does not confirm that it has queued a call.
    pub(super) fn park(&mut self, call: CallId) {
        self.responded(call, false);
        self.parked.insert(call);
        self.unblock_one(call);
    }

    /// Queues a call for its next attempt.
    pub(super) fn requeue(&mut self, call: CallId) {
        self.deactivate(call);
        self.classes[call.class as usize].queued.insert(call);
    }

    /// Forgets a call that has ended or was cancelled.
    pub(super) fn remove(&mut self, call: CallId) {
        self.deactivate(call);
        self.classes[call.class as usize].queued.remove(&call);
        self.first_sent.remove(&call);

        let members = self.members(call);
        members.count -= 1;
        if members.count == 0 {
            self.groups.remove(&call.group);
        }
    }

    fn deactivate(&mut self, call: CallId) {
        self.free_slot(call);
        let members = self.members(call);
        members.active.remove(&call);
        members.blocked.remove(&call);
        self.unblock_one(call);
    }

    fn free_slot(&mut self, call: CallId) {
        let calls = &mut self.classes[call.class as usize];
        calls.in_flight.remove(&call);
        if let Some(trials) = &mut calls.trials {
            trials.remove(&call);
        }
        self.parked.remove(&call);
    }

    /// When the call was first sent. `None` for a waiter or a read, whose time says nothing about that of a commit.
    fn timed_from(&self, call: CallId) -> Option<Instant> {
        self.first_sent.get(&call).copied().filter(|_| call.class < Class::Waiter)
    }

    /// Halves the limit, once for all calls that were in flight together.
    fn shrink(&mut self, sent: Instant, now: Instant) {
        if self.last_shrink.is_none_or(|last| sent > last) {
            self.limit = MIN_LIMIT.max(self.limit / 2);
            self.last_shrink = Some(now);
        }
    }
}
