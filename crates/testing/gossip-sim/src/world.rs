//! The simulated environment: time, network, disks, clocks and workers.
//!
//! The simulation processes one event at a time, on one thread, in virtual time. [`World::run`] has three phases: the
//! load with its scheduled faults, recovery, in which every shard must reach a terminal state, and the final reads.
//! In liveness mode, a liveness phase precedes the recovery.

mod availability;
mod capacity;
pub mod clock;
mod configuration;
#[cfg(feature = "mutants")]
pub mod defects;
mod delays;
pub mod disk;
mod event;
mod excuses;
mod finish;
mod gossip;
mod health;
mod inject;
mod liveness;
mod nemesis;
pub mod net;
mod node;
mod operator;
mod probe;
mod process;
mod pump;
pub mod queue;
mod request;
mod set_back;
mod stability;
mod succession;
mod upgrade;
mod waits;
mod workers;

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use gossip_core::consensus::{Group, Member, Members, NodeId, SnapshotRecord};
use gossip_core::coordination::RunId;
use gossip_core::mutants::Planted;
use strum::VariantArray;

use crate::faults::Fault;
use crate::faults::options::{Options, rate_fault};
use crate::faults::permanent::LIVENESS_LOAD;
use crate::faults::schedule::Planned;
use crate::history::Recorder;
use crate::invariants::model::LeaseId;
use crate::invariants::{Checked, Elections, Ledger, Logs, Rule, Violation};
use crate::reach::{Event as Rare, RunCoverage};
use crate::subject::Subject;
use crate::trace::Trace;
use availability::Availability;
pub use availability::Delay;
use delays::Delays;
use event::Event;
pub use excuses::Excuse;
use finish::Finish;
use health::Health;
use liveness::Liveness;
use net::Net;
use node::{ALLOWED, Caller, Machine, empty_state};
use operator::Replacement;
use probe::Probe;
use queue::{MILLI, Nanos, Queue, SECOND};
use request::{Reply, Request};
use stability::Stability;
use waits::Waits;
use workers::Worker;

/// A worker's index and the number of one of its steps.
pub type Step = (usize, u32);

/// The inputs of [`World::new`].
#[derive(Debug)]
pub struct WorldConfig {
    pub options: Options,
    /// The scheduled faults.
    pub schedule: Vec<Planned>,
    /// The steps that workers skip.
    pub skipped: BTreeSet<Step>,
    /// The planted bug.
    pub planted: Planted,
    /// Whether to record a readable trace.
    pub readable: bool,
    /// Whether to check only the history, and not the nodes' internal state.
    pub blind: bool,
}

/// What all nodes together have spent on consensus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// The highest commit index.
    pub commits: u64,
    /// The number of Raft messages.
    pub messages: u64,
    /// The size of those messages.
    pub bytes: u64,
    /// The number of disk syncs.
    pub syncs: u64,
    /// The total time that entries spent in a leader's log before it applied them.
    pub waiting: Nanos,
}

/// Statistics of one run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Virtual time that passed.
    pub simulated: Nanos,
    /// The number of scheduled events.
    pub events: u64,
    /// The number of worker operations.
    pub operations: u64,
    /// Commands applied, over all nodes.
    pub applies: u64,
    /// The number of full state comparisons.
    pub compared: u64,
    /// The number of terms that had a leader.
    pub terms: u64,
    /// The number of gossip packets received.
    pub packets: u64,
    /// The number of scan pages that were stored but never committed.
    pub stranded: u64,
    /// The longest delay of each kind, in the order of [`Delay`].
    pub longest: [Nanos; Delay::VARIANTS.len()],
}

