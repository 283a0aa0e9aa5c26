//! The state that all clients of one cluster share.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use gossip_client::{Error, LeaseGuard};
use gossip_testkit::record::recorder::Recorder;
use tokio::sync::watch;

use crate::record::{Denial, Effect, Record};
use crate::scenario::Scenario;
use crate::world::hosts::{self, WORKERS};
use crate::world::network::LINK_FAULTS;
use crate::world::stress::Stress;
use crate::world::time::{Millis, now, sleep, wait_for};

pub(crate) struct Shared {
    pub(crate) scenario: Rc<Scenario>,
    /// The number of earlier clusters in this seed.
    pub(super) cluster: usize,
    /// The fence from which a restored cluster continues.
    pub(crate) fence_floor: Cell<u64>,
    /// The founders' addresses, once the load may begin.
    pub(crate) endpoints: OnceCell<Vec<String>>,
    pub(crate) record: RefCell<Record>,
    /// It has the steps of the nemesis, and the nodes' reports about themselves.
    pub(crate) recorder: Recorder,
    /// Once this is true, no new work starts.
    pub(crate) over: watch::Sender<bool>,
    /// No new work starts while this is true.
    pub(crate) is_idle: Cell<bool>,
    /// The operator has finished with this cluster.
    pub(crate) is_complete: Cell<bool>,
    pub(crate) busy_workers: Cell<usize>,
    /// The run that was started last.
    pub(super) current_run: RefCell<Option<String>>,
    /// The pool's items whose work is running, each with its worker.
    pub(super) working_items: RefCell<BTreeSet<(Vec<u8>, usize)>>,
}

impl Shared {
    pub(crate) fn new(scenario: Rc<Scenario>, cluster: usize) -> Self {
        Shared {
            scenario,
            cluster,
            fence_floor: Cell::new(0),
            endpoints: OnceCell::new(),
            is_idle: Cell::new(false),
            is_complete: Cell::new(false),
            record: RefCell::default(),
            recorder: Recorder::start(),
            over: watch::Sender::new(false),
            busy_workers: Cell::new(WORKERS),
            current_run: RefCell::default(),
            working_items: RefCell::default(),
        }
    }

    /// Records a definite error of a call that would have had this effect.
    pub(crate) fn record_error<T>(&self, outcome: &Result<T, Error>, effect: Effect) {
        if let Some(error) = outcome.as_ref().err().filter(|error| error.definite) {
            self.record_denial(error.to_string(), effect);
        }
    }

    pub(crate) fn record_finish(&self, guard: &LeaseGuard, outcome: &Result<bool, Error>) {
        let effect = Effect::Complete(guard.lease().clone());
        match outcome {
            Ok(false) => self.record_denial("the lease was lost first".into(), effect),
            outcome => self.record_error(outcome, effect),
        }
    }

    fn record_denial(&self, result: String, effect: Effect) {
        let (host, _) = hosts::current().expect("a client is running");
        self.record.borrow_mut().denials.push(Denial { host, at: now(), effect, result });
    }

    pub(super) fn is_over(&self) -> bool {
        *self.over.borrow()
    }

    pub(super) async fn ended(&self) {
        // The sender is never dropped.
        let _ = self.over.subscribe().wait_for(|is_over| *is_over).await;
    }

    /// Sleeps between two pieces of work, and through the pause of the whole load.
    ///
    /// The load continues while a worker is isolated. Otherwise, a history could have only that worker's failing
    /// calls, which look like an outage of the cluster.
    pub(super) async fn rest(&self, time: Millis) {
        sleep(time).await;
        wait_for(Millis::MAX, || !self.is_idle.get() || self.is_over()).await;

        let has_isolated_worker = || LINK_FAULTS.with_borrow(|faults| !faults.isolated.is_empty());
        if Stress::Pause.is_on() && self.scenario.pause.contains(&now()) && !has_isolated_worker() {
            Stress::Pause.count(1);
            wait_for(self.scenario.pause.end - now(), has_isolated_worker).await;
        }
    }

    /// Cancels `work` when the load ends.
    pub(super) async fn until_over<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            () = self.ended() => None,
        }
    }
}
