//! One test run: start the cluster, apply load and faults, heal the faults, check liveness,
//! read the final state, and write the reports.

mod at_rest;
mod digest;
mod evidence;
mod finish;
mod programs;
mod results;
mod stage;
#[cfg(test)]
mod table;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use gossip_check::history::{Op, Recording};
use gossip_check::judge::{Diagnostics, Validity};
use gossip_client::{Client, Options, Tls};
use gossip_testkit::calls::{Caller, Duplicates, NodeAddress, Start, Watcher};
use gossip_testkit::mutants;
use gossip_testkit::record::finding::{Exemption, NodeCheck, NodeFailure};
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::record::result::RunResult;
use gossip_testkit::record::store::{BUILD_FILE, Folder};
use gossip_testkit::schedule::{self, Schedule};
use gossip_testkit::workload::{Kind, Mix};
use tokio::sync::watch;

use self::results::{Store, StoredRun, Times};
use self::stage::Stage;
use crate::cluster::logs;
use crate::cluster::{Cluster, Node, NodeEnded, Plan};
use crate::load::gate::PauseBarrier;
use crate::load::workers::{Lifecycle, Rotation, Worker};
use crate::run::progress::Progress;
use crate::run::spec::Spec;
use crate::run::starvation::{self, Measured, Monitor};
use crate::run::verdict::Conditions;

/// The timeout for one attempt of a worker's call.
const ATTEMPT: Duration = Duration::from_secs(1);
/// The number of clients that finish the remaining shards after the load.
const FINISHERS: usize = 8;
/// The lease duration used to finish the remaining shards at the end.
const FINISHING_LEASE: Duration = Duration::from_secs(10);

/// The outcome of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The summary that `result.json` holds.
    pub result: RunResult,
    /// The folder of the results.
    pub folder: PathBuf,
    /// The errors for files that could not be written.
    pub unwritten: Vec<String>,
    /// The report, as printed.
    pub report: String,
}

/// A run that is prepared but not started.
#[derive(Debug)]
pub struct Run {
    spec: Spec,
    mix: Mix,
    schedule: Schedule,
    digest: String,
    /// The command that repeats the run.
    command: String,
}

impl Run {
    /// Generates the schedule and the sessions from the seed.
    pub fn new(spec: Spec) -> Self {
        let mix = spec.workload.mix();
        let mut schedule = spec.schedule();
        if let Some(kept) = &spec.faults {
            schedule.keep(kept);
        }
        let digest = schedule.digest(&mix.intents(spec.seed, spec.concurrency));
        Run { command: spec.command(), spec, mix, schedule, digest }
    }

    /// The digest of the schedule and the planned operations.
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// The steps that the nemesis will execute.
    pub fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    /// The conditions that are known before the run starts.
    fn conditions(&self) -> Conditions {
        let replayed = self.spec.replay.is_some();
        let election_timeout_ms = self.spec.election_timeout_ms();
        Conditions { replayed, election_timeout_ms, must_overlap: self.spec.must_overlap(), ..Conditions::default() }
    }

    /// How many faults are planned.
    pub fn faults(&self) -> usize {
        self.schedule.faults()
    }

    /// Executes the run. `stop` becomes true when the user interrupts it.
    ///
    /// # Errors
    /// The harness failed.
    pub async fn execute(&self, stop: watch::Receiver<bool>, progress: &Progress) -> Result<Outcome> {
        let folder = self.create_folder(progress)?;
        let cluster = match self.start_cluster(&folder, stop.clone()).await {
            Ok(cluster) => cluster,
            Err(error) => return self.never_served(&folder, error),
        };

        let recorder = Recorder::start();
        let wall = SystemTime::now();
        let mut store = Store::begin(self, &folder, &recorder, wall);
        let monitor = Monitor::start(Some(cluster.watchdog.clone()));

        let mut stage = Stage::new(self, cluster, recorder, folder.path(), stop, progress);
        let played = stage.play().await;
        stage.stop_cluster().await;
        store.put("executed.edn", Ok(stage.executed.to_edn()));

        let measured = monitor.finish();
        let ops = stage.recorder.history();
        self.collect_diagnostics(&mut stage, &folder, &measured, wall);
        store.conditions = self.final_conditions(&stage, &folder, &ops, measured);

        let Stage { cluster, mut diagnostics, .. } = stage;
        let seconds = played.unwrap_or_else(|error| {
            diagnostics.harness.push(format!("{error:#}"));
            self.spec.time_limit as f64
        });
        let times = Times::new(seconds, wall);
        store.end(self, &diagnostics, times);

        // Concurrent runs share the runtime, and a blocked thread would look like an outage in their histories.
        tokio::task::block_in_place(|| {
            let mut outcome = store.judge(self, &Recording { ops, ..Recording::default() }, diagnostics, times)?;
            archive_data_if_failed(&cluster, &mut outcome);
            Ok(outcome)
        })
    }

