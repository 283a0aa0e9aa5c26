//! The phases of a run, after the cluster has started.

#[cfg(test)]
mod table;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::allowances::GOSSIP_ROUND_NS;
use gossip_check::judge::{Checker, Diagnostics, Validity};
use gossip_client::Client;
use gossip_testkit::calls::{Caller, Duplicates, NodeAddress, Watcher};
use gossip_testkit::contract::{self, Contract};
use gossip_testkit::record::coverage::Coverage;
use gossip_testkit::record::events::{Event, Events};
use gossip_testkit::record::finding::{Finding, NodeCheck, NodeFailure};
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::schedule::{Action, Schedule};
use gossip_testkit::workload::Kind;
use gossip_testkit::{mutants, quiet};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::programs::Programs;
use super::{FINISHERS, Run, Shared, add_node_failures, at_rest, digest, evidence, finish};
use crate::cluster::{Cluster, Node, NodeEnded, NotServing};
use crate::load::gate::PauseBarrier;
use crate::load::rate_limiter::RateLimiter;
use crate::load::scan::{self, Scanning};
use crate::load::side_load::flood::Flood;
use crate::load::side_load::{self, SideLoad, restore};
use crate::load::workers::{Rotation, register};
use crate::run::nemesis::Nemesis;
use crate::run::progress::Progress;
use crate::run::verdict::{Steps, of_load};

/// The time limit for recovery after the faults end.
const LIVENESS: Duration = Duration::from_secs(60);
/// How long each remaining phase waits once a node has crashed.
const AFTER_A_CRASH: Duration = Duration::from_secs(5);
/// How long the load continues after the recovery, while the history lacks a required event.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for all gossip views to converge after the last change.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(15);

/// The clients that outlive the load: those that finish the shards, and a few of the harness's own.
const IDLE_CLIENTS: usize = FINISHERS + 8;

/// A run in progress.
pub(super) struct Stage<'a> {
    run: &'a Run,
    pub(super) cluster: Cluster,
    pub(super) recorder: Recorder,
    pub(super) diagnostics: Diagnostics,
    /// Missed deadlines with their times. They count as service failures, unless the machine was starved of CPU.
    pub(super) missed_deadlines: Vec<(i64, NodeFailure)>,
    pub(super) steps: Option<Steps>,
    /// The schedule with the nodes that were really hit.
    pub(super) executed: Schedule,
    pub(super) events: Events,
    pub(super) coverage: Coverage,
    pub(super) checkers: Vec<Checker>,
    /// The folder of the results.
    folder: PathBuf,
    /// Becomes true when the user interrupts the run.
    stop: watch::Receiver<bool>,
    progress: &'a Progress,
}

/// Everything that sends requests during the faults.
struct Loads {
    workload: Workload,
    side_load: SideLoad,
    contract: Contract,
    flood: Option<Flood>,
    programs: Option<Programs>,
    /// The schedule's times count from here.
    begun: Instant,
}

/// The outcome of healing the faults.
struct Recovery {
    /// Why the nodes cannot be required to serve.
    remaining_fault: Option<String>,
    /// How long each later phase waits for the nodes.
    timeout: Duration,
}

impl<'a> Stage<'a> {
    pub(super) fn new(
        run: &'a Run,
        cluster: Cluster,
        recorder: Recorder,
        folder: &Path,
        stop: watch::Receiver<bool>,
        progress: &'a Progress,
    ) -> Self {
        let diagnostics = Diagnostics::default();
        Stage {
            run,
            cluster,
            coverage: Coverage::new(recorder.clone()),
            checkers: Vec::new(),
            recorder,
            diagnostics,
            missed_deadlines: Vec::new(),
            steps: None,
            executed: run.schedule.clone(),
            events: Events::default(),
            folder: folder.to_owned(),
            stop,
            progress,
        }
    }

