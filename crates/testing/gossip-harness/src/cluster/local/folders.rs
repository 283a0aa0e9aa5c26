//! Operations on a node's data folder: a restore, switching builds, power loss, and damage.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use gossip_testkit::record::finding::{Exemption, NodeCheck, NodeFailure};
use gossip_testkit::schedule::Damage;
use tokio::process::Command;

use super::{Cluster, Membership, STOP_TIMEOUT};
use crate::cluster::damage::{self, Damaged};
use crate::cluster::logs;
use crate::faults::power_loss::Disk;

/// How long a node with a damaged disk may take to exit or to start serving.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit code of a node that detects a damaged disk.
const DAMAGED: i32 = 3;

impl Cluster {
    /// A folder that is removed with the cluster.
    pub fn temporary_folder(&self) -> &Path {
        self.folder.path()
    }

    /// Creates an initial member's data folder from the plan's backup, if there is one.
    pub(super) async fn restore(&self, number: usize, founders: &str) -> Result<()> {
        let Some(backup) = &self.plan.backup else { return Ok(()) };
        let node = &self.nodes[number];
        let mut command = Command::new(&self.plan.binary);
        command.arg("restore").arg("--data").arg(&node.data).args(["--id", &node.name, "--peers", founders]);
        let output = command.arg("--").arg(backup).stdin(Stdio::null()).kill_on_drop(true).output().await?;
        ensure!(output.status.success(), "{}: {}", node.name, String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }

    /// The state that `gossip-worker export` reads from a data folder, if any.
    async fn export(&self, data: &Path) -> Result<Option<Vec<u8>>> {
        let mut command = Command::new(&self.plan.binary);
        command.arg("export").arg("--data").arg(data).arg("-").stdin(Stdio::null()).kill_on_drop(true);
        let output = command.output().await.with_context(|| format!("exporting {}", data.display()))?;
        // With exit code 4, the export was written, but its log may lack entries.
        Ok(matches!(output.status.code(), Some(0 | 4)).then_some(output.stdout))
    }

    /// Restarts a node on its data with the `newer` build or the older one.
    /// A node that is down gets that build at its next start.
    ///
    /// # Errors
    /// The node did not stop, or could not be started.
    pub async fn change_build(&mut self, number: usize, newer: bool) -> Result<()> {
        self.note_deaths();
        let binary = self.plan.older.as_ref().filter(|_| !newer).unwrap_or(&self.plan.binary).clone();
        let node = &mut self.nodes[number];
        node.process.set_binary(binary);
        if !node.is_out() && node.process.is_up() {
            node.process.terminate(STOP_TIMEOUT).await?;
            node.process.start()?;
        }
        Ok(())
    }

    /// Whether the nodes began with an older build.
    pub fn has_older_build(&self) -> bool {
        self.plan.older.is_some()
    }

    /// Kills these nodes at the same moment, and discards everything that they have not synced.
    /// Their syncs stop completing shortly before,
    /// so that a node that acknowledges a write too early always loses it.
    ///
    /// # Errors
    /// A node is not running, or its disk could not be rebuilt.
    pub async fn lose_power(&mut self, numbers: &[usize]) -> Result<()> {
        /// Longer than the slowest scheduled sync, which may be in progress.
        const BLOCKED_FOR: Duration = Duration::from_millis(400);
        const FOREVER_MS: u64 = 1_000_000;
        self.delay_syncs(numbers.iter().copied(), FOREVER_MS)?;
        tokio::time::sleep(BLOCKED_FOR).await;
        let killed = self.kill_together(numbers).await;
        self.delay_syncs(numbers.iter().copied(), 0)?;
        killed?;
        // A process that had only just been started may not have loaded the sync recorder.
        // In that case it has written nothing.
        let disks = numbers.iter().filter_map(|&number| self.nodes[number].disk.clone());
        let (used, unused): (Vec<Disk>, Vec<Disk>) = disks.partition(Disk::was_used);
        let disks = if used.is_empty() { unused } else { used };
        tokio::task::spawn_blocking(move || disks.iter().try_for_each(Disk::lose_power)).await?
    }

    async fn kill_together(&mut self, numbers: &[usize]) -> Result<()> {
        for &number in numbers {
            self.nodes[number].process.pause()?;
        }
        for &number in numbers {
            self.kill(number).await?;
        }
        Ok(())
    }

    /// Makes each sync of these nodes take this much longer. Returns how many syncs the previous settings delayed.
    ///
    /// # Errors
    /// The setting cannot be written.
    pub fn delay_syncs(&self, numbers: impl IntoIterator<Item = usize>, millis: u64) -> Result<u64> {
        let disks = numbers.into_iter().filter_map(|number| self.nodes[number].disk.as_ref());
        disks.map(|disk| disk.delay_syncs(millis)).sum()
    }

    /// Kills a node, damages one of its files and starts it again. Returns what was damaged,
    /// and whether the node refused to start. Serving with damaged live data is a failure.
    /// For the database, comparing exports from before and after the damage shows whether live data was hit.
    /// The caller must then remove the node in any case.
    ///
    /// # Errors
    /// The disk could not be damaged, or the node could not be started.
    pub async fn damage_disk(&mut self, number: usize, damage: Damage, only_live: bool) -> Result<(String, bool)> {
        let earlier = damage::copy(&self.nodes[number].data).context("copying the data folder")?;
        if matches!(damage, Damage::Restore { .. }) {
            tokio::time::sleep(damage::EARLIER_BY).await;
        }
        if self.is_up(number) {
            self.kill(number).await?;
        }
        self.note_deaths();

        let node = &mut self.nodes[number];
        node.membership = Membership::Leaving;
        let intact = damage::copy(&node.data).context("copying the data folder")?;
        let Damaged { what, is_live } = damage::damage(&node.data, earlier.path(), damage, only_live)
            .with_context(|| format!("damaging {}", node.data.display()))?;
        let damaged = damage::copy(&node.data).context("copying the data folder")?;
        let name = node.name.clone();
        logs::note_damage(&self.log(number), &what)?;

        self.nodes[number].process.start()?;
        let begun = Instant::now();
        while begun.elapsed() < REFUSAL_TIMEOUT {
            if let Some((code, words)) = self.nodes[number].process.ended(Duration::from_millis(100)).await {
                if code != Some(DAMAGED) {
                    let message = format!("{name}: {what}; it exited with {code:?} instead of {DAMAGED}: {words}");
                    self.deaths.push(NodeFailure::of(NodeCheck::DamageExitCode, message));
                }
                return Ok((what, true));
            }
            if self.ready(number).await == Some(true) {
                let message = format!("{name} started normally although {what}");
                if !Exemption::UnusedData.applies_if(!is_live) {
                    self.deaths.push(NodeFailure::of(NodeCheck::RefusesDamage, message));
                } else if self.export(intact.path()).await? != self.export(damaged.path()).await? {
                    let message = format!("{message}, which changed its stored state");
                    self.deaths.push(NodeFailure::of(NodeCheck::RefusesChangedState, message));
                }
                break;
            }
        }
        Ok((what, false))
    }
}
