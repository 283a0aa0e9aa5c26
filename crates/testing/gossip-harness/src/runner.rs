//! One run: start, load under faults, heal, liveness, final reads, stop, judge, report.

mod finish;
mod jobs;
mod results;
mod stage;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::history::Recording;
use gossip_check::judge::{Starvation, Troubles, Validity, Verdict};
use gossip_client::{Client, Options, Tls};
use tokio::sync::watch;

use self::results::{Recalled, Store, Times};
use self::stage::Stage;
use crate::cli::progress::Progress;
use crate::cluster::{Cluster, NodeEnded, Plan, Tuning};
use crate::gate::Gate;
use crate::machine::is_lack;
use crate::recorder::Recorder;
use crate::result::RunResult;
use crate::schedule::{self, Schedule};
use crate::spec::Spec;
use crate::starvation::{self, Monitor};
use crate::store::Folder;
use crate::verdict::{Conditions, RULES};
use crate::workload::{Caller, Duplicates, Kind, Mix, Place, Rotation, Start, Watcher, Worker};
use crate::{logs, mutants};

/// One attempt of a worker.
const ATTEMPT: Duration = Duration::from_secs(1);
/// So many finish at the end what the load left.
const CLOSERS: usize = 8;
/// The lease under which shards are finished at the end.
const CLOSING_LEASE: Duration = Duration::from_secs(10);
/// What came of a run.
#[derive(Debug)]
pub struct Outcome {
    /// With what the harness saw taken in.
    pub validity: Validity,
    /// The judge's, with what went wrong beside the history.
    pub verdict: Verdict,
    /// The summary that `result.json` holds.
    pub result: RunResult,
    /// Where everything is.
    pub folder: PathBuf,
    /// What of it could not be written, and why.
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
    /// The command that repeats it.
    command: String,
}

impl Run {
    /// Draws everything that is drawn.
    pub fn new(spec: Spec) -> Self {
        let mix = spec.workload.mix();
        let mut schedule = spec.schedule();
        if let Some(kept) = &spec.faults {
            schedule.keep(kept);
        }
        let digest = schedule.digest(&mix.intents(spec.seed, spec.concurrency));
        Run { command: spec.command(), spec, mix, schedule, digest }
    }

    /// The digest of schedule and intents.
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// The steps that the nemesis will execute.
    pub fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    /// What is known of the run's conditions before it starts.
    fn conditions(&self) -> Conditions {
        let replayed = self.spec.replay.is_some();
        Conditions { rules: RULES, replayed, must_overlap: self.spec.must_overlap(), ..Conditions::default() }
    }

    /// How many faults are planned.
    pub fn faults(&self) -> usize {
        self.schedule.faults()
    }

