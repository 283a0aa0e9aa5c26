//! Founds a cluster: an empty one, or one from a backup.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, anyhow};
use gossip_client::Consistency;
use gossip_testkit::schedule::node_name;
use gossip_worker::backup::Backup;
use gossip_worker::restore::Target;

use super::faults::Faults;
use super::gossipctl;
use crate::scenario::peers_flag;
use crate::world::findings::{count, ensure};
use crate::world::nodes::{self, Flags, Node};
use crate::world::random::{chance, pick, sample, within};
use crate::world::recovery::data_dir;
use crate::world::rules::Rule;
use crate::world::time::{now, sleep};

const TENANT: &str = "backups";

pub(super) struct Origin {
    founders: Vec<usize>,
    /// The backup, and a run that was created just before it.
    backup: Option<(Backup, String)>,
}

impl Origin {
    pub(super) fn first() -> Self {
        Origin { founders: (0..pick(&[1, 1, 1, 3, 3, 5])).collect(), backup: None }
    }

    pub(super) fn is_restored(&self) -> bool {
        self.backup.is_some()
    }

    /// Chooses the origin of the next cluster, while this one still has load.
    pub(super) async fn successor(self) -> Result<Self> {
        // The same flags and the same backup give the same cluster id, but another identity.
        if chance(55) {
            count("lifecycle: foundings with the same flags", 1);
            return Ok(self);
        }

        count("lifecycle: restores", 1);
        let machines: Vec<usize> = nodes::all().collect();
        Ok(Origin { founders: sample(&machines, pick(&[1, 1, 3, 3, 5])), backup: Some(take_backup().await?) })
    }

    /// Writes each founder's flags and folder. Returns the fence from which the cluster must continue.
    pub(super) fn install(&self) -> Result<u64> {
        // The Helm chart and the Compose file give the founders `--join` from the start.
        let seeds = if chance(50) { self.founders.clone() } else { Vec::new() };
        let peers = peers_flag(&self.founders);
        tracing::info!(peers, has_join = !seeds.is_empty(), has_backup = self.backup.is_some(), "founds a cluster");

        for &node in &self.founders {
            nodes::install_founder(node, Flags { founders: self.founders.clone(), seeds: seeds.clone() });
            if let Some((backup, _)) = &self.backup {
                let dir = data_dir(nodes::with(node, |node| node.disk.clone()));
                Target::new(dir, &node_name(node), &peers)
                    .and_then(|target| target.write(backup.clone(), Path::new("backup"), None))
                    .map_err(|exit| anyhow!("cannot restore a backup: {exit:?}"))?;
            }
        }

        let micros = SystemTime::now().duration_since(UNIX_EPOCH)?.as_micros() as u64;
        Ok(if self.backup.is_some() { micros } else { 0 })
    }

    /// Starts the founders one after the other, and waits until they serve.
    pub(super) async fn start(&self, faults: &mut Faults<'_>) -> Result<()> {
        let start_all = async {
            for &node in &self.founders {
                // The end of a fault may have started it.
                if !nodes::is_up(node) {
                    nodes::with(node, Node::start);
                }
                sleep(within(0, 100)).await;
            }
            if self.founders.len() == 1 { gossipctl::repeat("init").await } else { Ok(()) }
        };
        faults.during(start_all).await?;
        gossipctl::await_members().await?;

        let Some((_, run)) = &self.backup else { return Ok(()) };
        check_restored(run).await
    }
}

pub(crate) async fn check_restored(run: &str) -> Result<()> {
    let read = gossipctl::client()?.for_tenant(TENANT).get_run(run, Consistency::Linearizable).await;
    Ok(ensure(read.is_ok(), Rule::RestoreLosesRun, || format!("the restored cluster lacks {run}: {read:?}"))?)
}

pub(crate) async fn take_backup() -> Result<(Backup, String)> {
    let run = format!("before-{}", now());
    gossipctl::repeat(&format!("--tenant {TENANT} run create {run}")).await?;

    let mut download = gossipctl::client()?.backup(Consistency::Linearizable).await?;
    let mut bytes = Vec::new();
    while let Some(piece) = download.next().await? {
        bytes.extend(piece);
    }
    Ok((Backup::read_from(&bytes[..]).map_err(|problem| anyhow!(problem))?, run))
}
