//! The phases of a run, after the cluster has started.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::judge::{Checker, Diagnostics, Validity};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::programs::Programs;
use super::{CLOSERS, Run, Shared, add_node_failures, at_rest, digest, evidence, finish};
use crate::cluster::{Cluster, Node, NodeEnded, NotServing};
use crate::faults::schedule::{Action, Schedule};
use crate::load::contract::{self, Contract};
use crate::load::gate::PauseBarrier;
use crate::load::rate_limiter::RateLimiter;
use crate::load::scan::{self, Scanning};
use crate::load::side_load::flood::Flood;
use crate::load::side_load::{self, SideLoad, restore};
use crate::load::workload::{Duplicates, Kind, NodeAddress, Rotation, Watcher, register};
use crate::record::coverage::Coverage;
use crate::record::events::{Event, Events};
use crate::record::finding::Finding;
use crate::record::recorder::Recorder;
use crate::run::nemesis::Nemesis;
use crate::run::progress::Progress;
use crate::run::quiet;
use crate::run::verdict::{GOSSIP_ROUND_NS, Steps, of_load};

/// The time limit for recovery after the faults end.
const LIVENESS: Duration = Duration::from_secs(60);
/// How long each remaining phase waits once a node has crashed.
const AFTER_A_CRASH: Duration = Duration::from_secs(5);
/// How long the load continues after the recovery, while the history lacks a required event.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for all gossip views to converge after the last change.
const GOSSIP_TIMEOUT: Duration = Duration::from_secs(15);

/// The clients that outlive the load: the closers, and a few of the harness's own.
const IDLE_CLIENTS: usize = CLOSERS + 8;

/// A run in progress.
pub(super) struct Stage<'a> {
    run: &'a Run,
    pub(super) cluster: Cluster,
    pub(super) recorder: Recorder,
    pub(super) diagnostics: Diagnostics,
    /// Missed deadlines with their times. They count as service failures, unless the machine was starved of CPU.
    pub(super) missed_deadlines: Vec<(i64, String)>,
    pub(super) steps: Option<Steps>,
    /// The schedule with the nodes that were really hit.
    pub(super) executed: Schedule,
    pub(super) events: Events,
    pub(super) coverage: Coverage,
    pub(super) checkers: Vec<Checker>,
    /// The folder of the results.
    folder: PathBuf,
}