    /// Creates the folder of the results, stores the schedule in it, and announces the run.
    fn create_folder(&self, progress: &Progress) -> Result<Folder> {
        let spec = &self.spec;
        let folder = Folder::create(&spec.store, &format!("{}-{}", spec.workload.name(), spec.nemesis.name()))?;
        folder.write("schedule.edn", &self.schedule.to_edn())?;
        progress.print(&format!("starting {} nodes; results in {}", spec.nodes, folder.path().display()));
        if spec.settings.is_some() {
            spec.local_notes().iter().for_each(|note| progress.print(note));
        }
        Ok(folder)
    }

    async fn start_cluster(&self, folder: &Folder, mut stop: watch::Receiver<bool>) -> Result<Cluster> {
        let spec = &self.spec;
        let binary = spec.binary().map_err(anyhow::Error::msg)?;
        folder.write(BUILD_FILE, &spec.build().map_err(anyhow::Error::msg)?)?;

        let logs = folder.path().to_owned();
        let mutant = spec.mutant.clone().filter(|mutant| mutants::is_node_bug(mutant));
        let older = spec.old_bin.clone();
        let plan = Plan {
            nodes: spec.nodes,
            binary,
            older,
            mutant,
            tls: spec.tls,
            hold_level: spec.hold_level,
            records_syncs: self.schedule.records_syncs(),
            fault_points: self.schedule.arms_points(),
            variables: spec.local_variables(),
            backup: None,
            logs,
        };

        tokio::select! {
            started = Cluster::start(plan) => started.context("starting the cluster"),
            _ = stop.wait_for(|stop| *stop) => Err(anyhow::anyhow!("interrupted while the nodes started")),
        }
    }

    /// Adds the run's notes, and the nodes' exits, missed deadlines and logged errors.
    fn collect_diagnostics(&self, stage: &mut Stage<'_>, folder: &Folder, measured: &Measured, wall: SystemTime) {
        let Stage { cluster, recorder, diagnostics, missed_deadlines, .. } = stage;
        diagnostics.notes.extend(self.spec.local_notes());
        let mut node_failures = cluster.deaths().to_vec();

        let starvation = starvation::in_history(&measured.periods, &measured.node_load, starvation::unix_ms(wall));
        missed_deadlines.extend(cluster.stop_timeouts.drain(..).map(|missed| (recorder.now(), missed)));
        for (time, missed) in missed_deadlines.drain(..) {
            match starvation.explain(&missed.message, time) {
                Some(explained) => diagnostics.missing_evidence.push(explained),
                None => node_failures.push(missed),
            }
        }

        node_failures.extend(check_logs(self.spec.nodes, folder, diagnostics));
        add_node_failures(diagnostics, node_failures, cluster.resource_shortage());
    }

    /// Counts the rare events and the coverage, and checks the stopped nodes' databases.
    fn final_conditions(&self, stage: &Stage<'_>, folder: &Folder, ops: &[Op], measured: Measured) -> Conditions {
        let nodes = &stage.cluster.nodes;
        // `check_logs` reports an unreadable log.
        let read_log = |node: &Node| std::fs::read(folder.file(&format!("{}.log", node.name))).unwrap_or_default();
        let logs: Vec<String> = nodes.iter().map(|node| String::from_utf8_lossy(&read_log(node)).into()).collect();
        stage.events.add_history(ops);
        logs.iter().for_each(|log| stage.events.add_log(log));

        let mut checkers = stage.checkers.clone();
        tokio::task::block_in_place(|| at_rest::check_databases(nodes, &logs, &mut checkers));

        Conditions {
            steps: stage.steps,
            starved: measured.periods,
            delays: measured.delays,
            node_load: measured.node_load,
            events: stage.events.counts(),
            coverage: stage.coverage.counts(ops),
            checkers,
            ..self.conditions()
        }
    }

