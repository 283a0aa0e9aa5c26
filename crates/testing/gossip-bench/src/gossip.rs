//! The lease cycle on gossip-rs, through `gossip-client`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use gossip_client::{Client, Consistency, Cursor, LeaseRef, Options, Role, ShardSpec, Tls};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::load::{Cycle, Step};
use crate::network::{Network, peer_addresses};
use crate::processes::{Server, program_under_test};
use crate::services::{NODES, Replicated, Service};

pub(crate) const RUN: &str = "bench";
pub(crate) const LEASE: Duration = Duration::from_secs(60);
const DEADLINE: Duration = Duration::from_secs(120);

/// A gossip-rs cluster, with or without TLS.
pub(crate) struct Gossip<const TLS: bool> {
    servers: Vec<Server>,
    metrics_addresses: Vec<String>,
    tls: Option<Tls>,
    _temporary: TempDir,
}

/// How to start a cluster.
#[derive(Debug)]
pub(crate) struct Setup {
    /// The server binary, if not the one next to this program.
    pub(crate) program: Option<PathBuf>,
    /// A command that runs the server binary, if any.
    pub(crate) wrapper: Vec<OsString>,
    /// Additional flags of each node.
    pub(crate) flags: Vec<OsString>,
    pub(crate) nodes: usize,
    /// Whether the nodes collect and serve metrics.
    pub(crate) metrics: bool,
    /// The folder for data and logs, if not a temporary one.
    pub(crate) folder: Option<PathBuf>,
}

impl Default for Setup {
    fn default() -> Self {
        Setup { program: None, wrapper: Vec::new(), flags: Vec::new(), nodes: NODES, metrics: false, folder: None }
    }
}

/// The key of a worker's cursor. It increases with `count` and with `round`.
pub(crate) fn cursor_key(shard: usize, round: u64, count: u64) -> String {
    format!("{shard:06}/{round:04}/{count:012}")
}

/// The shard whose keys begin with `number`.
pub(crate) fn shard(number: usize, metadata: usize) -> ShardSpec {
    let spec = ShardSpec::new(format!("s{number}"), format!("{number:06}"), format!("{:06}", number + 1));
    ShardSpec { metadata: vec![7; metadata], ..spec }
}

impl<const TLS: bool> Gossip<TLS> {
    /// Starts the nodes, and returns once they have a leader.
    pub(crate) async fn launch(setup: &Setup) -> Result<Self> {
        Self::launch_in(None, setup).await
    }

    /// With a network, the nodes' own addresses are those of its relays.
    pub(crate) async fn launch_in(network: Option<&mut Network>, setup: &Setup) -> Result<Self> {
        let temporary = tempfile::tempdir()?;
        let folder = setup.folder.as_deref().unwrap_or(temporary.path());
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let program = setup.program.clone().map_or_else(|| program_under_test("gossip-worker"), Ok)?;
        let tls = TLS.then(|| Self::create_certificates(folder)).transpose()?;

        let mut addresses = gossip_programs::free_addresses(if setup.metrics { 2 * setup.nodes } else { setup.nodes });
        let metrics_addresses = addresses.split_off(setup.nodes);
        let peers = peer_addresses(network, &addresses).await?;
        let peers: Vec<String> = (1..).zip(peers).map(|(n, address)| format!("n{n}={address}")).collect();

        let words = [&setup.wrapper[..], &[program.into()], &setup.flags].concat();
        let start = |(n, address): (usize, &String)| {
            let mut command = Command::new(&words[0]);
            command.args(&words[1..]);
            command.args(["--id", &format!("n{n}"), "--listen", address, "--peers", &peers.join(","), "--data"]);
            command.arg(folder.join(format!("n{n}")));
            // No quota may limit a benchmark.
            command.args(["--shards-per-tenant", "100000000"]).env("GOSSIP_MEMORY_MIB", "1000000");
            if let Some(address) = metrics_addresses.get(n - 1) {
                command.args(["--metrics-listen", address]);
            }
            if TLS {
                command.env("GOSSIP_TLS_CA", folder.join("ca.crt"));
                command.env("GOSSIP_TLS_CERT", folder.join(format!("n{n}.crt")));
                command.env("GOSSIP_TLS_KEY", folder.join(format!("n{n}.key")));
            }
            Server::start(command, address.clone(), &folder.join(format!("n{n}.log")))
        };

        let servers = (1..).zip(&addresses).map(start).collect::<Result<Vec<_>>>()?;
        let service = Gossip { servers, metrics_addresses, tls, _temporary: temporary };
        if setup.nodes == 1 {
            let client = service.client(addresses)?;
            if client.node_report().await?.awaits_init {
                client.init().await?;
            }
        }
        service.leader().await?;
        Ok(service)
    }

