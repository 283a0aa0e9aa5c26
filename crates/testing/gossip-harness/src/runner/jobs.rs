//! Runs the jobs of `job-with-failures` in the background.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::judge::Diagnostics;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::CLOSERS;
use crate::cluster::Cluster;
use crate::job::{self, Jobs, Settings};
use crate::recorder::Recorder;
use crate::spec::Spec;
use crate::workload::Kind;

/// The background task for the jobs. Dropping it kills the jobs' processes.
pub(super) struct JobTask {
    task: JoinSet<Result<Jobs>>,
    over: watch::Sender<bool>,
}

impl JobTask {
    /// Returns `None` if the workload has no jobs.
    pub(super) fn start(spec: &Spec, cluster: &Cluster, recorder: &Recorder, folder: &Path) -> Result<Option<Self>> {
        if spec.workload != Kind::JobWithFailures {
            return Ok(None);
        }
        let settings = Settings {
            binary: job::binary(&spec.binary().map_err(anyhow::Error::msg)?),
            mutant: spec.mutant.clone().filter(|mutant| job::is_job_bug(mutant)),
            endpoints: cluster.nodes.iter().map(|node| node.address.to_string()).collect(),
            environment: cluster.environment(),
            can_skip: spec.old_bin.is_none(),
            recorder: recorder.clone(),
            process: i64::try_from(spec.concurrency + CLOSERS)?,
            seed: spec.seed,
            folder: folder.to_owned(),
        };
        let over = watch::Sender::new(false);
        let mut task = JoinSet::new();
        task.spawn(Jobs::run(settings, over.subscribe()));
        Ok(Some(JobTask { task, over }))
    }

    /// Stops starting jobs, waits up to `limit` for the last job to finish, and records all outcomes.
    pub(super) async fn finish(mut self, limit: Duration, diagnostics: &mut Diagnostics) -> Result<()> {
        self.over.send_replace(true);
        let jobs = self.task.join_next().await.context("the task is missing")???;
        jobs.finish(limit, diagnostics).await
    }
}
