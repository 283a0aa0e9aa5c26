//! Checks guarantee A1 with real writes, in liveness mode.
//!
//! One write at a time goes to every node, again and again with the same op id, until one node acknowledges it.
//! Its delay therefore does not depend on how a client finds the leader.
//! A rejection that went through the log counts as acknowledged.

use gossip_core::coordination::Command;
use gossip_testkit::rng::Stream;

use super::availability::Delay;
use super::node::Caller;
use super::queue::{MILLI, Nanos, SECOND};
use super::request::{Reply, Request};
use super::workers::{contended_run_setup, large_write};
use super::{Event, World};
use crate::subject::Subject;

const RESEND_INTERVAL: Nanos = 100 * MILLI;
/// Longer than the bound of A1, even on a slow network.
const TIMEOUT: Nanos = 20 * SECOND;

/// The sequence of probe writes.
#[derive(Debug)]
pub(super) struct Probe {
    rng: Stream,
    acknowledged: u64,
    pending: Option<Write>,
    /// The earliest time for the next write.
    next: Nanos,
}

#[derive(Clone, Debug)]
struct Write {
    caller: Caller,
    command: Command,
    since: Nanos,
}

impl Probe {
    pub(super) fn new(seed: u64) -> Self {
        Probe { rng: Subject::Probe.stream(seed), acknowledged: 0, pending: None, next: 0 }
    }
}

impl World {
    pub(super) fn send_probe(&mut self) {
        let now = self.queue.now();
        if self.finish.is_some() && !self.liveness.is_active() {
            self.probe.pending = None;
            return;
        }
        self.queue.after(RESEND_INTERVAL, Event::Probe);
        if self.probe.pending.is_none() && now >= self.probe.next {
            let is_large =
                self.liveness.is_active() && self.net.capacity.is_narrow() && self.probe.rng.chance_ppm(300_000);
            let command = if is_large {
                large_write(&mut self.probe.rng)
            } else {
                contended_run_setup(&mut self.probe.rng, self.probe.acknowledged)
            };
            self.probe.pending = Some(Write { caller: self.next_attempt(self.options.workers), command, since: now });
        }
        let Some(Write { caller, command, .. }) = self.probe.pending.clone() else { return };
        for place in 0..self.machines.len() {
            self.send(
                place,
                caller,
                Request::Submit { command: command.clone(), wait: 0, unchecked: false },
                TIMEOUT,
                0,
            );
        }
    }

    /// Ends the pending write, if this response acknowledges it.
    pub(super) fn note_probe_response(&mut self, caller: Caller, reply: &Reply) {
        let probe = &mut self.probe;
        if matches!(reply, Reply::Applied(_, Some(_)))
            && probe.pending.take_if(|write| write.caller == caller).is_some()
        {
            probe.acknowledged += 1;
            // Some pauses are long, because some stalls need an idle cluster.
            probe.next = self.queue.now() + probe.rng.duration(10 * MILLI, 7);
        }
    }

    pub(super) fn check_probe(&mut self) {
        if let Some(write) = &self.probe.pending {
            self.measure(Delay::Write, write.since, || "a write has not been acknowledged".to_owned());
        }
    }
}
