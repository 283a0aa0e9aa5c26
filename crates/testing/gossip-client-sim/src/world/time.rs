//! The true time, and the clocks of nodes and workers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use gossip_client::clock::{Clock, Moment};
use gossip_testkit::schedule::Skew;

use super::hosts;

/// A time since the start of the run, or a duration, in milliseconds.
pub(crate) type Millis = u64;

/// The step of the simulation. A message usually arrives at the start of the next step.
pub(crate) const TICK: Millis = 10;
pub(crate) const NO_SKEW: Skew = Skew { wall_ms: 0, rate_ppm: 1_000_000 };

thread_local! {
    /// The time at which the next step begins.
    pub(crate) static NEXT_STEP: Cell<Millis> = const { Cell::new(0) };
    static CLOCKS: RefCell<BTreeMap<usize, NodeClock>> = RefCell::default();
}

/// The true time.
pub(crate) fn now() -> Millis {
    hosts::current().map_or(NEXT_STEP.get(), |(_, start)| start.elapsed().as_millis() as Millis)
}

pub(crate) fn duration(millis: Millis) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) fn millis(duration: Duration) -> Millis {
    duration.as_millis() as Millis
}

pub(crate) fn nanos(time: Millis) -> i64 {
    time as i64 * 1_000_000
}

pub(crate) async fn sleep(millis: Millis) {
    tokio::time::sleep(duration(millis)).await;
}

pub(crate) async fn sleep_until(time: Millis) {
    sleep(time.saturating_sub(now())).await;
}

/// Returns whether the condition became true within the limit.
pub(crate) async fn wait_for(limit: Millis, condition: impl Fn() -> bool) -> bool {
    let deadline = now().saturating_add(limit);
    while !condition() && now() < deadline {
        sleep(TICK).await;
    }
    condition()
}

/// The clock on which a node runs consensus, leases and gossip.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeClock {
    pub(crate) skew: Skew,
    /// When the skew was set, and the clock's nanoseconds at that time.
    changed_at: Millis,
    changed_reading: u64,
    /// A paused node keeps seeing this reading, so that none of its deadlines passes until it resumes.
    frozen: Option<u64>,
}

impl NodeClock {
    pub(crate) fn with<T>(node: usize, work: impl FnOnce(&mut NodeClock) -> T) -> T {
        let exact = NodeClock { skew: NO_SKEW, changed_at: 0, changed_reading: 0, frozen: None };
        CLOCKS.with_borrow_mut(|clocks| work(clocks.entry(node).or_insert(exact)))
    }

    fn running_reading(&self, at: Millis) -> u64 {
        self.changed_reading + at.saturating_sub(self.changed_at) * u64::from(self.skew.rate_ppm)
    }

    pub(super) fn reading(&self) -> Duration {
        Duration::from_nanos(self.frozen.unwrap_or_else(|| self.running_reading(now())))
    }

    /// Changes take effect with the next step, because the node may already have run to the end of this one.
    pub(crate) fn set_skew(&mut self, skew: Skew) {
        self.changed_reading = self.running_reading(NEXT_STEP.get());
        self.changed_at = NEXT_STEP.get();
        self.skew = skew;
    }

    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        self.frozen = is_paused.then(|| self.frozen.unwrap_or(self.running_reading(NEXT_STEP.get())));
    }
}

pub(crate) fn is_paused(node: usize) -> bool {
    NodeClock::with(node, |clock| clock.frozen.is_some())
}

/// A worker's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DriftingClock {
    pub(crate) nanos_per_milli: u64,
}

impl DriftingClock {
    /// The true time at which this clock shows `moment`.
    pub(crate) fn true_time(self, moment: Moment) -> Millis {
        moment.as_nanos() / self.nanos_per_milli
    }
}

impl Clock for DriftingClock {
    fn now(&self) -> Moment {
        Moment::from_nanos(now() * self.nanos_per_milli)
    }
}
