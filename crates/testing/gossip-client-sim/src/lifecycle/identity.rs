//! A client that can reach a second cluster: one beside its own, or one that has replaced it at the same addresses.

use std::path::Path;

use anyhow::{Result, anyhow};
use gossip_client::{Client, Consistency, Error, OpId, Options, Reason};
use gossip_testkit::schedule::node_name;
use gossip_worker::restore::Target;

use super::faults::Faults;
use super::founding::take_backup;
use crate::scenario::peers_flag;
use crate::world::findings::{Checked, count, ensure};
use crate::world::nodes::{self, Flags, Membership, Node};
use crate::world::random::{chance, within};
use crate::world::recovery::data_dir;
use crate::world::rules::{Excuse, Rule};
use crate::world::time::{duration, now, sleep};

/// A client with a tenant of its own, so that its runs show where its calls took effect.
pub(crate) struct Observer(Client);

fn client_of(machines: &[usize], tenant: &str) -> Result<Client> {
    let options = Options { deadline: duration(Excuse::Step.amount()), ..Options::tenant(tenant) };
    Ok(Client::lazy(nodes::addresses(machines), options)?.on_warning(|_| {}))
}

impl Observer {
    /// Connects to the cluster that serves at these machines now.
    pub(crate) async fn connect(machines: &[usize]) -> Result<Self> {
        let client = client_of(machines, &format!("observer-{}", now()))?;
        client.list_runs(None, 1, Consistency::Linearizable).await?;
        Ok(Observer(client))
    }

    pub(crate) async fn write(&self) -> Result<(), Error> {
        match self.0.create_run(OpId::random(), &format!("at-{}", now()), Vec::new()).await {
            // The call has reached its cluster, which is low on disk space.
            Err(error) if error.kind() == Reason::LimitExceeded => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    pub(crate) async fn check_no_effect_at(&self, machines: &[usize]) -> Result<()> {
        let other = client_of(machines, &self.0.options().tenant)?;
        let runs = other.list_runs(None, 1, Consistency::Linearizable).await?.value.items;
        Ok(ensure(runs.is_empty(), Rule::CallInOtherCluster, || {
            format!("a call took effect in another cluster: {runs:?}")
        })?)
    }

    pub(crate) async fn check_write(&self) -> Checked {
        let outcome = self.write().await;
        ensure(outcome.is_ok(), Rule::ClientLosesCluster, || format!("a client cannot use its cluster: {outcome:?}"))
    }

    /// The client's cluster was stopped, and the present one is at some of its endpoints.
    pub(super) async fn check_successor(self, is_restored: bool) -> Result<()> {
        if is_restored {
            count("lifecycle: clients that outlived a restore", 1);
            return Ok(self.check_write().await?);
        }

        count("lifecycle: clients whose cluster was replaced", 1);
        let outcome = self.write().await;
        self.check_no_effect_at(&nodes::cluster()).await?;
        let says_why = outcome.as_ref().is_err_and(|error| error.kind() == Reason::ClusterMismatch);
        Ok(ensure(says_why, Rule::ClientLosesCluster, || {
            format!("a client's cluster was replaced, and it got {outcome:?}")
        })?)
    }
}

/// Founds a second cluster on a spare machine, empty or from a backup. A client has it as its first endpoint, and writes
/// during a fault of its own cluster.
pub(super) async fn run_second_cluster(faults: &mut Faults<'_>, machine: usize) -> Result<()> {
    let backup = if chance(50) { Some(take_backup().await?.0) } else { None };
    let observer = Observer::connect(&[vec![machine], nodes::cluster()].concat()).await?;

    nodes::install_founder(machine, Flags { founders: vec![machine], seeds: Vec::new() });
    nodes::with(machine, |node| node.membership = Membership::Foreign);
    if let Some(backup) = backup {
        let dir = data_dir(nodes::with(machine, |node| node.disk.clone()));
        Target::new(dir, &node_name(machine), &peers_flag(&[machine]))
            .and_then(|target| target.write(backup, Path::new("backup"), None))
            .map_err(|exit| anyhow!("cannot restore a backup: {exit:?}"))?;
    }
    nodes::with(machine, Node::start);
    client_of(&[machine], "default")?.init().await?;

    let writes = async {
        for _ in 0..5 {
            observer.check_write().await?;
            sleep(within(50, 400)).await;
        }
        Checked::Ok(())
    };
    let outcome = faults.during(writes).await;
    observer.check_no_effect_at(&[machine]).await?;

    nodes::kill(machine);
    nodes::with(machine, |node| node.membership = Membership::Spare);
    Ok(outcome?)
}