    /// Carries it out. `stop` turns true when the user wants it to end early.
    ///
    /// # Errors
    /// The harness could not do its part.
    pub async fn carry_out(&self, stop: watch::Receiver<bool>, progress: &Progress) -> Result<Outcome> {
        let spec = &self.spec;
        let folder = Folder::create(&spec.store, &format!("{}-{}", spec.workload.name(), spec.nemesis.name()))?;
        folder.write("schedule.edn", &self.schedule.to_edn())?;
        progress.print(&format!("{} nodes start; results in {}", spec.nodes, folder.path().display()));
        let binary = spec.binary().map_err(anyhow::Error::msg)?;
        let logs = folder.path().to_owned();
        let mutant = spec.mutant.clone().filter(|mutant| mutants::is_node_bug(mutant));
        let older = spec.old_bin.clone();
        let plan = Plan {
            nodes: spec.nodes,
            binary,
            older,
            mutant,
            tls: spec.tls,
            records_syncs: self.schedule.records_syncs(),
            tuning: Tuning::draw(spec.seed),
            backup: None,
            logs,
        };
        let mut early = stop.clone();
        let started = tokio::select! {
            started = Cluster::start(plan) => started.context("starting the cluster"),
            _ = early.wait_for(|stop| *stop) => Err(anyhow::anyhow!("interrupted while the nodes started")),
        };
        let cluster = match started {
            Ok(cluster) => cluster,
            Err(error) => return self.never_served(&folder, error),
        };
        let recorder = Recorder::start();
        let wall = std::time::SystemTime::now();
        let mut store = Store::begin(self, &folder, &recorder, wall);
        let monitor = Monitor::start();
        let mut stage = Stage::new(self, cluster, recorder, folder.path());
        let measured = stage.play(stop.clone(), progress).await;
        if *stop.borrow() {
            // What was not done cannot be a pass.
            stage.troubles.harness.push(format!("interrupted: it was to run for {} s", spec.time_limit));
        }
        stage.cluster.stop().await;
        let Stage { mut cluster, recorder, mut troubles, steps, mut missed_deadlines, events, .. } = stage;
        troubles.notes.push(format!("tuning: {}", Tuning::draw(spec.seed)));
        let starved = monitor.finish();
        let starvation = starvation::in_history(&starved, starvation::unix_ms(wall));
        missed_deadlines.extend(cluster.stop_timeouts.drain(..).map(|missed| (recorder.now(), missed)));
        for (time, missed) in missed_deadlines {
            match starvation.explain(&missed, time, Starvation::RECOVERY_NS) {
                Some(explained) => troubles.harness.push(explained),
                None => troubles.system.push(missed),
            }
        }
        let ops = recorder.history();
        events.add_history(&ops);
        for name in (0..spec.nodes).map(schedule::node_name) {
            // An unreadable log is reported below.
            events.add_log(&String::from_utf8_lossy(
                &std::fs::read(folder.file(&format!("{name}.log"))).unwrap_or_default(),
            ));
        }
        store.conditions = Conditions { steps, starved, events: events.counts(), ..self.conditions() };
        troubles.system.extend(cluster.deaths().iter().cloned());
        look_at_logs(spec.nodes, &folder, &mut troubles);
        if let Some(lack) = cluster.lack() {
            excuse(&mut troubles, lack);
        }
        let seconds = measured.unwrap_or_else(|error| {
            troubles.harness.push(format!("{error:#}"));
            spec.time_limit as f64
        });
        let times = Times::new(seconds, wall);
        store.end(self, &troubles, times);
        store.judge(self, &Recording { ops, broken_off: None }, troubles, times)
    }

    /// A node that ended by itself before the load is the system's failure, and there is a report of it.
    fn never_served(&self, folder: &Folder, error: anyhow::Error) -> Result<Outcome> {
        let Some(ended) = error.downcast_ref::<NodeEnded>() else { return Err(error) };
        let mut troubles = Troubles { system: vec![format!("{error:#}")], ..Troubles::default() };
        look_at_logs(self.spec.nodes, folder, &mut troubles);
        if let Some(lack) = &ended.lack {
            excuse(&mut troubles, lack.clone());
        }
        let times = Times::new(0.0, std::time::SystemTime::now());
        let mut store = Store::begin(self, folder, &Recorder::start(), std::time::SystemTime::now());
        store.end(self, &troubles, times);
        store.judge(self, &Recording { ops: Vec::new(), broken_off: None }, troubles, times)
    }

    /// A caller of this run. Each has its own connections, processes and draws.
    fn caller(&self, knobs: &Knobs, process: usize, lease: Duration, options: Options) -> Result<Caller> {
        let spec = &self.spec;
        let start = Start {
            endpoints: knobs.nodes.iter().map(|node| node.address.clone()).collect(),
            options,
            tls: knobs.tls.clone(),
            recorder: knobs.recorder.clone(),
            process: i64::try_from(process)?,
            // Behind the workers come the closers, the scans and the watcher.
            step: i64::try_from(spec.concurrency + CLOSERS + 2)?,
            lease,
            seed: spec.seed,
            rate: spec.rate,
            duplicates: knobs.duplicates.clone(),
        };
        Ok(Caller::new(start)?)
    }

    /// Few retries, so that the outcome of a call often stays unknown.
    fn worker_options(&self, retries: u32) -> Options {
        let attempt = ATTEMPT.min(Duration::from_millis(self.spec.workload.lease_ms()) / 2);
        Options { deadline: attempt * 2, attempt, retries, ..Options::default() }
    }

    /// The client that the side load and every other worker share. It is busy enough to use its pipeline.
    fn shared_client(&self, nodes: &[Place], tls: Option<Tls>) -> Result<Client> {
        let endpoints = nodes.iter().map(|node| node.address.clone()).collect();
        Ok(Client::lazy_tls(endpoints, self.worker_options(3), tls)?)
    }

