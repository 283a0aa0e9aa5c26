//! Runs a workload's `gossipctl` processes in the background.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_testkit::record::events::{Event, Events};
use gossip_testkit::record::finding::Finding;
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::FINISHERS;
use crate::cluster::{Cluster, Watchdog};
use crate::faults::hosts::Hosts;
use crate::faults::power_loss::Disk;
use crate::load::gossipctl::{self, Settings};
use crate::load::{job, lock, pool};
use crate::run::spec::Spec;

/// The background task. Dropping it kills the processes.
pub(super) struct Programs {
    /// Returns the failures of `gossipctl` itself.
    task: JoinSet<Result<Vec<Finding>>>,
    load_ended: watch::Sender<bool>,
    hosts: Arc<Hosts>,
    partitions: JoinSet<!>,
}

impl Programs {
    /// Returns `None` if the workload does not use `gossipctl`.
    pub(super) async fn start(
        spec: &Spec,
        cluster: &Cluster,
        recorder: &Recorder,
        events: &Events,
        folder: &Path,
        liveness: Duration,
    ) -> Result<Option<Self>> {
        if !spec.workload.uses_gossipctl() {
            return Ok(None);
        }

        let watchdog = Arc::new(Watchdog::start()?);
        let mut environment = cluster.environment();
        environment.push(watchdog.mark());
        let nodes: Vec<_> = cluster.nodes.iter().map(|node| node.address).collect();
        let hosts = Arc::new(Hosts::open(&nodes, cluster.temporary_folder(), spec.seed).await?);

        let loses_power = spec.workload == Kind::JobWithFailures && spec.schedule().loses_power();
        let settings = Settings {
            binary: gossipctl::binary(&spec.binary().map_err(anyhow::Error::msg)?),
            mutant: spec.mutant.clone(),
            endpoints: nodes.iter().map(ToString::to_string).collect(),
            environment,
            hosts: if spec.nemesis == Nemesis::None { Vec::new() } else { hosts.environments() },
            disk: loses_power.then(|| Disk::create(&cluster.temporary_folder().join("results"))).transpose()?,
            recorder: recorder.clone(),
            process: i64::try_from(spec.concurrency + FINISHERS)?,
            step: super::process_step(spec)?,
            seed: spec.seed,
            folder: folder.to_owned(),
            watchdog,
            liveness,
        };

        let load_ended = watch::Sender::new(false);
        let mut task = JoinSet::new();
        match spec.workload {
            Kind::Lock => task.spawn(lock::run(settings, load_ended.subscribe())),
            Kind::Rebalance => task.spawn(pool::run(settings, load_ended.subscribe())),
            _ => task.spawn(job::run(settings, load_ended.subscribe())),
        };

        let mut partitions = JoinSet::new();
        partitions.spawn(partition(Arc::clone(&hosts), events.clone()));
        Ok(Some(Programs { task, load_ended, hosts, partitions }))
    }

    /// Reconnects all workers. Their clocks stay skewed.
    pub(super) async fn end_partitions(&mut self) {
        self.partitions.shutdown().await;
        self.hosts.repair();
    }

    /// Lets the processes finish, and records their outcomes. The faults must have ended.
    pub(super) async fn finish(mut self) -> Result<Vec<Finding>> {
        self.load_ended.send_replace(true);
        self.task.join_next().await.context("the task is missing")??
    }
}

async fn partition(hosts: Arc<Hosts>, events: Events) -> ! {
    hosts.partition_forever(|| events.add(Event::WorkerCutOff)).await
}
