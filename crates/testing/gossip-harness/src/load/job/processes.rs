//! The `gossipctl` processes of one job: its workers, and a `wait` that reports its end.

use anyhow::Result;
use gossip_testkit::mutants::is_job_bug;
use gossip_testkit::record::finding::Finding;

use crate::faults::power_loss::missing_sync;
use crate::load::gossipctl::{Script, Settings, Supervised};

pub(super) const SCRIPT: &str = include_str!("../../../../../../jepsen/gossip-rs/resources/gossip-job");

/// Each worker's name, flags and arguments for the script. The broken worker starts first, so that it gets a shard.
const WORKERS: [(&str, &[&str], &[&str]); 4] = [
    ("w1-broken", &[], &["broken", "{}"]),
    ("w2", &[], &["healthy", "{}"]),
    ("w3", &["--persistent"], &["healthy"]),
    ("w4", &["--persistent"], &["healthy"]),
];

/// A fault that the script injects into a worker can cost a good item one try.
const WORK_FLAGS: [&str; 8] = ["--lease", "4s", "--tries", "4", "--stall", "1500ms", "--grace", "200ms"];

#[derive(Debug)]
pub(super) struct Processes(Vec<Supervised>);

impl Processes {
    pub(super) fn start(settings: &Settings, job: &str, script: &Script, results: Option<&str>) -> Result<Self> {
        let mutant = settings.mutant.iter().filter(|mutant| is_job_bug(mutant) && missing_sync(mutant).is_none());
        let mutant: Vec<&str> = mutant.flat_map(|mutant| ["--mutant", mutant]).collect();
        let results: Vec<&str> = results.into_iter().flat_map(|folder| ["--results", folder]).collect();
        let workers = WORKERS.map(|(name, flags, arguments)| {
            // The workers' commands differ, so they share a label.
            let work = ["work", job, "--worker", name, "--label", "gossip-job"];
            (name, [&work[..], &WORK_FLAGS, flags, &results, &mutant, &script.command(arguments)].concat())
        });
        let start = |(number, (name, arguments)): (usize, (&str, Vec<&str>))| {
            settings.start(number, name, &arguments, &format!("{name}.log"))
        };
        workers
            .into_iter()
            .chain([("wait", vec!["wait", job])])
            .enumerate()
            .map(start)
            .collect::<Result<_>>()
            .map(Processes)
    }

    /// Returns the exit code of the first process that reports the job's outcome.
    pub(super) async fn poll(&mut self, panics: &mut Vec<Finding>) -> Result<Option<i32>> {
        for supervised in &mut self.0 {
            if let Some(code) = supervised.poll(panics).await? {
                return Ok(Some(code));
            }
        }
        Ok(None)
    }

    /// Kills all processes. If the outcome was reported too early, the remaining items therefore stay unprocessed.
    pub(super) async fn kill(&mut self) {
        for supervised in &mut self.0 {
            // The process may have exited already.
            let _ = supervised.process.kill().await;
        }
    }
}

/// Everything that the workers have written, for all jobs.
pub(super) fn output(settings: &Settings) -> Result<String> {
    WORKERS.iter().map(|(name, ..)| Ok(settings.read(&format!("{name}.log"))? + "\n")).collect()
}
