//! What a nemesis does to a node's data folder: another build that opens it, and damage.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::time::sleep;

use super::{CHANGE_PATIENCE, Cluster, START_PATIENCE, STOP_PATIENCE};
use crate::cluster::damage;
use crate::schedule::{Damage, node_name};

/// A node that refuses its disk has ended by then.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(3);
/// The exit code for it.
const DAMAGED: i32 = 3;

impl Cluster {
    /// Stops a node cleanly and starts it on its data in the `newer` build or in the older one.
    ///
    /// # Errors
    /// It did not stop, or does not serve in time.
    pub async fn change_build(&mut self, number: usize, newer: bool) -> Result<()> {
        let binary = self.plan.older.as_ref().filter(|_| !newer).unwrap_or(&self.plan.binary).clone();
        let process = &mut self.nodes[number].process;
        process.terminate(STOP_PATIENCE).await?;
        process.set_binary(binary);
        process.start()?;
        self.serving(START_PATIENCE).await
    }

    /// Brings every node to the newer build, one after the other; nothing to do where there is only one build.
    ///
    /// # Errors
    /// As [`Cluster::change_build`].
    pub async fn upgrade_all(&mut self) -> Result<()> {
        if self.plan.older.is_some() {
            for number in 0..self.nodes.len() {
                self.change_build(number, true).await.with_context(|| format!("upgrading {}", node_name(number)))?;
            }
        }
        Ok(())
    }

    /// Kills a node, damages its disk and starts it again. It must refuse its disk; in any case it is taken out of the group, since
    /// what is damaged may be asked for later. Answers what was damaged, and whether the node refused it.
    ///
    /// # Errors
    /// It could not be done, or the group did not let go of the node in time.
    pub async fn damage_disk(&mut self, number: usize, damage: Damage) -> Result<(String, bool)> {
        self.kill(number).await?;
        let node = &mut self.nodes[number];
        let what = damage::damage(&node.data, damage).with_context(|| format!("damaging {}", node.data.display()))?;
        (node.damaged, node.out) = (true, true);
        node.process.start()?;
        let ended = node.process.ended(REFUSAL_PATIENCE).await;
        if let Some((code, words)) = &ended
            && *code != Some(DAMAGED)
        {
            let name = &node.name;
            self.deaths.push(format!("{name}: {what}; it ended with {code:?} instead of {DAMAGED}: {words}"));
        }
        // It may have been the leader, so wait for an election.
        let begun = Instant::now();
        while self.leader().await.is_none() && begun.elapsed() < CHANGE_PATIENCE {
            sleep(Duration::from_millis(100)).await;
        }
        self.shrink(number).await?;
        Ok((what, ended.is_some()))
    }
}
