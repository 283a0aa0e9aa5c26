//! Membership changes. Each can be interrupted by another fault, and is finished by the next [`Cluster::grow`].

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use gossip_client::{Client, Member};
use tokio::time::{sleep, timeout};

use super::Cluster;
use super::changes::Change;
use crate::faults::power_loss::Disk;

/// The pause before a change is retried.
const RETRY: Duration = Duration::from_millis(100);

/// The progress of a node's replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Membership {
    Member,
    /// The node's removal was requested, and may still take effect.
    Leaving,
    /// The node was removed, and its data is deleted.
    Removed,
}

impl Cluster {
    /// A client for the leader, and the members as it sees them. Another node's list may be out of date.
    async fn leader_and_members(&self) -> Result<(Client, Vec<Member>)> {
        let leader = self.direct(self.leader().await.context("there is no leader")?);
        let members = leader.members().await?;
        Ok((leader, members))
    }

    /// Adds or removes a node, and retries until the leader's list of members shows the change.
    async fn change(&mut self, number: usize, is_wanted: bool, limit: Duration) -> Result<()> {
        let node = &self.nodes[number];
        let attempt = async || -> Result<Option<Change>> {
            let (leader, members) = self.leader_and_members().await?;
            if members.iter().any(|member| member.node == node.name) == is_wanted {
                return Ok(None);
            }
            // A new cluster ignores the op id of a change until it has raised its level.
            let is_remembered = leader.status().await?.level > 0;
            let change =
                Change::make(&leader, leader.op_id(), &node.name, &node.address.to_string(), is_wanted).await?;
            Ok(is_remembered.then_some(change))
        };
        let mut last_error = anyhow!("no response within {limit:?}");
        let retries = async {
            loop {
                match attempt().await {
                    Ok(change) => return change,
                    Err(error) => last_error = error,
                }
                sleep(RETRY).await;
            }
        };
        let change = timeout(limit, retries).await.map_err(|_| last_error)?;
        self.changes.extend(change);
        Ok(())
    }

    /// Removes a node from the group, stops it and deletes its data.
    ///
    /// # Errors
    /// The group did not remove the node within `limit`.
    pub async fn shrink(&mut self, number: usize, limit: Duration) -> Result<()> {
        self.note_deaths();
        self.nodes[number].membership = Membership::Leaving;
        self.change(number, false, limit).await.with_context(|| format!("removing {}", self.nodes[number].name))?;
        let node = &mut self.nodes[number];
        if node.process.is_up() && node.process.terminate(Duration::from_secs(5)).await.is_err() {
            // The kill fails only if the node has just exited on its own.
            let _ = node.process.kill().await;
        }
        let _ = node.process.take_death();
        if let Some(disk) = &node.disk {
            // The deletion must survive a power loss.
            Disk::create(disk.root())?;
        } else if node.data.exists() {
            std::fs::remove_dir_all(&node.data).with_context(|| format!("deleting {}", node.data.display()))?;
        }
        node.membership = Membership::Removed;
        Ok(())
    }

    /// Adds the removed nodes again, without their data, and returns them.
    ///
    /// # Errors
    /// The group did not commit a membership change within `limit`.
    pub async fn grow(&mut self, limit: Duration) -> Result<Vec<usize>> {
        let out: Vec<usize> = (0..self.nodes.len()).filter(|&number| self.nodes[number].is_out()).collect();
        for &number in &out {
            if self.nodes[number].membership == Membership::Leaving {
                self.shrink(number, limit).await?;
            }
            let name = self.nodes[number].name.clone();
            self.change(number, true, limit).await.with_context(|| format!("adding {name}"))?;
            let others: Vec<String> =
                self.nodes.iter().filter(|node| node.name != name).map(|node| node.address.to_string()).collect();
            let address = self.nodes[number].address.to_string();
            let arguments = self.arguments(number, &["--advertise", &address, "--join", &others.join(",")]);
            let node = &mut self.nodes[number];
            node.process.set_arguments(arguments);
            node.process.start()?;
            node.membership = Membership::Member;
        }
        Ok(out)
    }

    /// Waits until every node is a voter. Before that, the loss of another node's data could destroy the majority.
    ///
    /// # Errors
    /// Lists the nodes that are still not voters after `limit`.
    pub async fn await_voters(&self, limit: Duration) -> Result<()> {
        let begun = Instant::now();
        loop {
            let problem = match timeout(limit.max(Duration::from_secs(1)), self.leader_and_members()).await {
                Ok(Ok((_, members))) => {
                    let votes = |name: &&str| members.iter().any(|member| member.voter && member.node == *name);
                    let missing: Vec<&str> =
                        self.nodes.iter().map(|node| &node.name[..]).filter(|n| !votes(n)).collect();
                    if missing.is_empty() {
                        return Ok(());
                    }
                    format!("{} is not a voter", missing.join(", "))
                }
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => "the leader does not respond".to_owned(),
            };
            if begun.elapsed() >= limit {
                bail!("{problem} after {limit:?}");
            }
            sleep(RETRY).await;
        }
    }
}
