//! The workers: clients that acquire leases, do work while holding them, and misbehave in every way that a client may.
//!
//! A worker has one operation in progress at a time. It sends the operation to the presumed leader,
//! follows redirects, and retries with the same op id after a lost response.
//! An operation is indefinite if any of its attempts was.

mod choice;
mod contention;
mod eviction;
mod learn;
mod limits;
mod pools;
mod reads;
mod recorded;
mod scan;
mod script;
mod throwaway;

use std::collections::VecDeque;
use std::time::Duration;

use gossip_check::history::Value;
use gossip_core::coordination::{
    Answer, Command, Cursor, Fence, LeaseRef, Op, OpId, Query, Range, RunId, RunStatus, ShardId, TenantId, TenantQuery,
    WorkerId,
};
use gossip_core::time::Time;
use gossip_testkit::rng::Stream;

use super::clock::Clock;
use super::node::Caller;
use super::queue::{MILLI, Nanos};
use super::request::{Failure, Reply, Request};
use super::{Event, World};
use crate::faults::Fault;
use crate::faults::options::Options;
use crate::history;
use crate::reach::Event as Rare;
use crate::subject::Subject;

pub(super) use contention::{contended_run_setup, large_write};
use eviction::Eviction;
pub(super) use learn::Directory;
pub(super) use pools::lock_name;
pub(super) use recorded::is_recorded_run;
use recorded::{is_recorded, recorded};
use scan::Scanner;
pub(super) use scan::{Folder, scanners};

/// A first attempt that takes longer than this to be granted must have been queued.
const QUEUED_AFTER: Duration = Duration::from_millis(40);
/// The maximum number of attempts for an operation.
const TRIES: u32 = 5;

/// A lease, as its holder sees it.
#[derive(Clone, Debug)]
struct Lease {
    run: RunId,
    token: LeaseRef,
    range: Range,
    cursor: Option<Cursor>,
    /// The time until which the worker relies on the lease, on its own clock.
    believed_until: Time,
}

/// A worker, or the operator.
#[derive(Debug)]
pub(super) struct Worker {
    place: usize,
    pub(super) name: WorkerId,
    process: i64,
    pub(super) clock: Clock,
    rng: Stream,
    steps: u32,
    held: Vec<Lease>,
    /// The leases that the worker has released, lost or let expire.
    past: VecDeque<Lease>,
    /// Recent grants of items and locks.
    pool_leases: Vec<(RunId, LeaseRef)>,
    /// Recent commands, each with the time and the operation count when it was first sent.
    sent: VecDeque<Sent>,
    /// Commands to send before any random ones.
    intents: VecDeque<Command>,
    /// The presumed leader.
    guess: usize,
    call: Option<Call>,
    /// The node and applied index of the worker's last stale read.
    stale: Option<(usize, u64)>,
    /// The events that arrived while the worker was paused. `None` if it is running.
    pub(super) stopped: Option<Vec<Late>>,
    has_steps: bool,
    /// A fixed delay before the next step, which overrides the random one.
    rest: Option<Nanos>,
    /// Whether the worker has slept past its lease deadline and is about to write.
    late_write: bool,
    eviction: Option<Eviction>,
    scanner: Option<Scanner>,
    /// The number of steps taken.
    taken: u32,
    /// The worker's clock reading when it was paused.
    stopped_at: Time,
}

/// An event that a paused worker handles when it resumes.
#[derive(Debug)]
pub(super) enum Late {
    Step,
    Answer(Caller, Box<Reply>),
    Timeout(Caller),
}

#[derive(Clone, Debug)]
struct Sent {
    command: Command,
    first: Time,
    operation: u64,
    succeeded: bool,
}

/// An operation that is about to begin.
#[derive(Debug)]
pub(super) struct Draft {
    ask: Request,
    /// The node to send the operation to, if it must be a specific one.
    at: Option<usize>,
    /// For a replay, when its op id was first sent.
    first: Option<Time>,
    /// Whether to omit the operation from the history, because it is malformed or its caller records it.
    unrecorded: bool,
}

impl Draft {
    /// A read by the operator.
    pub(super) fn new(ask: Request, at: Option<usize>) -> Self {
        Draft { ask, at, first: None, unrecorded: true }
    }

    pub(super) fn submit(command: Command, wait: Nanos) -> Self {
        Draft { ask: Request::Submit { command, wait, unchecked: false }, at: None, first: None, unrecorded: false }
    }

    fn query(query: TenantQuery, stale: bool, at: usize) -> Self {
        Draft { ask: Request::Query { query, stale }, at: Some(at), first: None, unrecorded: false }
    }
}