    /// Reports a node that exited before the load as a failure of the service.
    fn never_served(&self, folder: &Folder, error: anyhow::Error) -> Result<Outcome> {
        let Some(ended) = error.downcast_ref::<NodeEnded>() else { return Err(error) };
        let mut diagnostics = Diagnostics::default();
        let mut failures = vec![NodeFailure::of(NodeCheck::Starts, format!("{error:#}"))];
        failures.extend(check_logs(self.spec.nodes, folder, &mut diagnostics));
        add_node_failures(&mut diagnostics, failures, ended.resource_shortage.clone());
        let times = Times::new(0.0, SystemTime::now());
        let mut store = Store::begin(self, folder, &Recorder::start(), SystemTime::now());
        store.end(self, &diagnostics, times);
        store.judge(self, &Recording::default(), diagnostics, times)
    }

    /// Creates a caller with its own connections, process numbers and random streams.
    fn caller(&self, shared: &Shared, process: usize, lease: Duration, options: Options) -> Result<Caller> {
        let spec = &self.spec;
        let start = Start {
            endpoints: shared.nodes.iter().map(|node| node.address.clone()).collect(),
            options,
            tls: shared.tls.clone(),
            recorder: shared.recorder.clone(),
            process: i64::try_from(process)?,
            step: process_step(spec)?,
            lease,
            seed: spec.seed,
            rate: spec.rate,
            duplicates: shared.duplicates.clone(),
        };
        Ok(Caller::new(start)?)
    }

    /// Client options with few retries, so that the outcome of a call often stays unknown.
    fn worker_options(&self, retries: u32) -> Options {
        let attempt = ATTEMPT.min(Duration::from_millis(self.spec.workload.lease_ms()) / 2);
        Options { deadline: attempt * 2, attempt, retries, ..Options::default() }
    }

    /// The client shared by the background load and every second worker. It is busy enough to use its pipeline.
    fn shared_client(&self, nodes: &[NodeAddress], tls: Option<Tls>) -> Result<Client> {
        let endpoints = nodes.iter().map(|node| node.address.clone()).collect();
        Ok(Client::lazy_tls(endpoints, self.worker_options(3), tls)?)
    }

    fn workers(&self, shared: &Shared) -> Result<Vec<Worker>> {
        let lease = Duration::from_millis(self.spec.lease_ms());
        let worker = |number: usize| -> Result<Worker> {
            // With one retry, a call often ends with a rejection that follows a lost response.
            let retries = if number % 4 == 1 { 1 } else { 3 };
            let caller = self.caller(shared, number, lease, self.worker_options(retries))?;
            Ok(Worker {
                number,
                nodes: shared.nodes.clone(),
                caller: if number.is_multiple_of(2) {
                    caller.with_client(shared.shared_client.clone())
                } else {
                    caller
                },
                mix: self.mix,
                seed: self.spec.seed,
                rotation: shared.rotation.clone(),
                gate: shared.gate.clone(),
                load_ended: shared.load_ended.subscribe(),
                lease,
            })
        };
        (0..self.spec.concurrency).map(worker).collect()
    }

    /// The clients that finish the remaining shards. The first also creates the initial runs and does the final reads.
    fn finishers(&self, shared: &Shared) -> Result<Vec<Caller>> {
        let finisher = |n| self.caller(shared, self.spec.concurrency + n, FINISHING_LEASE, Options::default());
        (0..FINISHERS).map(finisher).collect()
    }

    fn lifecycle(&self, shared: &Shared) -> Result<Lifecycle> {
        let lease = Duration::from_millis(self.spec.lease_ms());
        let caller = self.caller(shared, self.spec.concurrency + FINISHERS + 2, lease, self.worker_options(3))?;
        Ok(Lifecycle { caller, rotation: shared.rotation.clone(), load_ended: shared.load_ended.subscribe() })
    }