    /// Runs all phases. Returns the duration of the load in seconds.
    pub(super) async fn play(&mut self) -> Result<f64> {
        let shared = self.shared_state()?;
        let mut finishers = self.run.finishers(&shared)?;
        register_shards(&mut finishers[0], &shared).await?;
        let mut loads = self.start_loads(&shared).await?;

        let mut nemesis = self.nemesis(&shared);
        let seconds = self.inject_faults(&mut nemesis, loads.begun).await;

        // The load continues, so that clients observe the recovery.
        let Recovery { remaining_fault, timeout } = self.heal_faults(&mut nemesis, &mut loads).await;
        self.wait_for_evidence(timeout).await;
        nemesis.healed(remaining_fault.as_deref());

        let mut watcher = self.stop_workload(&shared, &mut loads, timeout).await;
        self.finish_and_read_shards(&shared, &mut finishers, timeout).await;
        self.finish_processes(&mut loads).await;

        let serves = !self.has_failed() && remaining_fault.is_none();
        self.finish_side_loads(loads, finishers[0].client(), serves).await;
        if serves {
            self.check_idle_cluster(watcher.as_mut()).await;
        }

        // Done last, because gossip views differ while any writes are in progress.
        if let Some(watcher) = watcher {
            self.read_final_views(watcher, timeout.min(GOSSIP_TIMEOUT)).await;
        }
        Ok(seconds)
    }

    fn shared_state(&self) -> Result<Shared> {
        let address = |node: &Node| NodeAddress { name: node.name.clone(), address: node.address.to_string() };
        let nodes: Vec<NodeAddress> = self.cluster.nodes.iter().map(address).collect();
        Ok(Shared {
            recorder: self.recorder.clone(),
            shared_client: self.run.shared_client(&nodes, self.cluster.tls.clone())?,
            nodes,
            tls: self.cluster.tls.clone(),
            gate: PauseBarrier::default(),
            duplicates: Duplicates::default(),
            rotation: Rotation::new(&self.run.mix),
            load_ended: watch::channel(false).0,
        })
    }

    async fn start_loads(&self, shared: &Shared) -> Result<Loads> {
        let spec = &self.run.spec;
        let limit = Duration::from_secs(spec.time_limit);
        let flood = self.flood(shared, limit).await?;
        let scanning = self.scanning(shared)?;
        let workload = Workload::start(self.run, shared, scanning)?;

        let side_load = SideLoad::start(&side_load::Context {
            client: shared.shared_client.clone(),
            nodes: shared.nodes.clone(),
            tls: shared.tls.clone(),
            recorder: self.recorder.clone(),
            events: self.events.clone(),
            coverage: self.coverage.clone(),
            seed: spec.seed,
            link_rate: self.run.schedule.narrowest_links(),
            forwards: self.run.schedule.arms_points(),
            certs: self.cluster.certs_folder(),
            load_ended: shared.load_ended.subscribe(),
        });
        let contract = Contract::start(contract::Settings {
            nodes: shared.nodes.clone(),
            certs: self.cluster.certs_folder(),
            seed: spec.seed,
            coverage: self.coverage.clone(),
            over: shared.load_ended.subscribe(),
        })?;

        let begun = Instant::now();
        let programs =
            Programs::start(spec, &self.cluster, &self.recorder, &self.events, &self.folder, LIVENESS).await?;
        Ok(Loads { workload, side_load, contract, flood, programs, begun })
    }

    fn nemesis(&self, shared: &Shared) -> Nemesis {
        let Shared { gate, duplicates, .. } = shared;
        Nemesis::new(&self.run.schedule, self.recorder.clone(), self.coverage.clone(), gate.clone(), duplicates.clone())
    }

    /// Executes the schedule, until the time limit or an interruption. Returns the seconds since `begun`.
    async fn inject_faults(&mut self, nemesis: &mut Nemesis, begun: Instant) -> f64 {
        let spec = &self.run.spec;
        let limit = Duration::from_secs(spec.time_limit);
        let faults = async {
            nemesis.run(&mut self.cluster, begun, begun + limit + spec.max_extension()).await;
            tokio::time::sleep_until(begun + limit).await;
        };
        tokio::select! {
            () = faults => {}
            _ = self.stop.wait_for(|stop| *stop) => {
                self.progress.print("stopping early; the history so far will be checked");
            }
            () = self.progress.follow(begun, limit, || self.recorder.counts()) => {}
        }

        self.diagnostics.system.extend(nemesis.violations().iter().map(|violation| violation.message.clone()));
        self.steps = Some(nemesis.steps());
        self.executed = nemesis.executed().clone();
        begun.elapsed().as_secs_f64()
    }