/// An operation in progress.
#[derive(Debug)]
struct Call {
    f: &'static str,
    ask: Request,
    /// The operation's value in the history, if it is recorded.
    value: Option<Value>,
    /// The time just before the first attempt, on the worker's own clock.
    first: Time,
    asked: usize,
    pinned: bool,
    attempt: u64,
    tries: u32,
    indefinite: bool,
    /// While a `read-run` op lists the shards: the run status that it read first, and its log index.
    status: Option<(RunStatus, u64)>,
}

impl Worker {
    pub(super) fn new(options: &Options, place: usize) -> Self {
        let mut rng = Subject::Worker(place as u32).stream(options.seed);
        let rate = options.draw_rate(&mut rng, Fault::WorkerRate);
        let reading = rng.below(1 << 42);
        let name = format!("w{place}");

        // Only the last worker causes evictions, so reducing the number of workers removes that behavior.
        let eviction = options.eviction.filter(|_| place + 1 == options.workers).map(Eviction::new);
        let extra = if eviction.is_some() { eviction::STEPS } else { 0 };

        let mut worker = Worker {
            place,
            name: WorkerId::parse("worker", &name).expect("a valid name"),
            process: place as i64,
            clock: Clock::new(reading, rate),
            steps: if place == options.workers { 0 } else { options.steps.saturating_add(extra) },
            held: Vec::new(),
            past: VecDeque::new(),
            pool_leases: Vec::new(),
            sent: VecDeque::new(),
            intents: script::creation(options, place, &mut rng),
            guess: rng.index(options.nodes),
            call: None,
            stale: None,
            stopped: None,
            has_steps: place < options.workers,
            rest: None,
            late_write: false,
            eviction,
            scanner: None,
            taken: 0,
            stopped_at: Time::ZERO,
            rng,
        };

        if place < scanners(options) {
            worker.scans();
        }
        worker
    }

    fn op_id(&mut self) -> OpId {
        OpId(self.rng.wide())
    }

    pub(super) fn command(&mut self, run: &RunId, op: Op) -> Command {
        let op_id = self.op_id();
        Command { tenant: tenant_of(run), run: run.clone(), op_id, op }
    }

    /// The worker's process number in the history.
    pub(super) fn process(&self) -> i64 {
        self.process
    }

    /// The lease that the worker holds on this shard.
    pub(super) fn lease_on(&self, shard: &ShardId) -> Option<LeaseRef> {
        self.held.iter().rev().map(|lease| &lease.token).find(|token| token.shard == *shard).cloned()
    }

    /// Pauses the worker.
    pub(super) fn stop(&mut self, now: Nanos) {
        if self.stopped.is_none() {
            (self.stopped, self.stopped_at) = (Some(Vec::new()), self.clock.read(now));
        }
    }

    /// Whether one of the worker's leases expired during the pause.
    fn expired_during_pause(&self, now: Nanos) -> bool {
        let slept = self.stopped_at..self.clock.read(now);
        self.held.iter().any(|lease| slept.contains(&lease.believed_until))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.call.is_none() && self.stopped.is_none()
    }
}

/// The tenant of a run. Unrecorded runs have their own tenant, because deleting them raises the fences of later shards.
fn tenant_of(run: &RunId) -> TenantId {
    let unrecorded = if contention::is_contended(run) { "contention" } else { "side" };
    let name = if is_recorded_run(run) { "main" } else { unrecorded };
    TenantId::parse("tenant", name).expect("a valid name")
}

/// A query on behalf of the tenant that owns the recorded runs.
pub(super) fn ask_of(query: Query) -> TenantQuery {
    TenantQuery { tenant: TenantId::parse("tenant", "main").expect("a valid name"), query }
}

impl World {
    /// Runs the worker's next step.
    pub(super) fn step(&mut self, place: usize) {
        let now = self.queue.now();
        let scans = self.is_scanner(place);
        let contends = !scans && self.is_contender(place);
        let is_past_end =
            now >= self.options.fault_phase.saturating_mul(2) || self.finish.is_some() || self.is_long_over(now);

        let worker = &mut self.workers[place];
        if let Some(late) = &mut worker.stopped {
            return late.push(Late::Step);
        }
        if worker.call.is_some() {
            return;
        }
        if !scans && !contends && (worker.steps == 0 || is_past_end) {
            return self.retire_worker(place);
        }

        worker.steps = worker.steps.saturating_sub(1);
        let step = (place, worker.taken);
        worker.taken += 1;
        // Each step has its own random stream, so omitting one does not change the others.
        worker.rng = Subject::Step(place as u32, step.1).stream(self.options.seed);
        let draft = if contends { self.contend(place) } else { self.choose(place) };
        match draft.filter(|_| !self.skipped.contains(&step)) {
            Some(draft) => {
                self.begun.push(step);
                self.begin(place, draft);
            }
            None => self.think(place),
        }
    }