    /// Creates the run [`RUN`] with this many shards.
    pub(crate) async fn create_run(&self, shards: usize) -> Result<()> {
        let client = self.client(vec![self.leader().await?])?;
        let shards = (0..shards).map(|number| shard(number, 0)).collect();
        client.create_run(client.op_id(), RUN, Vec::new()).await?;
        client.register_shards(client.op_id(), RUN, shards, true).await?;
        Ok(())
    }

    pub(crate) fn metrics_addresses(&self) -> &[String] {
        &self.metrics_addresses
    }

    pub(crate) fn servers_mut(&mut self) -> &mut [Server] {
        &mut self.servers
    }

    /// Creates certificates for the nodes and the load generator.
    fn create_certificates(folder: &Path) -> Result<Tls> {
        for args in [&["init"][..], &["node", "n1", "n2", "n3"], &["client", "operator"]] {
            let output =
                Command::new(program_under_test("gossipctl")?).arg("certs").args(args).current_dir(folder).output()?;
            ensure!(output.status.success(), "cannot create certificates: {}", String::from_utf8_lossy(&output.stderr));
        }
        let own = (folder.join("operator.crt"), folder.join("operator.key"));
        Ok(Tls::open(folder.join("ca.crt"), Some(own))?)
    }

    /// A client that follows the leader and retries.
    pub(crate) fn client(&self, endpoints: Vec<String>) -> Result<Client> {
        let options = Options { deadline: DEADLINE, ..Options::default() };
        Ok(Client::lazy_tls(endpoints, options, self.tls.clone())?)
    }

    /// Restarts a node. Returns how long it took to serve again, and the MiB that it uses when idle.
    pub(crate) async fn restart_one(&mut self) -> Result<(Duration, u64)> {
        self.servers[0].restart()?;
        let started = Instant::now();
        self.client(vec![self.servers[0].endpoint.clone()])?.get_run(RUN, Consistency::Linearizable).await?;
        let took = started.elapsed();
        sleep(Duration::from_secs(3)).await;
        Ok((took, self.servers[0].resident_mib()?))
    }
}

impl<const TLS: bool> Service for Gossip<TLS> {
    const NAME: &str = if TLS { "gossip-rs with TLS" } else { "gossip-rs" };
    type Connection = Client;
    type Worker = Worker;

    fn is_installed() -> bool {
        true
    }

    async fn start(workers: usize) -> Result<Self> {
        let service = Self::launch(&Setup::default()).await?;
        service.create_run(workers).await?;
        Ok(service)
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    async fn leads(&self, endpoint: &str) -> Result<bool> {
        let status = self.connect(endpoint).await?.status().await?;
        Ok(status.ready && status.role() == Role::Leader)
    }

    async fn connect(&self, endpoint: &str) -> Result<Client> {
        // A pinned client makes one attempt. Its timeout would hide every write that takes longer.
        let options = Options { deadline: DEADLINE, attempt: DEADLINE, ..Options::default() };
        let client = Client::lazy_tls(vec![endpoint.into()], options, self.tls.clone())?.pinned(endpoint);
        client.status().await?;
        Ok(client)
    }

    fn worker(client: Client, number: usize, round: u64) -> Worker {
        Worker { client, number, round, lease: None }
    }
}

impl<const TLS: bool> Replicated for Gossip<TLS> {
    async fn start_in(network: &mut Network, program: Option<&Path>, workers: usize) -> Result<Self> {
        let setup = Setup { program: program.map(Path::to_owned), ..Setup::default() };
        let service = Self::launch_in(Some(network), &setup).await?;
        service.create_run(workers).await?;
        Ok(service)
    }

    async fn write_large(client: &Client, name: &str) -> Result<()> {
        let shards = (0..64).map(|number| shard(number, 16 << 10)).collect();
        client.create_run(client.op_id(), name, Vec::new()).await?;
        client.register_shards(client.op_id(), name, shards, true).await?;
        Ok(())
    }
}

pub(crate) struct Worker {
    client: Client,
    number: usize,
    round: u64,
    lease: Option<LeaseRef>,
}

impl Cycle for Worker {
    async fn step(&mut self, step: Step) -> Result<()> {
        let Worker { client, number, round, lease } = self;
        match step {
            Step::Acquire => {
                let shard = format!("s{number}");
                let worker = format!("w{number}");
                *lease = Some(client.acquire(client.op_id(), RUN, &shard, &worker, LEASE, Duration::ZERO).await?.lease);
            }
            Step::Checkpoint(n) => {
                let cursor = Cursor::at(cursor_key(*number, *round, n));
                client.checkpoint(client.op_id(), RUN, lease.as_ref().context("no lease")?, cursor).await?;
            }
            Step::Release => client.release(client.op_id(), RUN, &lease.take().context("no lease")?).await?,
        }
        Ok(())
    }
}