    /// Ends all faults, and waits until every node serves.
    async fn heal_faults(&mut self, nemesis: &mut Nemesis, loads: &mut Loads) -> Recovery {
        self.progress
            .print(&format!("healing the faults; every node must serve again within {} s", LIVENESS.as_secs()));
        if let Some(programs) = &mut loads.programs {
            programs.end_partitions().await;
        }
        let remaining_fault = nemesis.end_faults(&mut self.cluster).err().map(|error| format!("{error:#}"));

        // If every node has died, none will respond.
        let are_gone = !(0..self.run.spec.nodes).any(|node| self.cluster.is_running(node));
        let timeout = if are_gone { Duration::ZERO } else { LIVENESS };
        if let Some(why) = &remaining_fault {
            self.diagnostics.harness.push(format!("failed to heal the faults: {why}"));
            return Recovery { remaining_fault, timeout };
        }
        self.await_recovery(nemesis, timeout).await
    }

    async fn await_recovery(&mut self, nemesis: &Nemesis, mut timeout: Duration) -> Recovery {
        let Err(error) = nemesis.recovery(&mut self.cluster, timeout).await else {
            return Recovery { remaining_fault: None, timeout };
        };

        let problem = format!("after healing the faults: {error:#}");
        self.progress.print(&problem);
        if error.is::<NodeEnded>() {
            // The run has failed, and the node will not return.
            timeout = timeout.min(AFTER_A_CRASH);
        }
        self.missed_deadlines.push((self.recorder.now(), NodeFailure::of(NodeCheck::Recovers, problem)));

        // Liveness is not required if the machine has run out of resources.
        Recovery { remaining_fault: self.cluster.resource_shortage(), timeout }
    }

    /// Waits until the history has the events that a pass requires.
    async fn wait_for_evidence(&mut self, timeout: Duration) {
        // `--faults` may have left fewer nemeses than were named.
        let wanted = of_load(self.run.spec.workload, self.run.schedule.nemesis());
        tokio::select! {
            () = evidence::wait_for(&self.recorder, &wanted, timeout.min(EVIDENCE_TIMEOUT)) => {}
            _ = self.stop.wait_for(|stop| *stop) => {}
        }
    }

    /// Waits for the last calls of the workers. Returns the gossip watcher, which is still needed.
    async fn stop_workload(&mut self, shared: &Shared, loads: &mut Loads, timeout: Duration) -> Option<Watcher> {
        shared.load_ended.send_replace(true);
        let watcher = loads.workload.end(&mut self.diagnostics).await;
        // A duplicate may be delayed by 1.5 lease durations, and is then retried.
        self.diagnostics.harness.extend(shared.duplicates.end(timeout).await);
        watcher
    }

    async fn finish_and_read_shards(&self, shared: &Shared, finishers: &mut [Caller], timeout: Duration) {
        self.progress.print("finishing all shards and reading from every node");
        let final_phase = finish::FinalPhase { nodes: &shared.nodes, rotation: &shared.rotation, limit: timeout };
        final_phase.drive(finishers).await;
        final_phase.final_reads(&mut finishers[0]).await;
    }

    /// Lets the real `gossipctl` and scanner processes finish their work.
    async fn finish_processes(&mut self, loads: &mut Loads) {
        if let Some(programs) = loads.programs.take() {
            self.progress.print("letting the gossipctl processes finish, and reading their outcomes");
            match programs.finish().await {
                Ok(findings) => self.report(findings),
                Err(error) => self.diagnostics.harness.push(format!("the gossipctl processes: {error:#}")),
            }
        }

        if let Some(scanning) = loads.workload.scanning(&mut self.diagnostics).await {
            self.progress.print("finishing the last scan and reading all reports");
            let (panics, problem) = scanning.settle(LIVENESS).await;
            self.report(panics);
            self.diagnostics.harness.extend(problem);
        }
    }