/// The state of one simulation.
#[derive(Debug)]
pub struct World {
    options: Options,
    planted: Planted,
    queue: Queue<Event>,
    net: Net,
    delays: Delays,
    machines: Vec<Machine>,
    /// The machine index of each node, by Raft id.
    places: Vec<usize>,
    /// The last worker is the operator.
    workers: Vec<Worker>,
    directory: workers::Directory,
    /// The folder that the scanners share.
    folder: workers::Folder,
    ledger: Rc<RefCell<Ledger>>,
    logs: Logs,
    elections: Elections,
    health: Health,
    availability: Availability,
    stability: Stability,
    waits: Waits,
    probe: Probe,
    liveness: Liveness,
    schedule: Vec<Planned>,
    #[cfg(feature = "mutants")]
    defects: Vec<(defects::Defect, std::ops::Range<Nanos>)>,
    /// The machine that each scheduled fault was applied to.
    fault_targets: Vec<Option<usize>>,
    /// For each paused machine, the fault that paused it and the leases that were live at that time.
    pauses: Vec<Option<(Fault, Vec<LeaseId>)>>,
    /// Two nodes whose gossip link is cut.
    muted: Option<(usize, usize)>,
    /// The attempt ids of leadership transfers.
    transfers: BTreeSet<u64>,
    /// The steps that workers skip.
    skipped: BTreeSet<Step>,
    /// Steps in which an operation began.
    pub begun: Vec<Step>,
    /// Whether to skip the checks of the nodes' internal state.
    blind: bool,
    replacement: Option<Replacement>,
    pretended: configuration::Pretended,
    /// The nodes whose disks were rolled back.
    rolled_back: BTreeSet<NodeId>,
    backup: Option<SnapshotRecord>,
    /// The log index after which the most recent node replacement can no longer be lost in a crash.
    settled_at: u64,
    finish: Option<Finish>,
    /// The number of workers that have steps left.
    busy: usize,
    /// When the last scheduled fault ends.
    faults_end_at: Nanos,
    tokens: u64,
    attempts: u64,
    operations: u64,
    /// Throwaway runs that were begun and are not known to be deleted.
    throwaway_runs: BTreeSet<RunId>,
    packets: u64,
    stranded: u64,
    violation: Option<Violation>,
    done: bool,
    /// The run's coverage.
    pub reach: RunCoverage,
    /// The cost so far.
    pub cost: Cost,
    /// The event trace.
    pub trace: Trace,
    /// The history of client operations and faults.
    pub history: Recorder,
}

impl World {
    /// Creates the initial state. Every node's disk is formatted, and no process has started.
    pub fn new(config: WorldConfig) -> Self {
        let WorldConfig { options, schedule, skipped, planted, readable, blind } = config;
        let ledger = Rc::new(RefCell::new(Ledger::new(ALLOWED, blind)));

        let mut machines: Vec<Machine> =
            (0..options.nodes).map(|place| Machine::new(&options, place, planted)).collect();
        let member = |m: &Machine| Member { id: m.id, name: m.name.clone(), address: address(&m.name), voter: true };
        let members = Members { nodes: machines.iter().map(member).collect(), next_id: options.nodes as u64 + 1 };
        let record = Group::bootstrap_record(&members, &empty_state(planted, &ledger));
        for machine in &mut machines {
            machine.disk.format(&record);
        }

        let mut reach = RunCoverage::default();
        let workers: Vec<Worker> = (0..=options.workers).map(|place| Worker::new(&options, place)).collect();
        let of_nodes = machines.iter().map(|machine| rate_fault(machine.clock.rate(), Fault::NodeRate));
        let of_workers = workers.iter().map(|worker| rate_fault(worker.clock.rate(), Fault::WorkerRate));
        of_nodes.chain(of_workers).flatten().for_each(|fault| reach.fault(fault));

        let faults_end_at = schedule.iter().map(|planned| planned.at + planned.lasts).max().unwrap_or(0);
        World {
            net: Net::new(&options),
            delays: Delays::new(&options),
            health: Health::new(options.nodes),
            availability: Availability::new(options.nodes),
            stability: Stability::default(),
            waits: Waits::new(options.seed),
            probe: Probe::new(options.seed),
            liveness: Liveness::default(),
            queue: Queue::default(),
            places: (0..=options.nodes).map(|id| id.saturating_sub(1)).collect(),
            busy: options.workers - workers::scanners(&options),
            directory: workers::Directory::new(&options),
            folder: workers::Folder::default(),
            fault_targets: vec![None; schedule.len()],
            pauses: machines.iter().map(|_| None).collect(),
            muted: None,
            transfers: BTreeSet::new(),
            skipped,
            begun: Vec::new(),
            blind,
            trace: Trace::new(readable),
            history: Recorder::default(),
            options,
            planted,
            machines,
            workers,
            ledger,
            logs: Logs::default(),
            elections: Elections::default(),
            schedule,
            #[cfg(feature = "mutants")]
            defects: Vec::new(),
            replacement: None,
            pretended: configuration::Pretended::default(),
            rolled_back: BTreeSet::new(),
            backup: None,
            settled_at: 0,
            finish: None,
            faults_end_at,
            tokens: 0,
            attempts: 0,
            operations: 0,
            throwaway_runs: BTreeSet::new(),
            packets: 0,
            stranded: 0,
            violation: None,
            done: false,
            cost: Cost::default(),
            reach,
        }
    }

