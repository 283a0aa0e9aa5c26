//! The phases of a run on a cluster that serves.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::history::{Op, OpType};
use gossip_check::judge::Troubles;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::jobs::JobTask;
use super::{CLOSERS, Knobs, Run, finish};
use crate::cli::progress::Progress;
use crate::cluster::{Cluster, Node, NodeEnded};
use crate::events::{Event, Events};
use crate::gate::Gate;
use crate::machine::is_lack;
use crate::nemesis::Nemesis;
use crate::rate_limiter::RateLimiter;
use crate::recorder::Recorder;
use crate::scan::{self, Scanning};
use crate::schedule::Action;
use crate::side_load::{self, SideLoad, restore};
use crate::verdict::{GOSSIP_ROUND_NS, Steps};
use crate::workload::{Duplicates, Kind, Place, Rotation, Watcher, register};

/// After the faults are over, everything must be well again within this time.
const LIVENESS: Duration = Duration::from_secs(60);
/// How long each of the last phases waits after a node has crashed.
const AFTER_A_CRASH: Duration = Duration::from_secs(5);
/// After the last change, all views of the gossip must be the same within this time.
const GOSSIP_PATIENCE: Duration = Duration::from_secs(15);

/// A run under way.
pub(super) struct Stage<'a> {
    run: &'a Run,
    pub(super) cluster: Cluster,
    pub(super) recorder: Recorder,
    pub(super) troubles: Troubles,
    /// With their times. They are failures of the service, unless the machine turns out to have been starved.
    pub(super) missed_deadlines: Vec<(i64, String)>,
    pub(super) steps: Option<Steps>,
    pub(super) events: Events,
    /// Where results go.
    folder: PathBuf,
}

impl<'a> Stage<'a> {
    pub(super) fn new(run: &'a Run, cluster: Cluster, recorder: Recorder, folder: &Path) -> Self {
        let troubles = Troubles::default();
        Stage {
            run,
            cluster,
            recorder,
            troubles,
            missed_deadlines: Vec::new(),
            steps: None,
            events: Events::default(),
            folder: folder.to_owned(),
        }
    }

