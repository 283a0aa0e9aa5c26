//! The cluster under test: its nodes, their links, and the faults that a nemesis can inject.

mod archive;
mod changes;
mod folders;
mod members;
mod transfer;
mod usage;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use gossip_client::{Client, Options, Tls};
use gossip_testkit::record::finding::{Exemption, NodeCheck, NodeFailure};
use gossip_testkit::schedule::{Skew, node_name};
use tokio::time::sleep;

use self::changes::Change;
use self::members::Membership;
use super::certs::Certs;
use super::{Environment, Points, Port, Process, Watchdog, Wiring};
use crate::cluster::logs;
use crate::cluster::machine::Machine;
use crate::faults::power_loss::{self, Disk};

/// How long a node may take to start serving.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// A node exited unexpectedly.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct NodeEnded {
    what: String,
    /// The resource that was exhausted on the machine, if any.
    pub resource_shortage: Option<String>,
}

/// Nodes were running, but did not serve in time.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotServing(String);

/// How long a node may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// How a cluster is started.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of nodes.
    pub nodes: usize,
    /// The node's binary.
    pub binary: PathBuf,
    /// The older build that the nodes start with in an upgrade test.
    pub older: Option<PathBuf>,
    /// The bug that is planted in every node.
    pub mutant: Option<String>,
    /// Whether nodes and clients use TLS.
    pub tls: bool,
    /// The level above which the cluster does not rise.
    pub hold_level: Option<u32>,
    /// Whether the nodes run on disks that can lose power.
    pub records_syncs: bool,
    /// Whether the nodes have fault points.
    pub fault_points: bool,
    /// The nodes' sizes, limits and timeouts.
    pub variables: Vec<(&'static str, String)>,
    /// The backup from which the nodes are restored before they start.
    pub backup: Option<PathBuf>,
    /// The folder for the nodes' logs.
    pub logs: PathBuf,
}

/// One node.
#[derive(Debug)]
pub struct Node {
    /// For example `n1`.
    pub name: String,
    /// The address of the node's client proxy.
    pub address: SocketAddr,
    process: Process,
    port: Port,
    metrics_port: Port,
    data: PathBuf,
    /// The disk that contains `data`, if the node can lose power.
    disk: Option<Disk>,
    clock: PathBuf,
    membership: Membership,
}

impl Node {
    /// Whether the node is removed from the group, or about to be.
    /// Such a node exits on its own, and only [`Cluster::grow`] restarts it.
    fn is_out(&self) -> bool {
        self.membership != Membership::Member
    }
}

/// A cluster of local node processes.
#[derive(Debug)]
pub struct Cluster {
    /// The cluster's nodes, by index.
    pub nodes: Vec<Node>,
    /// The fault proxies between the nodes, and between clients and nodes.
    pub wiring: Wiring,
    /// The nodes' fault points.
    pub points: Points,
    /// The clients' TLS credentials.
    pub tls: Option<Tls>,
    /// The nodes that did not stop in time.
    pub stop_timeouts: Vec<NodeFailure>,
    /// It knows the nodes' processes.
    pub watchdog: Arc<Watchdog>,
    certs: Option<Certs>,
    plan: Plan,
    /// A client that bypasses the proxies, so that the harness's own requests do not count as effects of a fault.
    client: Client,
    /// The membership changes that succeeded.
    changes: Vec<Change>,
    deaths: Vec<NodeFailure>,
    /// The resources that the nodes depend on.
    pub machine: Machine,
    /// The resource that was exhausted on the machine when a node exited.
    resource_shortage: Option<String>,
    // Deleted when the cluster is dropped.
    folder: tempfile::TempDir,
}

impl Cluster {
    /// The variables that a client process needs to authenticate.
    pub fn environment(&self) -> Environment {
        self.certs.as_ref().map(Certs::environment).unwrap_or_default()
    }

    /// The folder of the certificates, with TLS.
    pub fn certs_folder(&self) -> Option<PathBuf> {
        self.certs.as_ref().map(|certs| certs.0.clone())
    }