    /// Collects their findings. Their final checks run only if the cluster `serves`.
    async fn finish_side_loads(&mut self, loads: Loads, client: &Client, serves: bool) {
        let (violations, errors) = loads.side_load.finish(serves.then_some(client)).await;
        self.report(violations);
        self.diagnostics.harness.extend(errors);

        if let Some(flood) = loads.flood {
            flood.finish(serves, &mut self.diagnostics).await;
        }
        self.checkers.extend(loads.contract.finish().await);
    }

    /// Checks the membership, the replicas' states, the nodes' activity without load, and a restore.
    async fn check_idle_cluster(&mut self, watcher: Option<&mut Watcher>) {
        let spec = &self.run.spec;
        self.checkers.extend(self.cluster.repeat_changes().await);
        self.checkers.extend(digest::compare(&self.cluster).await);

        if spec.time_limit >= quiet::MIN_TIME_LIMIT_S && !*self.stop.borrow() {
            self.progress.print("waiting until the nodes are at rest");
            if let Some(watcher) = watcher {
                // Invariant A5 compares these terms with the final ones.
                watcher.publications().await;
            }
            self.checkers.push(at_rest::check(&self.cluster, IDLE_CLIENTS).await);
        }

        if spec.workload.restores() && !*self.stop.borrow() {
            self.progress.print("restoring a second cluster from a backup");
            self.restore().await;
        }
    }

    /// Stops the nodes, also if a phase has failed.
    pub(super) async fn stop_cluster(&mut self) {
        if *self.stop.borrow() {
            // An incomplete run must not be reported as valid.
            let gap = format!("interrupted before the time limit of {} s", self.run.spec.time_limit);
            self.diagnostics.missing_evidence.push(gap);
        }
        self.cluster.stop().await;
    }

    fn report(&mut self, findings: Vec<Finding>) {
        for finding in findings {
            finding.report(&mut self.checkers, &mut self.diagnostics);
        }
    }

    fn has_failed(&self) -> bool {
        !self.diagnostics.system.is_empty()
            || !self.missed_deadlines.is_empty()
            || self.checkers.iter().any(|checker| checker.validity == Validity::False)
    }

    async fn restore(&mut self) {
        match restore::check(&self.cluster, &self.folder).await {
            Ok(violations) => {
                self.events.add(Event::BackupRestored);
                self.report(violations);
            }
            Err(error) => self.report_restore_error(&error),
        }
    }

    fn report_restore_error(&mut self, error: &anyhow::Error) {
        let problem = format!("restoring a backup: {error:#}");
        if error.is::<NotServing>() {
            self.missed_deadlines.push((self.recorder.now(), NodeFailure::of(NodeCheck::RestoreServes, problem)));
            return;
        }

        let resource_shortage = match error.downcast_ref::<NodeEnded>() {
            Some(ended) => ended.resource_shortage.clone(),
            None => self.cluster.machine.resource_shortage(false),
        };
        let failure = NodeFailure::of(NodeCheck::Restores, problem);
        add_node_failures(&mut self.diagnostics, vec![failure], resource_shortage);
    }

    /// Starts the flood, if the run has one. Its quota is full before the first fault.
    async fn flood(&self, shared: &Shared, limit: Duration) -> Result<Option<Flood>> {
        let Some(callers) = self.run.spec.flood else { return Ok(None) };
        let endpoints: Vec<String> = shared.nodes.iter().map(|node| node.address.clone()).collect();
        let flood = Flood::start(&endpoints, shared.tls.as_ref(), callers, limit, &shared.load_ended.subscribe()).await;
        flood.map(Some).context("filling the flooding tenant's quota")
    }

    /// Prepares the scanners, if the workload has any.
    fn scanning(&self, shared: &Shared) -> Result<Option<Scanning>> {
        let spec = &self.run.spec;
        if spec.workload != Kind::ScanExactlyOnce {
            return Ok(None);
        }
        // Scanner faults may use the client links only if the schedule has no client faults, which need sole control of
        // them.
        let are_links_free = !self.run.schedule.has(|action| matches!(action, Action::StartClientFault(..)));
        let setting = scan::ScanSettings {
            binary: scan::binary(&spec.binary().map_err(anyhow::Error::msg)?),
            mutant: spec.mutant.clone().filter(|mutant| mutants::is_of_scanner(mutant)),
            endpoints: shared.nodes.iter().map(|node| node.address.clone()).collect(),
            tls: self.cluster.tls.clone(),
            environment: self.cluster.environment(),
            links: if are_links_free { self.cluster.wiring.client_links() } else { Vec::new() },
            recorder: self.recorder.clone(),
            process: i64::try_from(spec.concurrency + FINISHERS)?,
            seed: spec.seed,
            loses_power: self.run.schedule.loses_power(),
            folder: self.folder.clone(),
        };
        Scanning::new(setting).map(Some)
    }