    /// All phases. Answers how many seconds the load ran.
    pub(super) async fn play(&mut self, mut stop: watch::Receiver<bool>, progress: &Progress) -> Result<f64> {
        let spec = &self.run.spec;
        let place = |node: &Node| Place { name: node.name.clone(), address: node.address.to_string() };
        let nodes: Vec<Place> = self.cluster.nodes.iter().map(place).collect();
        let knobs = Knobs {
            recorder: self.recorder.clone(),
            shared_client: self.run.shared_client(&nodes, self.cluster.tls.clone())?,
            nodes,
            tls: self.cluster.tls.clone(),
            gate: Gate::default(),
            duplicates: Duplicates::default(),
            rotation: Rotation::new(&self.run.mix),
            over: watch::channel(false).0,
        };
        let mut closers = self.run.closers(&knobs)?;
        register(&mut closers[0], &knobs.rotation)
            .await
            .map_err(anyhow::Error::msg)
            .context("registering the shards")?;

        let scanning = self.scanning(&knobs)?;
        let mut load = Load::start(self.run, &knobs, scanning)?;
        let side_load = SideLoad::start(&side_load::Context {
            client: knobs.shared_client.clone(),
            nodes: knobs.nodes.clone(),
            recorder: self.recorder.clone(),
            events: self.events.clone(),
            seed: spec.seed,
            over: knobs.over.subscribe(),
        });
        let begun = Instant::now();
        let jobs = JobTask::start(spec, &self.cluster, &self.recorder, &self.folder)?;
        let mut nemesis = Nemesis::new(self.recorder.clone(), knobs.gate.clone(), knobs.duplicates.clone());
        let limit = Duration::from_secs(spec.time_limit);
        let faults = async {
            nemesis.run(&self.run.schedule, &mut self.cluster, begun, begun + limit + spec.max_extension()).await;
            tokio::time::sleep_until(begun + limit).await;
        };
        tokio::select! {
            () = faults => {}
            _ = stop.wait_for(|stop| *stop) => progress.print("stopping early: what was recorded is judged"),
            () = progress.follow(begun, limit, || self.recorder.counts()) => {}
        }
        self.steps = Some(nemesis.steps());
        let seconds = begun.elapsed().as_secs_f64();
        progress.print(&format!("faults heal: every node must serve again within {} s", LIVENESS.as_secs()));
        // The load goes on: that the service comes back is seen by those who use it.
        let mut unended = nemesis.end_faults(&mut self.cluster).err().map(|error| format!("{error:#}"));
        // If every node has died, none will respond.
        let are_gone = !(0..spec.nodes).any(|node| self.cluster.is_running(node));
        let mut patience = if are_gone { Duration::ZERO } else { LIVENESS };
        if let Some(why) = &unended {
            self.troubles.harness.push(format!("faults could not be ended: {why}"));
        } else if let Err(error) = nemesis.recovery(&mut self.cluster, patience).await {
            let problem = format!("after the faults healed: {error:#}");
            progress.print(&problem);
            if error.is::<NodeEnded>() {
                // The run has failed, and the node will not return.
                patience = patience.min(AFTER_A_CRASH);
                self.troubles.system.push(problem);
            } else {
                self.missed_deadlines.push((self.recorder.now(), problem));
            }
            // A node that the machine has no room for owes nothing.
            unended = self.cluster.lack();
        }
        if !are_gone {
            self.until_a_grant().await;
        }
        nemesis.healed(unended.as_deref());
        knobs.over.send_replace(true);
        let watcher = load.end(&mut self.troubles).await;
        // A duplicate may come one and a half leases late, and then has its attempts.
        self.troubles.harness.extend(knobs.duplicates.end(patience).await);
        progress.print("every shard is driven to its end, every node is read");
        let closing = finish::Closing { nodes: &knobs.nodes, rotation: &knobs.rotation, patience };
        closing.drive(&mut closers).await;
        closing.final_reads(&mut closers[0]).await;
        if let Some(jobs) = jobs {
            progress.print("finishing the last job and reading all outcomes");
            let finished = jobs.finish(LIVENESS, &mut self.troubles).await;
            self.troubles.harness.extend(finished.err().map(|error| format!("the jobs: {error:#}")));
        }
        if let Some(scanning) = load.scanning(&mut self.troubles).await {
            progress.print("the last scan is driven to its end, all reports are read");
            let (panics, problem) = scanning.settle(LIVENESS).await;
            self.troubles.system.extend(panics);
            self.troubles.harness.extend(problem);
        }
        let serves = self.troubles.system.is_empty() && self.missed_deadlines.is_empty() && unended.is_none();
        let (violations, errors) = side_load.finish(Some(closers[0].client()).filter(|_| serves)).await;
        self.troubles.system.extend(violations);
        self.troubles.harness.extend(errors);
        if serves && spec.workload.restores() && !*stop.borrow() {
            progress.print("restoring a second cluster from a backup");
            self.restore().await;
        }
        // Last, because views differ while anything writes.
        if let Some(watcher) = watcher {
            self.settle(watcher, patience.min(GOSSIP_PATIENCE)).await;
        }
        Ok(seconds)
    }

    async fn restore(&mut self) {
        match restore::check(&self.cluster, &self.folder).await {
            Ok(violations) => {
                self.events.add(Event::BackupRestored);
                self.troubles.system.extend(violations);
            }
            Err(error) => {
                let problem = format!("restoring a backup: {error:#}");
                if is_lack(&problem) {
                    self.troubles.harness.push(problem);
                } else {
                    self.missed_deadlines.push((self.recorder.now(), problem));
                }
            }
        }
    }

    /// Scans beside the load, where that is what the workload is about.
    fn scanning(&self, knobs: &Knobs) -> Result<Option<Scanning>> {
        let spec = &self.run.spec;
        if spec.workload != Kind::ScanExactlyOnce {
            return Ok(None);
        }
        // A nemesis that disturbs client connections needs sole control of them.
        let are_free = !self.run.schedule.has(|action| matches!(action, Action::StartClientFault(..)));
        let setting = scan::Setting {
            binary: scan::binary(&spec.binary().map_err(anyhow::Error::msg)?),
            mutant: spec.mutant.clone().filter(|mutant| scan::is_of_scanner(mutant)),
            endpoints: knobs.nodes.iter().map(|node| node.address.clone()).collect(),
            tls: self.cluster.tls.clone(),
            environment: self.cluster.environment(),
            links: if are_free { self.cluster.wiring.client_links() } else { Vec::new() },
            recorder: self.recorder.clone(),
            process: i64::try_from(spec.concurrency + CLOSERS)?,
            seed: spec.seed,
            loses_power: self.run.schedule.records_syncs(),
            folder: self.folder.clone(),
        };
        Scanning::new(setting).map(Some)
    }