    /// Starts the nodes and waits until all of them serve.
    ///
    /// # Errors
    /// A port, folder or process could not be created, or a node did not serve in time.
    pub async fn start(plan: Plan) -> Result<Cluster> {
        let folder = tempfile::Builder::new().prefix("gossip-verify-").tempdir().context("creating a folder")?;
        let watchdog = Arc::new(Watchdog::start()?);
        watchdog.remove_with_us(folder.path());
        let machine = Machine::now(vec![folder.path().to_owned(), plan.logs.clone()]);

        let ports =
            (0..plan.nodes).map(|_| Port::take().context("cannot reserve a port")).collect::<Result<Vec<_>>>()?;
        let real: Vec<SocketAddr> = ports.iter().map(|port| (Ipv4Addr::LOCALHOST, port.number()).into()).collect();
        let wiring = Wiring::open(&real, true, true).await?;
        let points = Points::new(folder.path().join("points"));

        let node = |(number, port): (usize, Port)| -> Result<Node> {
            let name = node_name(number);
            let address = wiring.client_via(number).context("every node has a client link")?;
            let log = plan.logs.join(format!("{name}.log"));
            let binary = plan.older.as_ref().unwrap_or(&plan.binary).clone();
            let mut process = Process::new(name.clone(), binary, Vec::new(), log, Arc::clone(&watchdog));

            let own = folder.path().join(&name);
            let disk = plan.records_syncs.then(|| Disk::create(&own)).transpose()?;
            let data = disk.as_ref().map_or(own, |disk| disk.root().join("data"));

            let metrics_port = Port::take().context("cannot reserve a port")?;
            let mut environment =
                vec![("GOSSIP_METRICS_LISTEN", format!("127.0.0.1:{}", metrics_port.number()).into())];
            environment.extend(plan.variables.iter().map(|(name, value)| (*name, value.into())));
            environment.extend(plan.fault_points.then(|| ("GOSSIP_FAULT_POINTS", points.folder.clone())));
            environment.extend(disk.iter().flat_map(|disk| disk.environment(plan.mutant.as_deref())));
            process.set_environment(environment);

            let clock = folder.path().join(format!("{name}.clock"));
            Ok(Node { name, address, process, port, metrics_port, data, disk, clock, membership: Membership::Member })
        };
        let nodes = ports.into_iter().enumerate().map(node).collect::<Result<Vec<_>>>()?;

        let addresses = real.iter().map(SocketAddr::to_string).collect();
        let names: Vec<&str> = nodes.iter().map(|node| &node.name[..]).collect();
        let certs = plan.tls.then(|| Certs::make(folder.path().join("certs"), &names)).transpose()?;
        let tls = certs.as_ref().map(Certs::client).transpose()?;
        let attempt = Duration::from_secs(1);
        let deadline = Duration::from_secs(5);
        let options = Options { attempt, deadline, ..Options::default() };
        let client = Client::lazy_tls(addresses, options, tls.clone())?;

        let deaths = Vec::new();
        let mut cluster = Cluster {
            nodes,
            wiring,
            points,
            tls,
            stop_timeouts: Vec::new(),
            watchdog,
            certs,
            plan,
            client,
            changes: Vec::new(),
            deaths,
            machine,
            resource_shortage: None,
            folder,
        };

        cluster.start_founders().await?;
        cluster.serving(START_TIMEOUT).await?;
        Ok(cluster)
    }

    async fn start_founders(&mut self) -> Result<()> {
        let founders = self.founders();
        for number in 0..self.nodes.len() {
            self.restore(number, &founders).await?;
            let arguments = self.arguments(number, &["--peers", &founders]);
            self.nodes[number].process.set_arguments(arguments);
            self.nodes[number].process.start()?;
        }

        // If the node does not respond, `serving` finds out why.
        if self.nodes.len() == 1 && self.client.node_report().await.is_ok_and(|node| node.awaits_init) {
            self.client.init().await?;
        }
        Ok(())
    }

    /// The configuration for a second, similar cluster, which is restored from `backup` and has no faults.
    pub fn restored_plan(&self, backup: PathBuf, logs: PathBuf) -> Plan {
        Plan { older: None, mutant: None, records_syncs: false, backup: Some(backup), logs, ..self.plan.clone() }
    }

    /// A client with default options that bypasses the fault proxies until it is redirected.
    ///
    /// # Errors
    /// An address is malformed.
    pub fn client(&self) -> Result<Client> {
        Ok(Client::lazy_tls(self.client.endpoints().to_vec(), Options::default(), self.tls.clone())?)
    }

    fn founders(&self) -> String {
        let pairs: Vec<_> = self.nodes.iter().map(|node| format!("{}={}", node.name, node.address)).collect();
        pairs.join(",")
    }

    fn arguments(&self, number: usize, membership: &[&str]) -> Vec<String> {
        let node = &self.nodes[number];
        let via: Vec<_> = (0..self.nodes.len())
            .filter_map(|to| Some(format!("{}={}", self.nodes[to].name, self.wiring.via(number, to)?)))
            .collect();

        let mut arguments: Vec<String> = [
            "--id",
            &node.name,
            "--listen",
            &format!("127.0.0.1:{}", node.port.number()),
            "--data",
            &node.data.display().to_string(),
            "--log-format",
            "json",
            "--log",
            "info,gossip_storage=debug",
            "--unsafe-testing",
            "--clock-control",
            &node.clock.display().to_string(),
        ]
        .map(str::to_owned)
        .to_vec();

        if !via.is_empty() {
            arguments.extend(["--peer-via".to_owned(), via.join(",")]);
        }
        if let Some(level) = self.plan.hold_level {
            arguments.extend(["--hold-level".to_owned(), level.to_string()]);
        }
        if let Some(certs) = &self.certs {
            arguments.extend(certs.flags(&node.name));
        }
        if let Some(mutant) = self.plan.mutant.as_ref().filter(|mutant| power_loss::missing_sync(mutant).is_none()) {
            arguments.extend(["--mutant".to_owned(), mutant.clone()]);
        }
        arguments.extend(membership.iter().map(|&word| word.to_owned()));
        arguments
    }