    /// Runs to the end, or to the first violation.
    pub fn run(&mut self) -> Option<Violation> {
        let mut rng = Subject::Operator.stream(self.options.seed);
        self.record_clocks();

        for place in 0..self.machines.len() {
            self.queue.after(rng.between(0, 5 * MILLI), Event::Start { place });
        }
        for worker in 0..self.options.workers {
            self.queue.after(rng.between(0, 20 * MILLI), Event::Step { worker });
        }
        for (number, planned) in self.schedule.iter().enumerate() {
            self.queue.at(planned.at, Event::FaultStart(number));
        }

        self.plan_upgrade();
        self.plan_liveness();
        let mut rng = Subject::Backup.stream(self.options.seed);
        self.queue.at(rng.between(0, self.options.fault_phase), Event::Backup { place: rng.index(self.options.nodes) });

        while self.violation.is_none() && !self.done {
            match self.queue.step() {
                Some(event) => {
                    self.dispatch(event);
                    self.check_availability();
                    self.watch_phase();
                }
                // A disk that fills up while its node is down stays full.
                // Once all nodes are down, no event ends the fault phase.
                None if self.finish.is_none() && !self.options.liveness => self.heal(),
                None => self.fail_empty_queue(),
            }
        }

        self.mark_log();
        self.violation.take()
    }

    /// Reports a violation because the event queue is empty although the run has not finished.
    fn fail_empty_queue(&mut self) {
        let what = format!("the event queue is empty; {}", self.describe_stall());
        self.fail(Violation::new(Rule::S6, what));
    }

    /// Records the coverage and outcomes that are only known once the log is complete.
    fn mark_log(&mut self) {
        let ledger = self.ledger.borrow();
        let (many, large) = ledger.model().asked_again();
        let seen = [
            (Rare::Takeover, ledger.model().has_takeovers()),
            (Rare::ForgottenByNumber, many > 0),
            (Rare::ForgottenByBytes, large > 0),
        ];
        seen.into_iter().filter(|(_, seen)| *seen).for_each(|(rare, _)| self.reach.event(rare));
        self.reach.operations.clone_from(ledger.model().succeeded());
        self.history.record_unanswered(ledger.effects());
    }