    /// The healed service should grant something; whether it did is for the judge.
    async fn until_a_grant(&self) {
        let lease = Duration::from_millis(self.run.spec.workload.lease_ms());
        let (before, until) = (self.recorder.len(), Instant::now() + lease * 5);
        let granted = |op: &Op| matches!(&op.f[..], "acquire" | "claim") && op.typ == OpType::Ok;
        while Instant::now() < until && !self.recorder.any_since(before, granted) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// The last views of the gossip.
    async fn settle(&mut self, mut watcher: Watcher, timeout: Duration) {
        let (took, doubles) = watcher.settle(timeout).await;
        self.troubles.system.extend(doubles);
        self.troubles.notes.push(match took {
            Some(took) => {
                let (seconds, rounds) = (took.as_secs_f64(), took.as_nanos() as f64 / GOSSIP_ROUND_NS as f64);
                format!(
                    "gossip: after the last change all views were the same within {seconds:.1} s ({rounds:.0} rounds)"
                )
            }
            None => format!("gossip: after the last change the views were not the same within {timeout:?}"),
        });
    }
}

/// The tasks of a load.
struct Load {
    workers: JoinSet<()>,
    watcher: Option<JoinHandle<Watcher>>,
    scanning: Option<JoinHandle<Scanning>>,
}

impl Load {
    fn start(run: &Run, knobs: &Knobs, scanning: Option<Scanning>) -> Result<Load> {
        let mut workers = JoinSet::new();
        // Scanners need the machine as well.
        let has_processes = scanning.is_some() || run.spec.workload == Kind::JobWithFailures;
        let rate = if has_processes { run.spec.rate / 10.0 } else { run.spec.rate };
        let pace = std::sync::Arc::new(RateLimiter::new(rate));
        for worker in run.workers(knobs)? {
            let pace = std::sync::Arc::clone(&pace);
            workers.spawn(async move { worker.run(&pace).await });
        }
        let watcher = run.watcher(knobs)?.map(|watcher| tokio::spawn(watcher.run(knobs.over.subscribe())));
        let scanning = scanning.map(|scanning| tokio::spawn(scanning.run(knobs.over.subscribe())));
        Ok(Load { workers, watcher, scanning })
    }

    /// The scans, once faults against their scanners have ended.
    async fn scanning(&mut self, troubles: &mut Troubles) -> Option<Scanning> {
        let ended = self.scanning.take()?.await;
        ended.map_err(|error| troubles.harness.push(format!("the scans: {error}"))).ok()
    }

    /// The last operations end by their own deadlines. A task that panicked did not do its part, and the run says nothing.
    async fn end(&mut self, troubles: &mut Troubles) -> Option<Watcher> {
        while let Some(ended) = self.workers.join_next().await {
            troubles.harness.extend(ended.err().map(|error| format!("a worker of the load: {error}")));
        }
        match self.watcher.take()?.await {
            Ok(watcher) => Some(watcher),
            Err(error) => {
                troubles.harness.push(format!("the watcher of the gossip: {error}"));
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_of_the_load_that_panics_is_trouble_of_the_harness() {
        let mut workers = JoinSet::new();
        workers.spawn(async {});
        workers.spawn(async { panic!("planted") });
        let watcher: JoinHandle<Watcher> = tokio::spawn(async { panic!("planted") });
        let (mut load, mut troubles) = (Load { workers, watcher: Some(watcher), scanning: None }, Troubles::default());
        assert!(load.end(&mut troubles).await.is_none());
        assert_eq!(troubles.harness.len(), 2, "{troubles:?}");
        assert!(troubles.harness[0].contains("a worker") && troubles.harness[1].contains("the watcher"));
    }
}