    /// A client for this node only, which bypasses the proxy.
    fn direct(&self, number: usize) -> Client {
        self.client.pinned(&format!("{}:{}", Ipv4Addr::LOCALHOST, self.nodes[number].port.number()))
    }

    /// The node that reports itself as leader in the highest term.
    pub async fn leader(&self) -> Option<usize> {
        let asked = (0..self.nodes.len()).map(|number| async move {
            let client = self.direct(number);
            let status = tokio::time::timeout(Duration::from_millis(300), client.status()).await.ok()?.ok()?;
            (status.ready && status.leader == status.node).then_some((status.term, number))
        });
        futures::future::join_all(asked).await.into_iter().flatten().max().map(|(_, number)| number)
    }

    /// Waits until every running node can serve.
    ///
    /// # Errors
    /// A node did not serve in time, or exited.
    pub async fn serving(&mut self, limit: Duration) -> Result<()> {
        let start = Instant::now();
        loop {
            // Report exited nodes first, because they may be why the others cannot serve.
            let exited = self.nodes.iter_mut().find_map(|node| (!node.process.is_up()).then(|| node.name.clone()));
            // This comes second, so that it includes a node that has only just exited.
            self.note_deaths();
            if let Some(node) = exited {
                let death = self
                    .deaths
                    .iter()
                    .map(|death| &death.message)
                    .rfind(|death| death.starts_with(&format!("{node} ")));
                let what = death.cloned().unwrap_or_else(|| format!("{node} is not running"));
                return Err(NodeEnded { what, resource_shortage: self.resource_shortage.clone() }.into());
            }
            let late = self.not_ready().await;
            if late.is_empty() {
                return Ok(());
            }
            if start.elapsed() > limit {
                let late = describe_unready(&late);
                self.resource_shortage =
                    self.resource_shortage.take().or_else(|| self.machine.resource_shortage(false));
                let why = self.resource_shortage.as_ref().map(|shortage| format!(" ({shortage})")).unwrap_or_default();
                bail!(NotServing(format!("not serving within {limit:?}: {late}{why}")));
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Whether a node is ready. `None` if it does not respond.
    async fn ready(&self, number: usize) -> Option<bool> {
        let status = tokio::time::timeout(Duration::from_secs(1), self.direct(number).status()).await;
        status.ok().and_then(Result::ok).map(|status| status.ready)
    }

    /// The nodes that are not ready, and whether each responds at all.
    async fn not_ready(&self) -> Vec<(&str, bool)> {
        let asked = (0..self.nodes.len()).map(|number| async move {
            let ready = self.ready(number).await;
            (ready != Some(true)).then_some((&self.nodes[number].name[..], ready.is_some()))
        });
        futures::future::join_all(asked).await.into_iter().flatten().collect()
    }

    fn note_deaths(&mut self) {
        for node in &mut self.nodes {
            // If a removed node panics, its log shows that.
            let is_expected = Exemption::RemovedNode.applies_if(node.is_out());
            let Some(death) = node.process.take_death().filter(|_| !is_expected) else { continue };
            if self.resource_shortage.is_none() {
                self.resource_shortage = self.machine.resource_shortage(death.ends_with("(SIGKILL)"));
            }
            self.deaths.push(NodeFailure::of(NodeCheck::KeepsRunning, death));
        }
    }

    /// The resource that was exhausted on the machine when a node exited unexpectedly.
    pub fn resource_shortage(&mut self) -> Option<String> {
        self.note_deaths();
        self.resource_shortage.clone()
    }

    /// The nodes that exited unexpectedly.
    pub fn deaths(&mut self) -> &[NodeFailure] {
        self.note_deaths();
        &self.deaths
    }

    /// Kills a node with SIGKILL.
    ///
    /// # Errors
    /// The node is not running.
    pub async fn kill(&mut self, number: usize) -> Result<()> {
        self.note_deaths();
        self.nodes[number].process.kill().await.map(drop)
    }

    /// Starts every node of the group that is down, other than `except`. Returns the started nodes.
    ///
    /// # Errors
    /// A node cannot be started.
    pub fn start_all(&mut self, except: Option<usize>) -> Result<Vec<usize>> {
        self.note_deaths();
        let mut started = Vec::new();
        for (number, node) in self.nodes.iter_mut().enumerate() {
            if !node.is_out() && !node.process.is_up() && except != Some(number) {
                node.process.start()?;
                started.push(number);
            }
        }
        Ok(started)
    }

    /// Sends SIGSTOP. Returns whether the process was then observed as stopped.
    ///
    /// # Errors
    /// The node is not running.
    pub async fn pause(&mut self, number: usize) -> Result<bool> {
        let process = &mut self.nodes[number].process;
        process.pause()?;
        for _ in 0..100 {
            if process.is_seen_stopped() {
                return Ok(true);
            }
            sleep(Duration::from_millis(5)).await;
        }
        Ok(false)
    }

    /// Sends SIGCONT to every paused node, and returns those nodes.
    ///
    /// # Errors
    /// A signal could not be sent.
    pub fn resume_all(&mut self) -> Result<Vec<usize>> {
        let mut resumed = Vec::new();
        for (number, node) in self.nodes.iter_mut().enumerate() {
            if node.process.is_paused() && node.process.is_up() {
                node.process.resume()?;
                resumed.push(number);
            }
        }
        Ok(resumed)
    }

    fn log(&self, number: usize) -> PathBuf {
        self.plan.logs.join(format!("{}.log", self.nodes[number].name))
    }

    /// Whether this node's process exists, paused or not.
    pub fn is_up(&mut self, number: usize) -> bool {
        self.nodes[number].process.is_up()
    }

    /// Whether any Raft group member is killed or paused.
    pub fn lacks_a_member(&mut self) -> bool {
        (0..self.nodes.len()).any(|number| !self.nodes[number].is_out() && !self.is_running(number))
    }

    /// Whether this node is running and not paused.
    pub fn is_running(&mut self, number: usize) -> bool {
        let process = &mut self.nodes[number].process;
        process.is_up() && !process.is_paused()
    }

    /// The current size of a node's log, in bytes.
    pub fn log_length(&self, number: usize) -> u64 {
        std::fs::metadata(self.log(number)).map_or(0, |log| log.len())
    }

    /// Waits until the node's log, after byte `from`, confirms this clock skew. Returns `false` on a timeout.
    ///
    /// # Errors
    /// The log cannot be read.
    pub async fn skew_is_seen(&self, number: usize, skew: Skew, from: u64) -> Result<bool> {
        let wall = format!("\"wall_offset_ms\":{},", skew.wall_ms);
        let wall_last = format!("\"wall_offset_ms\":{}}}", skew.wall_ms);
        for _ in 0..100 {
            for wall in [&wall, &wall_last] {
                if logs::says(&self.log(number), from, &["\"clock control\"", wall])? {
                    return Ok(true);
                }
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(false)
    }

    /// Skews a node's clocks.
    ///
    /// # Errors
    /// The control file cannot be written.
    pub fn skew(&self, number: usize, skew: Skew) -> Result<()> {
        let path = &self.nodes[number].clock;
        let text = format!("rate={}\nwall_offset_ms={}\n", f64::from(skew.rate_ppm) / 1e6, skew.wall_ms);
        // Replaced atomically, so that the node never reads a partial file.
        let fresh = path.with_extension("new");
        std::fs::write(&fresh, text).with_context(|| format!("writing {}", fresh.display()))?;
        std::fs::rename(&fresh, path).with_context(|| format!("writing {}", path.display()))
    }

    /// Stops every node cleanly.
    pub async fn stop(&mut self) {
        self.note_deaths();
        for node in &mut self.nodes {
            if node.process.is_up()
                && let Err(error) = node.process.terminate(STOP_TIMEOUT).await
            {
                self.stop_timeouts.push(NodeFailure::of(NodeCheck::Stops, format!("{}: {error:#}", node.name)));
            }
        }
    }
}

/// Lists unresponsive nodes first, because they keep the others from serving.
fn describe_unready(late: &[(&str, bool)]) -> String {
    let named = |answers: bool| {
        let names: Vec<&str> = late.iter().filter(|node| node.1 == answers).map(|node| node.0).collect();
        names.join(", ")
    };
    match (named(false), named(true)) {
        (silent, others) if silent.is_empty() => others,
        (silent, others) if others.is_empty() => format!("{silent}: no response"),
        (silent, others) => format!("{silent}: no response, and {others} cannot serve alone"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unresponsive_nodes_are_listed_first() {
        assert_eq!(describe_unready(&[("n1", true), ("n3", true)]), "n1, n3");
        assert_eq!(describe_unready(&[("n1", false), ("n2", false)]), "n1, n2: no response");
        assert_eq!(
            describe_unready(&[("n1", true), ("n2", false), ("n3", true)]),
            "n2: no response, and n1, n3 cannot serve alone"
        );
    }
}