    fn workers(&self, knobs: &Knobs) -> Result<Vec<Worker>> {
        let lease = Duration::from_millis(self.spec.workload.lease_ms());
        let worker = |number: usize| -> Result<Worker> {
            // With one retry, a call often ends with a rejection that follows a lost response.
            let retries = if number % 4 == 1 { 1 } else { 3 };
            let caller = self.caller(knobs, number, lease, self.worker_options(retries))?;
            Ok(Worker {
                number,
                nodes: knobs.nodes.clone(),
                caller: if number.is_multiple_of(2) { caller.with_client(knobs.shared_client.clone()) } else { caller },
                mix: self.mix,
                seed: self.spec.seed,
                rotation: knobs.rotation.clone(),
                gate: knobs.gate.clone(),
                over: knobs.over.subscribe(),
                lease,
            })
        };
        (0..self.spec.concurrency).map(worker).collect()
    }

    /// They finish what the load left; the first one registers and reads as well. Their processes come after the workers'.
    fn closers(&self, knobs: &Knobs) -> Result<Vec<Caller>> {
        let closer = |n| self.caller(knobs, self.spec.concurrency + n, CLOSING_LEASE, Options::default());
        (0..CLOSERS).map(closer).collect()
    }

    /// Watches the gossip, if there is more than one node.
    fn watcher(&self, knobs: &Knobs) -> Result<Option<Watcher>> {
        if self.spec.nodes == 1 {
            return Ok(None);
        }
        // Views are large, and would dominate the history of another workload.
        let interval = Duration::from_millis(if self.spec.workload == Kind::GossipConvergence { 250 } else { 1_000 });
        let options = Options { deadline: ATTEMPT, attempt: ATTEMPT / 2, retries: 0, ..Options::default() };
        let caller = self.caller(knobs, self.spec.concurrency + CLOSERS + 1, CLOSING_LEASE, options)?;
        Ok(Some(Watcher::new(caller, knobs.nodes.clone(), interval)))
    }
}

/// Judges a stored run again and writes its reports anew.
///
/// # Errors
/// The folder holds no run, or one that cannot be read.
pub fn analyze(folder: &Path) -> Result<Outcome> {
    let folder = Folder::open(folder)?;
    let Recalled { run, mut troubles, times, conditions, ended } = results::recall(&folder)?;
    let mut recording = results::recall_history(&folder)?;
    if !ended {
        look_at_logs(run.spec.nodes, &folder, &mut troubles);
        recording
            .broken_off
            .get_or_insert_with(|| "the harness was ended before the run was over, or its disk was full".into());
    }
    let mut store = Store::of(folder, conditions);
    store.keep_original_reports();
    store.judge(&run, &recording, troubles, times)
}

/// Whether this is the history of a run that did not come to its end, or has not yet.
pub fn is_unfinished(history: &Path) -> bool {
    results::is_unfinished(history)
}

/// What the parts of a run share.
#[derive(Debug)]
struct Knobs {
    recorder: Recorder,
    nodes: Vec<Place>,
    tls: Option<Tls>,
    shared_client: Client,
    gate: Gate,
    duplicates: Duplicates,
    rotation: Rotation,
    over: watch::Sender<bool>,
}

/// Takes in what no sound node logs. What the machine had no room for is not the node's.
fn look_at_logs(nodes: usize, folder: &Folder, troubles: &mut Troubles) {
    for name in (0..nodes).map(schedule::node_name) {
        let (lines, count) = match logs::bad_lines(&folder.file(&format!("{name}.log"))) {
            Ok(found) => found,
            Err(error) => {
                troubles.harness.push(format!("{error:#}"));
                continue;
            }
        };
        let kept = lines.len();
        let (lacks, bad): (Vec<String>, Vec<String>) = lines.into_iter().partition(|line| is_lack(line));
        troubles.harness.extend(lacks.iter().map(|line| format!("{name}.log:{line}")));
        troubles.system.extend(bad.iter().map(|line| format!("{name}.log:{line}")));
        if count > kept && !bad.is_empty() {
            troubles.system.push(format!("{name}.log: {} more", count - kept));
        }
    }
}

/// If the machine ran out of a resource, other failures cannot be blamed on the service.
fn excuse(troubles: &mut Troubles, lack: String) {
    troubles.harness.push(format!("the machine had no more to give: {lack}"));
    troubles.harness.append(&mut troubles.system);
}
