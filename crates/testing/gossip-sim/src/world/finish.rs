//! The final phase of a run: heal all faults, finish every shard, and read all runs at every node.

use std::collections::VecDeque;

use gossip_check::history::Value;
use gossip_core::coordination::{Op, Query, RunId, RunStatus, ShardStatus, View};

use gossip_core::coordination::answer::RunSummary;

use super::excuses::Excuse;
use super::liveness::Liveness;
use super::queue::{MILLI, Nanos};
use super::request::{Failure, Reply, Request};
use super::workers::{Draft, ask_of, is_recorded_run};
use super::{Event, World};
use crate::faults::options::Builds;
use crate::history;
use crate::reach::Event as Rare;

/// The operator's polling interval.
const POLL_INTERVAL: Nanos = 40 * MILLI;

/// The result of the operator's last operation.
type LastResult = Option<Result<Reply, Failure>>;

/// The state of the final phase.
#[derive(Debug)]
pub(super) struct Finish {
    pub(super) began: Nanos,
    stage: Stage,
    last_result: LastResult,
    /// Runs that are not known to have ended.
    open: VecDeque<RunSummary>,
    /// All recorded runs.
    recorded_runs: Vec<RunId>,
}

impl Finish {
    fn new(began: Nanos) -> Self {
        Finish { began, stage: Stage::ListRuns, last_result: None, open: VecDeque::new(), recorded_runs: Vec::new() }
    }
}

#[derive(Clone, Debug)]
enum Stage {
    /// Lists the runs.
    ListRuns,
    /// Lists the shards of the first open run.
    ListShards,
    /// Advances one of those shards, or ends the run.
    Drive,
    /// Waits until all nodes have applied the same entries.
    Settle,
    /// Reads one run at one node. The status comes first, because the checker expects the shards of an ended run to
    /// have ended.
    ReadRun { run: usize, place: usize },
    ReadShards {
        run: usize,
        place: usize,
        /// The run's status, and the log index at which it was read.
        status: (RunStatus, u64),
    },
    /// Waits until all gossip views are equal.
    Converge,
}

impl World {
    /// Heals all faults, and starts the final phase.
    pub(super) fn heal(&mut self) {
        let now = self.queue.now();
        self.finish_upgrade();
        self.trace.line(now, || "HEAL".to_owned());
        self.history.nemesis(now, "heal", Value::Nil);
        self.liveness = Liveness::default();
        self.finish = Some(Finish::new(now));
        self.end_all_faults();
        self.queue.after(MILLI, Event::Finish);
    }

    /// Starts to finish the shards while the permanent faults last. They are healed once every run has ended.
    pub(super) fn begin_finish(&mut self) {
        self.trace.line(self.queue.now(), || "FINISH without healing".to_owned());
        // The operator sends one request after another, so on a slow network it could not finish in time.
        self.net.capacity.restore(self.queue.now());
        self.finish = Some(Finish::new(self.queue.now()));
        self.queue.after(MILLI, Event::Finish);
    }

    /// Passes an operation's result to the scanner or operator that sent it.
    pub(super) fn pass_on_result(&mut self, party: usize, reply: Result<&Reply, Failure>) {
        self.handle_scanner_result(party, reply);
        if let Some(finish) = self.finish.as_mut().filter(|_| party == self.options.workers) {
            finish.last_result = Some(reply.cloned());
        }
    }

    /// Describes what the final phase is still waiting for.
    pub(super) fn describe_stall(&self) -> String {
        let stage = self.finish.as_ref().map(|finish| format!("{:?}, open {:?}", finish.stage, finish.open));
        format!("the run did not finish: {}; {}", stage.unwrap_or_default(), self.describe_nodes())
    }

    pub(super) fn describe_nodes(&self) -> String {
        let nodes: Vec<String> = self
            .machines
            .iter()
            .map(|m| match &m.process {
                Some(process) => format!("{}: {:?}", m.name, process.group.status()),
                None => format!("{}: down", m.name),
            })
            .collect();
        nodes.join("; ")
    }

    /// Starts the operator's next operation.
    pub(super) fn advance_finish(&mut self) {
        let Some(finish) = &mut self.finish else { return };
        if !self.workers[self.options.workers].is_idle() {
            return;
        }
        let last_result = finish.last_result.take();
        match finish.stage.clone() {
            Stage::ListRuns => self.list_runs(last_result),
            Stage::ListShards => self.list_shards(last_result),
            Stage::Drive if matches!(last_result, Some(Err(failure)) if self.may_be_limited(failure)) => {
                self.order(Op::SetRunLimit { limit: None }, 0);
            }
            Stage::Drive => self.ask(
                Query::Shards { run: self.first_open(), after: None, status: None, omit_metadata: false, limit: 1000 },
                None,
                Stage::ListShards,
            ),
            Stage::Settle => self.settle(),
            Stage::Converge => self.converge(),
            Stage::ReadRun { run, place } => self.read_run(run, place, last_result),
            Stage::ReadShards { run, place, status } => self.read_shards(run, place, status, last_result),
        }
    }