    fn is_long_over(&self, now: Nanos) -> bool {
        self.options.steps == u32::MAX && now >= self.options.fault_phase
    }

    fn retire_worker(&mut self, place: usize) {
        if std::mem::take(&mut self.workers[place].has_steps) {
            self.busy -= 1;
        }
    }

    fn think(&mut self, place: usize) {
        let (low, high) = self.options.think;
        let worker = &mut self.workers[place];
        let drawn = worker.rng.between(low, high);
        let pause = worker.rest.take().unwrap_or(drawn);
        self.queue.after(pause, Event::Step { worker: place });
    }

    /// Schedules the next step of a worker, or of the operator after all faults have ended.
    fn schedule_next(&mut self, place: usize) {
        if place == self.options.workers {
            self.queue.after(0, Event::Finish);
        } else {
            self.think(place);
        }
    }

    pub(super) fn begin(&mut self, place: usize, draft: Draft) {
        let now = self.queue.now();
        self.operations += 1;
        let worker = &mut self.workers[place];
        let (f, value) = recorded(&draft.ask);
        let value = value.filter(|_| is_recorded(&draft.ask) && !draft.unrecorded);
        if let Some(value) = &value {
            self.history.invoke(now, worker.process, f, value.clone());
        }
        self.trace.line(now, || format!("{} invokes {f} {}", worker.name, describe(&draft.ask)));
        let first = draft.first.unwrap_or(worker.clock.read(now));
        let asked = draft.at.unwrap_or(worker.guess);
        let pinned = draft.at.is_some();
        let ask = draft.ask;
        let indefinite = false;
        let status = None;
        worker.call = Some(Call { f, ask, value, first, asked, pinned, attempt: 0, tries: 0, indefinite, status });
        self.attempt(place, 0);
    }

    /// Sends or resends the current operation.
    fn attempt(&mut self, place: usize, delay: Nanos) {
        let caller = self.next_attempt(place);
        let worker = &mut self.workers[place];
        let Some(call) = &mut worker.call else { return };
        call.attempt = caller.attempt;
        call.tries += 1;
        let wait = if let Request::Submit { wait, .. } = &call.ask { *wait } else { 0 };
        // Some clients time out before their requested wait is over.
        let times_out_early = wait > 0 && worker.rng.chance_ppm(100_000);
        let timeout = if times_out_early { wait / 2 } else { wait + worker.rng.between(300, 900) * MILLI };
        let asked = call.asked;
        let ask = call.ask.clone();
        let doubled = matches!(ask, Request::Submit { .. }) && worker.rng.chance_ppm(20_000);
        if doubled {
            // No caller waits for the duplicate. It may arrive much later, and take effect if the original did not.
            call.indefinite = true;
            let late = worker.rng.between(0, 400) * MILLI;
            let no_caller = Caller { party: place, attempt: 0 };
            self.send(asked, no_caller, ask.clone(), timeout, delay + late);
        }
        self.send(asked, caller, ask, timeout, delay);
        self.queue.after(delay + timeout, Event::Timeout { caller });
    }

    pub(super) fn timed_out(&mut self, caller: Caller) {
        let worker = &mut self.workers[caller.party];
        if let Some(late) = &mut worker.stopped {
            return late.push(Late::Timeout(caller));
        }
        if worker.call.as_ref().is_some_and(|call| call.attempt == caller.attempt) {
            self.try_again(caller.party, Failure::DEADLINE);
        }
    }

    pub(super) fn answered(&mut self, caller: Caller, reply: Reply) {
        let worker = &mut self.workers[caller.party];
        if let Some(late) = &mut worker.stopped {
            return late.push(Late::Answer(caller, Box::new(reply)));
        }
        if worker.call.as_ref().is_none_or(|call| call.attempt != caller.attempt) {
            return;
        }
        self.note_limit_events(&reply);
        match reply.failure() {
            Some(failure) => self.try_again(caller.party, failure),
            None => self.succeed(caller.party, reply),
        }
    }