    /// The statistics so far.
    pub fn stats(&self) -> Stats {
        let (applies, compared) = self.ledger.borrow().counts();
        Stats {
            simulated: self.queue.now(),
            events: self.queue.planned(),
            operations: self.operations,
            applies,
            compared,
            terms: self.elections.count() as u64,
            packets: self.packets,
            stranded: self.stranded,
            longest: self.availability.longest,
        }
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    fn dispatch(&mut self, event: Event) {
        #[cfg(feature = "mutants")]
        let Some(event) = self.intercept(event) else { return };

        match event {
            Event::Deliver { from, to, message } => self.arrive(from, to, message),
            Event::Undelivered { place, generation, to, snapshot } => self.undelivered(place, generation, to, snapshot),
            Event::Encoded { place, generation, frozen } => self.encoded(place, generation, *frozen),
            Event::Synced { place, generation } => self.synced(place, generation),
            Event::Wake { place, generation } => self.wake(place, generation),
            Event::Packet { to, packet } => self.packet(to, packet),
            Event::GossipWake { place, generation } => self.wake_gossip(place, generation),
            Event::Start { place } => self.start(place),
            Event::Request { place, caller, ask, timeout } => self.request(place, caller, *ask, timeout),
            Event::Cancel { place, generation, token } => self.cancel(place, generation, token),
            Event::Answer { caller, reply } => self.answered(caller, *reply),
            Event::Step { worker } => self.step(worker),
            Event::Timeout { caller } => self.timed_out(caller),
            Event::Install { place, build } => self.install(place, build),
            Event::Backup { place } => self.take_backup(place),
            Event::FaultStart(number) => self.start_fault(number),
            Event::FaultEnd(number) => self.end_fault(number),
            #[cfg(feature = "mutants")]
            Event::DefectStart(defect) => self.start_defect(defect),
            #[cfg(feature = "mutants")]
            Event::DefectEnd(defect) => self.end_defect(defect),
            Event::Flap { number, cut } => self.flap(number, cut),
            Event::Liveness => self.begin_liveness(),
            Event::Probe => self.send_probe(),
            Event::Operator => self.operate(),
            Event::Finish => self.advance_finish(),
        }
    }

    /// Ends the fault phase once the workers have finished and the last fault has ended. Then enforces the bound
    /// of S6.
    fn watch_phase(&mut self) {
        let now = self.queue.now();
        match &self.finish {
            None if self.options.liveness => {
                if now >= self.options.fault_phase + LIVENESS_LOAD {
                    self.begin_finish();
                }
            }
            None => {
                let calm = now >= self.faults_end_at && self.busy == 0;
                if calm || now >= 2 * self.options.fault_phase + 4 * SECOND {
                    self.heal();
                }
            }
            Some(finish) if now > finish.began + Excuse::Finish.length() && self.violation.is_none() => {
                let what = self.describe_stall();
                self.fail(Violation::new(Rule::S6, what));
            }
            Some(_) => {}
        }
    }

    fn fail(&mut self, violation: Violation) {
        self.trace.line(self.queue.now(), || format!("VIOLATION {violation}"));
        self.violation.get_or_insert(violation);
    }

    /// Fails the run if a check of this node's internal state has failed.
    fn check_node(&mut self, place: usize, checked: Checked) {
        if let Err(Violation { rule, what }) = checked
            && !self.blind
        {
            self.fail(Violation::new(rule, format!("n{} {what}", place + 1)));
        }
    }

    /// Fails the run if the ledger has found a violation.
    fn check_ledger(&mut self) {
        let found = self.ledger.borrow_mut().take_violation();
        if let Some(violation) = found {
            self.fail(violation);
        }
    }

    /// The leader with the highest term.
    fn leader(&self) -> Option<usize> {
        let leading = |place: usize| Some((self.machines[place].leads()?, place));
        (0..self.machines.len()).filter_map(leading).max().map(|(_, place)| place)
    }

    /// Sends a request, unless the network drops it.
    fn send(&mut self, place: usize, caller: Caller, ask: Request, timeout: Nanos, delay: Nanos) {
        if let Some(way) = self.net.call(caller.party, &mut self.reach) {
            self.queue.after(delay + way, Event::Request { place, caller, ask: Box::new(ask), timeout });
        }
    }

    fn reply(&mut self, caller: Caller, reply: Reply) {
        if let Some(failure) = reply.failure() {
            self.reach.reason(failure.reason);
        }
        if let Some(way) = self.net.call(caller.party, &mut self.reach) {
            self.queue.after(way, Event::Answer { caller, reply: Box::new(reply) });
        }
    }

    fn next_attempt(&mut self, party: usize) -> Caller {
        self.attempts += 1;
        Caller { party, attempt: self.attempts }
    }

    fn count_event(&mut self, rare: Rare) {
        self.reach.event(rare);
    }
}

/// A node's simulated address.
fn address(name: &str) -> String {
    format!("{name}:7000")
}