    fn first_open(&self) -> RunId {
        let first = self.finish.as_ref().and_then(|finish| finish.open.front());
        first.map_or_else(|| self.directory.first_run(), |summary| summary.run.clone())
    }

    /// Starts a read, whose response the stage `then` handles.
    fn ask(&mut self, query: Query, at: Option<usize>, then: Stage) {
        if let Some(finish) = &mut self.finish {
            finish.stage = then;
        }
        let ask = Request::Query { query: ask_of(query), stale: false };
        self.begin(self.options.workers, Draft::new(ask, at));
    }

    fn order(&mut self, op: Op, wait: Nanos) {
        if let Some(finish) = &mut self.finish {
            finish.stage = Stage::Drive;
        }
        let run = self.first_open();
        let command = self.workers[self.options.workers].command(&run, op);
        self.begin(self.options.workers, Draft::submit(command, wait));
    }

    fn list_runs(&mut self, last_result: LastResult) {
        let Some(Ok(Reply::Read { view: Ok(View::Runs { runs, .. }), .. })) = last_result else {
            return self.ask(Query::Runs { after: None, limit: 1000 }, None, Stage::ListRuns);
        };
        let Some(finish) = &mut self.finish else { return };
        finish.recorded_runs = runs.iter().map(|run| run.run.clone()).filter(is_recorded_run).collect();
        // The service would not list a run that it has lost, so add the runs from the history.
        finish.recorded_runs.extend(self.history.standing_runs());
        finish.recorded_runs.sort();
        finish.recorded_runs.dedup();
        finish.open = runs.into_iter().filter(|run| !run.status.is_terminal()).collect();
        if finish.recorded_runs.is_empty() {
            return self.create_run();
        }
        self.next_run();
    }

    /// Creates a run if faults prevented every earlier creation, to show that the nodes serve.
    fn create_run(&mut self) {
        let run = self.directory.first_run();
        let command = self.workers[self.options.workers].command(&run, Op::CreateRun { metadata: Vec::new() });
        self.begin(self.options.workers, Draft::submit(command, 0));
    }

    fn next_run(&mut self) {
        let scanning = self.is_scanning();
        let Some(finish) = &mut self.finish else { return };
        let (stage, pause) = match finish.open.is_empty() {
            false => (Stage::Drive, 0),
            // A scanner may be about to create its run.
            true if scanning => (Stage::ListRuns, POLL_INTERVAL),
            true if self.liveness.is_active() => {
                if self.liveness.has_faults() {
                    self.count_event(Rare::MajorityFinished);
                }
                return self.heal();
            }
            true => (Stage::Settle, 0),
        };
        finish.stage = stage;
        self.queue.after(pause, Event::Finish);
    }

    /// Advances the first unfinished shard. If there is none, ends the run.
    fn list_shards(&mut self, last_result: LastResult) {
        let Some(Ok(Reply::Read { view: Ok(View::Shards { shards, .. }), .. })) = last_result else {
            // A late deletion may have arrived, so list the runs again.
            if let Some(finish) = &mut self.finish {
                finish.stage = Stage::ListRuns;
            }
            return self.queue.after(POLL_INTERVAL, Event::Finish);
        };

        let Some(finish) = &mut self.finish else { return };
        let Some(run) = finish.open.front().cloned() else { return self.next_run() };
        let unfinished = shards.iter().find(|shard| !shard.status.is_terminal());
        let worker = self.workers[self.options.workers].name.clone();

        match unfinished {
            Some(shard) if shard.status == ShardStatus::Parked => {
                self.order(Op::Unpark { shard: shard.shard.clone() }, 0);
            }
            Some(shard) if run.status == RunStatus::Active => {
                let held = self.workers[self.options.workers].lease_on(&shard.shard);
                let live = shard.lease.as_ref().is_some_and(|lease| lease.worker == worker);
                match held.filter(|lease| live && lease.fence == shard.fence) {
                    Some(lease) => self.order(Op::Complete { lease, cursor: None }, 0),
                    None => {
                        let shard = shard.shard.clone();
                        self.order(Op::Acquire { shard, worker, lease_ms: 2_000 }, 3_000 * MILLI);
                    }
                }
            }
            _ if run.status == RunStatus::Active => {
                finish.open.pop_front();
                finish.open.push_front(RunSummary { status: RunStatus::Done, ..run });
                self.order(Op::CompleteRun, 0);
            }
            _ if run.status == RunStatus::Open => {
                finish.open.pop_front();
                finish.open.push_front(RunSummary { status: RunStatus::Done, ..run });
                self.order(Op::CancelRun { reason: "never started".into() }, 0);
            }
            // The request to end the run was sent, so list the runs again.
            _ => {
                finish.stage = Stage::ListRuns;
                self.queue.after(0, Event::Finish);
            }
        }
    }

