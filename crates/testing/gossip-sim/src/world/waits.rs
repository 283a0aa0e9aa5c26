//! Checks guarantee A3 for queued callers, and lets some of them cancel while their retry is in the log.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_check::model;
use gossip_core::consensus::{Status, Token};
use gossip_core::coordination::{Command, Op, Rejection};
use gossip_core::time::Time;
use gossip_testkit::convert;
use gossip_testkit::rng::Stream;

use super::availability::Delay;
use super::excuses::Excuse;
use super::queue::Nanos;
use super::request::Reply;
use super::{Event, World};
use crate::faults::Fault;
use crate::invariants::{Rule, Violation};
use crate::subject::Subject;

/// The share of retries during which the caller cancels, in ppm.
const CANCELS: u32 = 200_000;

/// The requests that may be queued.
#[derive(Debug)]
pub(super) struct Waits {
    open: BTreeMap<Token, Wait>,
    /// The log index of the latest retry that had its chance of a cancellation.
    last_retry: u64,
    rng: Stream,
}

/// An acquire, claim or lock request with a wait, from its arrival at a node to the response.
#[derive(Debug)]
struct Wait {
    place: usize,
    request: model::Request,
    /// The stated end, on the node's clock.
    until: Time,
    /// When the request last could not have been granted.
    blocked_at: Nanos,
    /// When the stated end was last still ahead.
    early_at: Nanos,
}

impl Waits {
    pub(super) fn new(seed: u64) -> Self {
        Waits { open: BTreeMap::new(), last_retry: 0, rng: Subject::Cancels.stream(seed) }
    }
}

impl World {
    /// Records a request's arrival.
    /// A paused node starts the wait at an unknown later time, so its requests are skipped.
    pub(super) fn begin_wait(&mut self, place: usize, token: Token, command: &Command, wait: Nanos) {
        let (now, machine) = (self.queue.now(), &self.machines[place]);
        let may_queue = matches!(command.op, Op::Acquire { .. } | Op::Claim { .. } | Op::Lock { .. });
        if wait > 0 && may_queue && machine.is_up() && !self.blind {
            let until = machine.clock.read(now) + Duration::from_nanos(wait);
            let request = convert::request(command);
            self.waits.open.insert(token, Wait { place, request, until, blocked_at: now, early_at: now });
        }
    }

    /// Checks that a caller is not told before the end of its wait that no shard is free.
    pub(super) fn end_wait(&mut self, token: Token, reply: &Reply) {
        let Some(Wait { place, request, until, .. }) = self.waits.open.remove(&token) else { return };
        let now = self.machines[place].clock.read(self.queue.now());
        if let Reply::Applied(
            Err(Rejection::LeaseHeld { .. } | Rejection::NoShardFree { .. } | Rejection::RunAtLimit { .. }),
            _,
        ) = reply
            && now < until
        {
            let what = format!("n{} ends the wait of {request:?} {:?} early", place + 1, until - now);
            self.fail(Violation::new(Rule::A3, what));
        }
    }

    pub(super) fn check_waits(&mut self, running: &[Option<Status>]) {
        let now = self.queue.now();
        let mut open = std::mem::take(&mut self.waits.open);
        open.retain(|token, wait| {
            self.machines[wait.place].process.as_ref().is_some_and(|process| process.calls.contains_key(token))
        });

        for wait in open.values_mut() {
            let Some(status) = &running[wait.place] else {
                (wait.blocked_at, wait.early_at) = (now, now);
                continue;
            };

            let (node, request) = (wait.place + 1, &wait.request);
            if !status.clock.is_some_and(|clock| self.ledger.borrow().model().would_grant(request, clock)) {
                wait.blocked_at = now;
            }
            self.measure(Delay::Grant, wait.blocked_at, || {
                format!("n{node} has not granted a free shard to {request:?}")
            });

            let overdue = self.machines[wait.place].clock.read(now) - wait.until;
            if overdue < Duration::from_nanos(Excuse::WaitRounding.length()) {
                wait.early_at = now;
            } else if !self.is_excused(Excuse::UnappliedEntries, wait.place) {
                self.fail(Violation::new(
                    Rule::A3,
                    format!("n{node} still queues {request:?} {overdue:?} after its wait"),
                ));
            }
            self.measure(Delay::WaitEnd, wait.early_at, || format!("n{node} has not ended the wait of {request:?}"));
        }
        self.waits.open = open;
    }

    /// Cancels some of the queued requests that this node has just proposed again.
    pub(super) fn cancel_some_retries(&mut self, place: usize) {
        let machine = &self.machines[place];
        let is_enabled = self.options.liveness && self.options.faults.has(Fault::CancelRetry) && self.finish.is_none();
        let Some(process) = machine.process.as_ref().filter(|_| is_enabled) else { return };
        for (index, token) in process.group.retries() {
            if index > self.waits.last_retry {
                self.waits.last_retry = index;
                if self.waits.rng.chance_ppm(CANCELS) {
                    self.reach.fault(Fault::CancelRetry);
                    self.trace
                        .line(self.queue.now(), || format!("the caller of entry {index} at n{} cancels", place + 1));
                    self.queue.after(0, Event::Cancel { place, generation: machine.generation, token });
                }
            }
        }
    }
}