    /// Retries at another node after a failure, or gives up.
    fn try_again(&mut self, place: usize, failure: Failure) {
        let nodes = self.machines.len();
        let hint = failure.leader.and_then(|id| self.places.get(id as usize).copied());
        let worker = &mut self.workers[place];
        let Some(call) = &mut worker.call else { return };
        call.indefinite |= !failure.definite;
        if !failure.elsewhere || call.tries >= TRIES || worker.rng.chance_ppm(50_000) {
            return self.give_up_call(place, failure);
        }
        if !call.pinned {
            call.asked = hint.filter(|&hint| hint != call.asked).unwrap_or((call.asked + 1) % nodes);
            worker.guess = call.asked;
        }
        let delay = if hint.is_some() { 0 } else { worker.rng.between(5, 120) * MILLI };
        self.attempt(place, delay);
    }

    fn give_up_call(&mut self, place: usize, failure: Failure) {
        let now = self.queue.now();
        let parties = self.options.workers as i64 + 1;
        let worker = &mut self.workers[place];
        let Some(call) = worker.call.take() else { return };
        let definite = !call.indefinite;

        self.trace.line(now, || {
            let word = if definite { "fail" } else { "info" };
            format!("{} {word} {} {}", worker.name, call.f, failure.reason)
        });
        if let Some(value) = &call.value {
            self.history.failed(now, worker.process, call.f, value.clone(), failure.reason, definite);
            self.history.at(failure.place.map(history::log));
        }

        if !definite {
            // The operation may still take effect, so the history continues under a new process number.
            worker.process += parties;
            self.reach.event(Rare::Indefinite);
        }
        if failure == Failure::DEADLINE {
            self.reach.reason(failure.reason);
        }

        let worker = &mut self.workers[place];
        if let Request::Submit { command, .. } = &call.ask {
            if failure.reason == "RUN_NOT_ENDED" && call.value.is_some() {
                self.reach.event(Rare::DeletionRefused);
            }
            // An unrecorded command is never resent, because the history checker could not verify the response.
            let hidden = call.value.is_none() && is_recorded(&call.ask);
            if !hidden {
                worker.retry_creation(command, failure);
            }
            worker.abandon_if_uncertain(command, true);
            worker.handle_failed_write(command, failure, definite);
            if !definite && !hidden {
                worker.remember(command, call.first, self.operations, false);
            }
        }

        self.pass_on_result(place, Err(failure));
        self.schedule_next(place);
    }

    fn succeed(&mut self, place: usize, reply: Reply) {
        let now = self.queue.now();
        let Some(call) = self.workers[place].call.take() else { return };
        let Call { f, first, asked, tries, indefinite, .. } = call;

        if let (Request::Submit { wait: 1.., .. }, Reply::Applied(Ok(Answer::Granted(_)), _), 1) =
            (&call.ask, &reply, tries)
            && self.workers[place].clock.read(now) - first > QUEUED_AFTER
        {
            self.reach.event(Rare::WaitGranted);
        }

        self.pass_on_result(place, Ok(&reply));
        let name = &self.workers[place].name;
        match (&call.ask, reply) {
            (Request::Submit { command, .. }, Reply::Applied(Ok(answer), at)) => {
                self.trace.line(now, || format!("{name} ok {f} {answer:?}"));
                self.workers[place].abandon_if_uncertain(command, indefinite);
                let believed = self.learn(place, command, &answer, first);
                if let Some(value) = call.value {
                    let process = self.workers[place].process;
                    self.history.ok(now, process, f, history::completion(value, &answer, believed));
                    self.history.at(at.map(history::Position::Write).map(history::log));
                }
            }
            (Request::Query { .. }, Reply::Read { applied, view: Ok(view) }) => {
                self.trace.line(now, || format!("{name} ok {f} at n{} applied {applied}", asked + 1));
                return self.handle_read(place, call, applied, &view);
            }
            _ => {}
        }

        self.schedule_next(place);
    }

    pub(super) fn resume_worker(&mut self, place: usize) {
        let Some(late) = self.workers[place].stopped.take() else { return };
        if self.workers[place].expired_during_pause(self.queue.now()) {
            self.reach.fault(Fault::PauseWorker);
        }
        for event in late {
            match event {
                Late::Step => self.step(place),
                Late::Answer(caller, reply) => self.answered(caller, *reply),
                Late::Timeout(caller) => self.timed_out(caller),
            }
        }
    }
}

fn describe(ask: &Request) -> String {
    match ask {
        Request::Submit { command, wait, .. } => format!("{command:?} wait {} ms", wait / MILLI),
        Request::Query { query, stale } => format!("{:?}{}", query.query, if *stale { " stale" } else { "" }),
        Request::Change(change) => format!("{change:?}"),
    }
}

/// The lease from a grant.
fn lease_of(run: &RunId, shard: &ShardId, worker: &WorkerId, fence: Fence) -> (RunId, LeaseRef) {
    (run.clone(), LeaseRef { shard: shard.clone(), worker: worker.clone(), fence })
}
