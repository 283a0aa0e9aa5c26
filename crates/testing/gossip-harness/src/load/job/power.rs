//! Cuts the power of the disk with the jobs' results.

use std::fs;
use std::io;
use std::path::Path;

use anyhow::{Context, Result};
use gossip_check::history::Value;
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::rng::Stream;

use super::list::List;
use crate::faults::power_loss::Disk;

/// The power losses of one job. They depend on its progress, so that the machine's speed does not matter.
#[derive(Debug)]
pub(super) struct PowerLosses {
    disk: Disk,
    /// The numbers of written results at which the power is still to be cut, in descending order.
    thresholds: Vec<usize>,
}

impl PowerLosses {
    /// Plans one at a random result, while the workers are busy, and one at the last, when most of them are idle.
    pub(super) fn plan(disk: Disk, seed: u64, list: &List) -> Self {
        let last = list.items.len() - list.bad().len();
        let random = Stream::new(seed, &format!("power-{}", list.job)).between(1, last as u64 / 2);
        PowerLosses { disk, thresholds: vec![last, random as usize] }
    }

    /// Returns true once for each threshold that the job has reached.
    pub(super) fn take_due(&mut self, list: &List) -> Result<bool> {
        // After a power loss, the workers must first have started again.
        if !self.disk.was_used() {
            return Ok(false);
        }
        let contents = read_all(self.disk.root()).context("reading the jobs' results")?;
        let written = list.count_stored(&String::from_utf8_lossy(&contents));
        Ok(self.thresholds.pop_if(|threshold| *threshold <= written).is_some())
    }

    /// Discards the results that were not synced. The workers must have exited.
    pub(super) async fn cut(&self, recorder: &Recorder) -> Result<()> {
        let disk = self.disk.clone();
        tokio::task::spawn_blocking(move || disk.lose_power()).await??;
        recorder.nemesis("power-loss-job", Value::Nil, None);
        Ok(())
    }
}

/// The contents of all files below `path`.
fn read_all(path: &Path) -> io::Result<Vec<u8>> {
    if !path.is_dir() {
        return fs::read(path);
    }
    let mut contents = Vec::new();
    for entry in fs::read_dir(path)? {
        contents.extend(read_all(&entry?.path())?);
    }
    Ok(contents)
}