    /// Waits until every node is ready, has applied the same entries, and is at the highest common cluster level
    /// (format version).
    fn settle(&mut self) {
        let applied: Vec<Option<(u64, bool)>> = self
            .machines
            .iter()
            .map(|m| m.process.as_ref().map(|p| p.group.status()).map(|s| (s.applied, s.ready)))
            .collect();
        let even = applied.windows(2).all(|pair| pair[0] == pair[1]);
        let serves = applied.iter().all(|node| node.is_some_and(|(_, ready)| ready));
        let level = self.options.builds.last();
        let risen = self.machines.iter().all(|m| m.process.as_ref().is_some_and(|p| p.group.level() == level));
        let stopped = self.replacement.is_some() || self.machines.iter().any(|m| !m.is_up());
        if !even || !serves || !risen || stopped {
            return self.queue.after(POLL_INTERVAL, Event::Finish);
        }
        if self.options.builds == Builds::Upgraded {
            self.count_event(Rare::Upgraded);
        }
        self.read_next(0, 0);
    }

    fn read_next(&mut self, run: usize, place: usize) {
        let Some(finish) = &self.finish else { return };
        let (run, place) = if place == self.machines.len() { (run + 1, 0) } else { (run, place) };
        let Some(name) = finish.recorded_runs.get(run).cloned() else { return self.converge() };
        let value = history::run_read(&name, &self.machines[place].name);
        let process = self.workers[self.options.workers].process();
        self.history.invoke(self.queue.now(), process, "read-run", value);
        self.ask_run(run, place, name);
    }

    fn ask_run(&mut self, run: usize, place: usize, name: RunId) {
        self.ask(Query::Run { run: name }, Some(place), Stage::ReadRun { run, place });
    }

    fn recorded_run(&self, run: usize) -> RunId {
        let recorded_runs = self.finish.as_ref().and_then(|finish| finish.recorded_runs.get(run));
        recorded_runs.cloned().unwrap_or_else(|| self.directory.first_run())
    }

    fn read_run(&mut self, run: usize, place: usize, last_result: LastResult) {
        let name = self.recorded_run(run);
        let Some(Ok(Reply::Read { view: Ok(View::Run(summary)), applied })) = last_result else {
            return self.not_read(run, place, name, last_result);
        };
        let query = Query::Shards { run: name, after: None, status: None, omit_metadata: false, limit: 1000 };
        self.ask(query, Some(place), Stage::ReadShards { run, place, status: (summary.status, applied) });
    }

    fn read_shards(&mut self, run: usize, place: usize, status: (RunStatus, u64), last_result: LastResult) {
        let name = self.recorded_run(run);
        let Some(Ok(Reply::Read { view: Ok(View::Shards { shards, .. }), applied })) = last_result else {
            return self.not_read(run, place, name, last_result);
        };
        let sent = history::run_read(&name, &self.machines[place].name);
        let value = history::run_seen(sent, status.0, &shards, applied);
        let process = self.workers[self.options.workers].process();
        self.history.ok(self.queue.now(), process, "read-run", value);
        self.history.at(Some(history::run_log(status.1, applied)));
        self.read_next(run, place + 1);
    }

    /// Retries a read until it gets a response. "Not found" counts as a response, and goes into the history.
    fn not_read(&mut self, run: usize, place: usize, name: RunId, last_result: LastResult) {
        let Some(Err(Failure { reason: reason @ "RUN_NOT_FOUND", place: at, .. })) = last_result else {
            return self.ask_run(run, place, name);
        };
        let sent = history::run_read(&name, &self.machines[place].name);
        let process = self.workers[self.options.workers].process();
        self.history.failed(self.queue.now(), process, "read-run", sent, reason, true);
        self.history.at(at.map(history::log));
        self.read_next(run, place + 1);
    }

    /// Waits until all gossip views are equal, long enough for suspicions to time out. Then records them for the
    /// checker.
    fn converge(&mut self) {
        let now = self.queue.now();
        let Some(finish) = &mut self.finish else { return };
        if !matches!(finish.stage, Stage::Converge) {
            (finish.stage, finish.began) = (Stage::Converge, now);
        }
        let late = now >= finish.began + Excuse::Convergence.length();
        if !late && !self.views_agree() {
            return self.queue.after(8 * POLL_INTERVAL, Event::Finish);
        }
        if !late && self.options.mute && self.muted.is_none() {
            self.finish.iter_mut().for_each(|finish| finish.began = now);
            self.mute();
            return self.queue.after(8 * POLL_INTERVAL, Event::Finish);
        }
        self.read_views();
        self.conclude();
    }

    /// Runs the final checks: every node's full state and disk, the scan, and a restore from the backup.
    fn conclude(&mut self) {
        for machine in &self.machines {
            if let Some(process) = &machine.process {
                process.group.machine().check();
            }
        }
        self.check_ledger();
        for place in 0..self.machines.len() {
            let checked = self.machines[place].disk.check_at_end();
            self.check_node(place, checked);
        }
        self.stranded = self.check_scan();
        if self.violation.is_none()
            && let Err(violation) = self.lose_and_restore()
        {
            self.fail(violation);
        }
        self.done = true;
    }
}