impl<'a> Stage<'a> {
    pub(super) fn new(run: &'a Run, cluster: Cluster, recorder: Recorder, folder: &Path) -> Self {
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
        }
    }

    /// Runs all phases. Returns the duration of the load in seconds.
    pub(super) async fn play(&mut self, mut stop: watch::Receiver<bool>, progress: &Progress) -> Result<f64> {
        let spec = &self.run.spec;
        let place = |node: &Node| NodeAddress { name: node.name.clone(), address: node.address.to_string() };
        let nodes: Vec<NodeAddress> = self.cluster.nodes.iter().map(place).collect();
        let shared = Shared {
            recorder: self.recorder.clone(),
            shared_client: self.run.shared_client(&nodes, self.cluster.tls.clone())?,
            nodes,
            tls: self.cluster.tls.clone(),
            gate: PauseBarrier::default(),
            duplicates: Duplicates::default(),
            rotation: Rotation::new(&self.run.mix),
            over: watch::channel(false).0,
        };
        let mut closers = self.run.closers(&shared)?;
        register(&mut closers[0], &shared.rotation)
            .await
            .map_err(anyhow::Error::msg)
            .context("registering the shards")?;

        let limit = Duration::from_secs(spec.time_limit);
        let flood = self.flood(&shared, limit).await?;
        let scanning = self.scanning(&shared)?;
        let mut load = Load::start(self.run, &shared, scanning)?;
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
            over: shared.over.subscribe(),
        });
        let contract = Contract::start(contract::Settings {
            nodes: shared.nodes.clone(),
            certs: self.cluster.certs_folder(),
            seed: spec.seed,
            coverage: self.coverage.clone(),
            over: shared.over.subscribe(),
        })?;
        let begun = Instant::now();
        let mut programs =
            Programs::start(spec, &self.cluster, &self.recorder, &self.events, &self.folder, LIVENESS).await?;
        let mut nemesis =
            Nemesis::new(&self.run.schedule, self.recorder.clone(), shared.gate.clone(), shared.duplicates.clone());
        if spec.planner.tests_limits() {
            nemesis.enable_transfers(self.coverage.clone());
        }
        let faults = async {
            nemesis.run(&mut self.cluster, begun, begun + limit + spec.max_extension()).await;
            tokio::time::sleep_until(begun + limit).await;
        };
        tokio::select! {
            () = faults => {}
            _ = stop.wait_for(|stop| *stop) => progress.print("stopping early; the history so far will be checked"),
            () = progress.follow(begun, limit, || self.recorder.counts()) => {}
        }
        self.diagnostics.system.extend_from_slice(nemesis.violations());
        self.steps = Some(nemesis.steps());
        self.executed = nemesis.executed().clone();
        let seconds = begun.elapsed().as_secs_f64();
        progress.print(&format!("healing the faults; every node must serve again within {} s", LIVENESS.as_secs()));
        if let Some(programs) = &mut programs {
            programs.end_partitions().await;
        }
        // The load continues, so that clients observe the recovery.
        let mut unended = nemesis.end_faults(&mut self.cluster).err().map(|error| format!("{error:#}"));
        // If every node has died, none will respond.
        let are_gone = !(0..spec.nodes).any(|node| self.cluster.is_running(node));
        let mut timeout = if are_gone { Duration::ZERO } else { LIVENESS };
        if let Some(why) = &unended {
            self.diagnostics.harness.push(format!("failed to heal the faults: {why}"));
        } else if let Err(error) = nemesis.recovery(&mut self.cluster, timeout).await {
            let problem = format!("after healing the faults: {error:#}");
            progress.print(&problem);
            if error.is::<NodeEnded>() {
                // The run has failed, and the node will not return.
                timeout = timeout.min(AFTER_A_CRASH);
            }
            self.missed_deadlines.push((self.recorder.now(), problem));
            // Liveness is not required if the machine has run out of resources.
            unended = self.cluster.lack();
        }
        // `--faults` may have left fewer nemeses than were named.
        let wanted = of_load(spec.workload, self.run.schedule.nemesis());
        tokio::select! {
            () = evidence::wait_for(&self.recorder, &wanted, timeout.min(EVIDENCE_TIMEOUT)) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
        nemesis.healed(unended.as_deref());
        shared.over.send_replace(true);
        let mut watcher = load.end(&mut self.diagnostics).await;
        // A duplicate may be delayed by 1.5 lease durations, and is then retried.
        self.diagnostics.harness.extend(shared.duplicates.end(timeout).await);
        progress.print("finishing all shards and reading from every node");
        let closing = finish::FinalPhase { nodes: &shared.nodes, rotation: &shared.rotation, limit: timeout };
        closing.drive(&mut closers).await;
        closing.final_reads(&mut closers[0]).await;
        if let Some(programs) = programs {
            progress.print("letting the gossipctl processes finish, and reading their outcomes");
            match programs.finish().await {
                Ok(findings) => self.report(findings),
                Err(error) => self.diagnostics.harness.push(format!("the gossipctl processes: {error:#}")),
            }
        }
        if let Some(scanning) = load.scanning(&mut self.diagnostics).await {
            progress.print("finishing the last scan and reading all reports");
            let (panics, problem) = scanning.settle(LIVENESS).await;
            self.diagnostics.system.extend(panics);
            self.diagnostics.harness.extend(problem);
        }
        let serves = !self.has_failed() && unended.is_none();
        let (violations, errors) = side_load.finish(Some(closers[0].client()).filter(|_| serves)).await;
        self.report(violations);
        self.diagnostics.harness.extend(errors);
        if let Some(flood) = flood {
            flood.finish(serves, &mut self.diagnostics).await;
        }
        self.checkers.extend(contract.finish().await);
        if serves {
            self.checkers.extend(self.cluster.repeat_changes().await);
            self.checkers.extend(digest::compare(&self.cluster).await);
        }
        if serves && spec.time_limit >= quiet::MIN_TIME_LIMIT_S && !*stop.borrow() {
            progress.print("waiting until the nodes are at rest");
            if let Some(watcher) = &mut watcher {
                // Invariant A5 compares these terms with the final ones.
                watcher.publications().await;
            }
            self.checkers.push(at_rest::check(&self.cluster, IDLE_CLIENTS).await);
        }
        if serves && spec.workload.restores() && !*stop.borrow() {
            progress.print("restoring a second cluster from a backup");
            self.restore().await;
        }
        // Done last, because gossip views differ while any writes are in progress.
        if let Some(watcher) = watcher {
            self.settle(watcher, timeout.min(GOSSIP_TIMEOUT)).await;
        }
        Ok(seconds)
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
            Err(error) => {
                let problem = format!("restoring a backup: {error:#}");
                match error.downcast_ref::<NodeEnded>() {
                    Some(ended) => add_node_failures(&mut self.diagnostics, vec![problem], ended.lack.clone()),
                    None if error.is::<NotServing>() => self.missed_deadlines.push((self.recorder.now(), problem)),
                    None => add_node_failures(&mut self.diagnostics, vec![problem], self.cluster.machine.lack(false)),
                }
            }
        }
    }

    /// Starts the flood, if the run has one. Its quota is full before the first fault.
    async fn flood(&self, shared: &Shared, limit: Duration) -> Result<Option<Flood>> {
        let Some(callers) = self.run.spec.flood else { return Ok(None) };
        let endpoints: Vec<String> = shared.nodes.iter().map(|node| node.address.clone()).collect();
        let flood = Flood::start(&endpoints, shared.tls.as_ref(), callers, limit, &shared.over.subscribe()).await;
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
        let are_free = !self.run.schedule.has(|action| matches!(action, Action::StartClientFault(..)));
        let setting = scan::ScanSettings {
            binary: scan::binary(&spec.binary().map_err(anyhow::Error::msg)?),
            mutant: spec.mutant.clone().filter(|mutant| scan::is_of_scanner(mutant)),
            endpoints: shared.nodes.iter().map(|node| node.address.clone()).collect(),
            tls: self.cluster.tls.clone(),
            environment: self.cluster.environment(),
            links: if are_free { self.cluster.wiring.client_links() } else { Vec::new() },
            recorder: self.recorder.clone(),
            process: i64::try_from(spec.concurrency + CLOSERS)?,
            seed: spec.seed,
            loses_power: self.run.schedule.loses_power(),
            folder: self.folder.clone(),
        };
        Scanning::new(setting).map(Some)
    }

    /// Reads the final gossip views.
    async fn settle(&mut self, mut watcher: Watcher, timeout: Duration) {
        let (took, doubles) = watcher.settle(timeout).await;
        self.diagnostics.system.extend(doubles);
        self.diagnostics.notes.push(match took {
            Some(took) => {
                let seconds = took.as_secs_f64();
                let rounds = took.as_nanos() as f64 / GOSSIP_ROUND_NS as f64;
                format!("gossip: after the last change, all views converged within {seconds:.1} s ({rounds:.0} rounds)")
            }
            None => format!("gossip: after the last change, the views did not converge within {timeout:?}"),
        });
    }
}

/// The tasks that generate the load.
struct Load {
    workers: JoinSet<()>,
    watcher: Option<JoinHandle<Watcher>>,
    scanning: Option<JoinHandle<Scanning>>,
}

impl Load {
    fn start(run: &Run, shared: &Shared, scanning: Option<Scanning>) -> Result<Load> {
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
        let watcher = run.watcher(shared)?.map(|watcher| tokio::spawn(watcher.run(shared.over.subscribe())));
        let scanning = scanning.map(|scanning| tokio::spawn(scanning.run(shared.over.subscribe())));
        Ok(Load { workers, watcher, scanning })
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
            (Load { workers, watcher: Some(watcher), scanning: None }, Diagnostics::default());
        assert!(load.end(&mut diagnostics).await.is_none());
        assert_eq!(diagnostics.harness.len(), 2, "{diagnostics:?}");
        assert!(diagnostics.harness[0].contains("a worker") && diagnostics.harness[1].contains("the watcher"));
    }
}
