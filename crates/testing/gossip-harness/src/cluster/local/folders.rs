//! What a nemesis does to a node's data folder: another build that opens it, and damage.

use std::time::Duration;

use anyhow::{Context, Result};

use super::{Cluster, Membership, STOP_PATIENCE};
use crate::cluster::damage;
use crate::schedule::Damage;

/// A node that refuses its disk has ended by then.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(3);
/// The exit code for it.
const DAMAGED: i32 = 3;

impl Cluster {
    /// Restarts a node on its data with the `newer` build or the older one. A node that is down gets that build at its next start.
    ///
    /// # Errors
    /// It did not stop, or could not be started.
    pub async fn change_build(&mut self, number: usize, newer: bool) -> Result<()> {
        self.note_deaths();
        let binary = self.plan.older.as_ref().filter(|_| !newer).unwrap_or(&self.plan.binary).clone();
        let node = &mut self.nodes[number];
        node.process.set_binary(binary);
        if !node.is_out() && node.process.is_up() {
            node.process.terminate(STOP_PATIENCE).await?;
            node.process.start()?;
        }
        Ok(())
    }

    /// Whether the nodes began with an older build.
    pub fn has_older_build(&self) -> bool {
        self.plan.older.is_some()
    }

    /// Kills a node, damages its disk and starts it again. Returns what was damaged, and whether the node refused its disk. The
    /// caller must then remove the node in any case.
    ///
    /// # Errors
    /// The disk could not be damaged, or the node not be started.
    pub async fn damage_disk(&mut self, number: usize, damage: Damage) -> Result<(String, bool)> {
        if self.is_up(number) {
            self.kill(number).await?;
        }
        self.note_deaths();
        let node = &mut self.nodes[number];
        node.membership = Membership::Leaving;
        let what = damage::damage(&node.data, damage).with_context(|| format!("damaging {}", node.data.display()))?;
        node.process.start()?;
        let ended = node.process.ended(REFUSAL_PATIENCE).await;
        if let Some((code, words)) = &ended
            && *code != Some(DAMAGED)
        {
            let name = &node.name;
            self.deaths.push(format!("{name}: {what}; it ended with {code:?} instead of {DAMAGED}: {words}"));
        }
        Ok((what, ended.is_some()))
    }
}
