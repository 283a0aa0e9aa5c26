//! The lease cycle on gossip-rs, through `gossip-client`.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use gossip_client::{Client, Consistency, Cursor, LeaseRef, Options, Role, ShardSpec, Tls};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::load::{Cycle, Step};
use crate::processes::{Server, free_addresses, sibling};
use crate::services::{NODES, Service};

const RUN: &str = "bench";
pub(crate) const LEASE: Duration = Duration::from_secs(60);

/// gossip-rs, with TLS or without.
pub(crate) struct Gossip<const TLS: bool> {
    servers: Vec<Server>,
    tls: Option<Tls>,
    _folder: TempDir,
}

/// The shard whose keys begin with `number`.
pub(crate) fn shard(number: usize, metadata: usize) -> ShardSpec {
    let spec = ShardSpec::new(format!("s{number}"), format!("{number:06}"), format!("{:06}", number + 1));
    ShardSpec { metadata: vec![7; metadata], ..spec }
}

impl<const TLS: bool> Gossip<TLS> {
    /// Makes certificates for the nodes and the load.
    fn certify(folder: &Path) -> Result<Tls> {
        for what in [&["init"][..], &["node", "n1", "n2", "n3"], &["client", "operator"]] {
            let made = Command::new(sibling("gossipctl")?).arg("certs").args(what).current_dir(folder).output()?;
            ensure!(made.status.success(), "making certificates: {}", String::from_utf8_lossy(&made.stderr));
        }
        let own = (folder.join("operator.crt"), folder.join("operator.key"));
        Ok(Tls::open(folder.join("ca.crt"), Some(own))?)
    }

    /// A client that follows the leader and retries.
    pub(crate) fn client(&self, endpoints: Vec<String>) -> Result<Client> {
        let options = Options { deadline: Duration::from_secs(120), ..Options::default() };
        Ok(Client::lazy_tls(endpoints, options, self.tls.clone())?)
    }

    /// Restarts a node. Returns how long it took to serve again, and the MiB that it holds at rest.
    pub(crate) async fn restart_one(&mut self) -> Result<(Duration, u64)> {
        self.servers[0].restart()?;
        let begun = Instant::now();
        self.client(vec![self.servers[0].endpoint.clone()])?.get_run(RUN, Consistency::Linearizable).await?;
        let took = begun.elapsed();
        sleep(Duration::from_secs(3)).await;
        Ok((took, self.servers[0].mib("VmRSS")?))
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
        let folder = tempfile::tempdir()?;
        let program = sibling("gossip-worker")?;
        let tls = TLS.then(|| Self::certify(folder.path())).transpose()?;
        let addresses = free_addresses(NODES)?;
        let peers: Vec<String> = (1..).zip(&addresses).map(|(n, address)| format!("n{n}={address}")).collect();
        let start = |(n, address): (usize, &String)| {
            let mut command = Command::new(&program);
            command.args(["--id", &format!("n{n}"), "--listen", address, "--peers", &peers.join(","), "--data"]);
            command.arg(folder.path().join(format!("n{n}")));
            command.args(["--shards-per-tenant", "100000000"]);
            if TLS {
                let file = |name: &str| folder.path().join(name);
                command.env("GOSSIP_TLS_CA", file("ca.crt"));
                command.env("GOSSIP_TLS_CERT", file(&format!("n{n}.crt")));
                command.env("GOSSIP_TLS_KEY", file(&format!("n{n}.key")));
            }
            Server::start(command, address.clone(), &folder.path().join(format!("n{n}.log")))
        };
        let servers = (1..).zip(&addresses).map(start).collect::<Result<Vec<_>>>()?;
        let service = Gossip { servers, tls, _folder: folder };
        let client = service.client(vec![service.leader().await?])?;
        client.create_run(client.op_id(), RUN, Vec::new()).await?;
        client
            .register_shards(client.op_id(), RUN, (0..workers).map(|number| shard(number, 0)).collect(), true)
            .await?;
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
        let client = self.client(vec![endpoint.into()])?.pinned(endpoint);
        client.status().await?;
        Ok(client)
    }

    fn worker(client: Client, number: usize, round: u64) -> Worker {
        Worker { client, number, round, lease: None }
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
                let (shard, worker) = (format!("s{number}"), format!("w{number}"));
                *lease = Some(client.acquire(client.op_id(), RUN, &shard, &worker, LEASE, Duration::ZERO).await?.lease);
            }
            Step::Checkpoint(n) => {
                // The key rises from round to round too.
                let cursor = Cursor::at(format!("{number:06}/{round:04}/{n:012}"));
                client.checkpoint(client.op_id(), RUN, lease.as_ref().context("no lease")?, cursor).await?;
            }
            Step::Release => client.release(client.op_id(), RUN, &lease.take().context("no lease")?).await?,
        }
        Ok(())
    }
}