    /// Watches the gossip, if there is more than one node.
    fn watcher(&self, shared: &Shared) -> Result<Option<Watcher>> {
        if self.spec.nodes == 1 {
            return Ok(None);
        }
        // Gossip views are large, and would dominate the history of any other workload.
        let interval = Duration::from_millis(if self.spec.workload == Kind::GossipConvergence { 250 } else { 1_000 });
        let options = Options { deadline: ATTEMPT, attempt: ATTEMPT / 2, retries: 0, ..Options::default() };
        let caller = self.caller(shared, self.spec.concurrency + FINISHERS + 1, FINISHING_LEASE, options)?;
        Ok(Some(Watcher::new(caller, shared.nodes.clone(), interval)))
    }
}

/// Process numbers are assigned to the workers, then the clients that finish remaining shards,
/// the real programs, the watcher and the lifecycle load. Each adds this step to get a new one.
fn process_step(spec: &Spec) -> Result<i64> {
    Ok(i64::try_from(spec.concurrency + FINISHERS + 3)?)
}

/// Checks a stored run again and rewrites its reports.
///
/// # Errors
/// The folder contains no run, or the run cannot be read.
pub fn analyze(folder: &Path) -> Result<Outcome> {
    let folder = Folder::open(folder)?;
    let StoredRun { run, mut diagnostics, times, conditions, ended } = results::read_stored_run(&folder)?;
    let mut recording = results::read_history(&folder)?;
    if !ended {
        let bad_lines = check_logs(run.spec.nodes, &folder, &mut diagnostics);
        diagnostics.system.extend(bad_lines.into_iter().map(|line| line.message));
        recording
            .truncated
            .get_or_insert_with(|| "the harness was killed before the run finished, or its disk was full".into());
    }
    let mut store = Store::of(folder, conditions);
    store.keep_original_reports();
    store.judge(&run, &recording, diagnostics, times)
}

/// Whether this history belongs to a run that was interrupted or is still in progress.
pub fn is_unfinished(history: &Path) -> bool {
    results::is_unfinished(history)
}

/// The state that the tasks of a run share.
#[derive(Debug)]
struct Shared {
    recorder: Recorder,
    nodes: Vec<NodeAddress>,
    tls: Option<Tls>,
    shared_client: Client,
    gate: PauseBarrier,
    duplicates: Duplicates,
    rotation: Rotation,
    load_ended: watch::Sender<bool>,
}

fn archive_data_if_failed(cluster: &Cluster, outcome: &mut Outcome) {
    if outcome.result.verdict == Validity::False {
        let errors = cluster.nodes.iter().filter_map(|node| node.archive_data(&outcome.folder).err());
        outcome.unwritten.extend(errors.map(|error| format!("{error:#}")));
    }
}

/// Returns the panics and errors in the nodes' logs.
fn check_logs(nodes: usize, folder: &Folder, diagnostics: &mut Diagnostics) -> Vec<NodeFailure> {
    let mut bad = Vec::new();
    for name in (0..nodes).map(schedule::node_name) {
        match logs::bad_lines(&folder.file(&format!("{name}.log"))) {
            Ok((lines, count)) => {
                bad.extend(lines.iter().map(|line| format!("{name}.log:{line}")));
                bad.extend((count > lines.len()).then(|| format!("{name}.log: {} more", count - lines.len())));
            }
            Err(error) => diagnostics.harness.push(format!("{error:#}")),
        }
    }
    bad.into_iter().map(|line| NodeFailure::of(NodeCheck::CleanLog, line)).collect()
}

/// Failures of nodes are violations, unless the harness measured that a resource had run out. They are then
/// unexplained, because the nodes may have used it up.
fn add_node_failures(diagnostics: &mut Diagnostics, failures: Vec<NodeFailure>, resource_shortage: Option<String>) {
    let messages = failures.into_iter().map(|failure| failure.message);
    if Exemption::ResourceShortage.applies_if(resource_shortage.is_some()) {
        diagnostics.out_of_resources = true;
        diagnostics.harness.extend(resource_shortage.map(|what| format!("the machine ran out of resources: {what}")));
        diagnostics.harness.extend(messages);
    } else {
        diagnostics.system.splice(..0, messages);
    }
}