    async fn read_final_views(&mut self, mut watcher: Watcher, timeout: Duration) {
        let (took, duplicate_members) = watcher.settle(timeout).await;
        self.diagnostics.system.extend(duplicate_members);
        self.diagnostics.notes.push(match took {
            Some(took) => {
                let seconds = took.as_secs_f64();
                let rounds = took.as_nanos() as f64 / GOSSIP_ROUND_NS as f64;
                format!("gossip: after the last change, all views converged within {seconds:.1} s ({rounds:.1} rounds)")
            }
            None => format!("gossip: after the last change, the views did not converge within {timeout:?}"),
        });
    }
}

async fn register_shards(caller: &mut Caller, shared: &Shared) -> Result<()> {
    register(caller, &shared.rotation).await.map_err(anyhow::Error::msg).context("registering the shards")
}

/// The tasks of the selected workload.
struct Workload {
    workers: JoinSet<()>,
    watcher: Option<JoinHandle<Watcher>>,
    scanning: Option<JoinHandle<Scanning>>,
}

impl Workload {
    fn start(run: &Run, shared: &Shared, scanning: Option<Scanning>) -> Result<Workload> {
        let mut workers = JoinSet::new();
        // Leaves CPU time for scanners and gossipctl.
        let has_processes = scanning.is_some() || run.spec.workload.uses_gossipctl();
        let rate = if has_processes { run.spec.rate / 10.0 } else { run.spec.rate };
        let pace = std::sync::Arc::new(RateLimiter::new(rate));
        for worker in run.workers(shared)? {
            let pace = std::sync::Arc::clone(&pace);
            workers.spawn(async move { worker.run(&pace).await });
        }
        workers.spawn(run.lifecycle(shared)?.run());
        let watcher = run.watcher(shared)?.map(|watcher| tokio::spawn(watcher.run(shared.load_ended.subscribe())));
        let scanning = scanning.map(|scanning| tokio::spawn(scanning.run(shared.load_ended.subscribe())));
        Ok(Workload { workers, watcher, scanning })
    }

    /// Returns the scans, once fault injection into the scanners has stopped.
    async fn scanning(&mut self, diagnostics: &mut Diagnostics) -> Option<Scanning> {
        let ended = self.scanning.take()?.await;
        ended.map_err(|error| diagnostics.harness.push(format!("the scans: {error}"))).ok()
    }

    /// Waits for the last operations. If a task panicked, the run is never reported as valid.
    async fn end(&mut self, diagnostics: &mut Diagnostics) -> Option<Watcher> {
        while let Some(ended) = self.workers.join_next().await {
            diagnostics.harness.extend(ended.err().map(|error| format!("a worker task: {error}")));
        }
        match self.watcher.take()?.await {
            Ok(watcher) => Some(watcher),
            Err(error) => {
                diagnostics.harness.push(format!("the watcher task: {error}"));
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_in_a_load_task_is_a_harness_error() {
        let mut workers = JoinSet::new();
        workers.spawn(async {});
        workers.spawn(async { panic!("planted") });
        let watcher: JoinHandle<Watcher> = tokio::spawn(async { panic!("planted") });
        let (mut load, mut diagnostics) =
            (Workload { workers, watcher: Some(watcher), scanning: None }, Diagnostics::default());
        assert!(load.end(&mut diagnostics).await.is_none());
        assert_eq!(diagnostics.harness.len(), 2, "{diagnostics:?}");
        assert!(diagnostics.harness[0].contains("a worker") && diagnostics.harness[1].contains("the watcher"));
    }
}
