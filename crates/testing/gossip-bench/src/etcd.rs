//! The same lease cycle on etcd: create a lock key, eight puts guarded by its creation revision, delete it.
//! Also etcd's own lock.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::channel::mpsc;
use gossip_core::consensus::Config;
use tempfile::TempDir;
use tokio::time::{Instant, sleep_until};
use tonic::transport::{Channel, Endpoint};

use crate::load::{Cycle, Step};
use crate::network::{Network, peer_addresses};
use crate::processes::{Server, on_path};
use crate::services::{NODES, Replicated, Service};

#[allow(clippy::all, missing_debug_implementations, unreachable_pub)]
mod wire {
    tonic::include_proto!("etcdserverpb");
    tonic::include_proto!("v3lockpb");
}

use wire::compare::{CompareResult, CompareTarget, TargetUnion};
use wire::kv_client::KvClient;
use wire::lease_client::LeaseClient;
use wire::lock_client::LockClient;
use wire::request_op::Request;
use wire::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};

/// One worker's connection and its key.
#[derive(Debug)]
pub(crate) struct Worker {
    client: KvClient<Channel>,
    key: Vec<u8>,
    /// The key's creation revision, which serves as the fence.
    revision: i64,
}

impl Worker {
    fn guard(&self, create_revision: i64) -> Compare {
        Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: self.key.clone(),
            target_union: Some(TargetUnion::CreateRevision(create_revision)),
        }
    }

    async fn txn(&mut self, guard: Compare, request: Request) -> Result<i64> {
        let success = vec![RequestOp { request: Some(request) }];
        let answer = self.client.txn(TxnRequest { compare: vec![guard], success }).await?.into_inner();
        ensure!(answer.succeeded, "etcd rejected a conditional write");
        Ok(answer.header.context("etcd's response has no header")?.revision)
    }
}

impl Cycle for Worker {
    async fn step(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Acquire => {
                let put = PutRequest { key: self.key.clone(), value: b"held".to_vec() };
                self.revision = self.txn(self.guard(0), Request::RequestPut(put)).await?;
            }
            Step::Checkpoint(n) => {
                let mut key = b"cursor/".to_vec();
                key.extend_from_slice(&self.key);
                let put = PutRequest { key, value: format!("{n:08}").into_bytes() };
                self.txn(self.guard(self.revision), Request::RequestPut(put)).await?;
            }
            Step::Release => {
                let delete = DeleteRangeRequest { key: self.key.clone() };
                self.txn(self.guard(self.revision), Request::RequestDeleteRange(delete)).await?;
            }
        }
        Ok(())
    }
}

/// A connection with one lease for all its locks, as in etcd's own client.
#[derive(Debug)]
pub(crate) struct Session {
    client: LockClient<Channel>,
    lease: i64,
}

impl Session {
    /// The lease outlasts a measurement, so it needs no renewal.
    pub(crate) async fn open(channel: Channel) -> Result<Self> {
        let lease = LeaseClient::new(channel.clone()).lease_grant(wire::LeaseGrantRequest { ttl: 86_400 }).await?;
        Ok(Session { client: LockClient::new(channel), lease: lease.into_inner().id })
    }

    /// Returns the key that releases the lock.
    pub(crate) async fn lock(&self, name: &str) -> Result<Vec<u8>> {
        let request = wire::LockRequest { name: name.into(), lease: self.lease };
        Ok(self.client.clone().lock(request).await?.into_inner().key)
    }

    pub(crate) async fn unlock(&self, key: Vec<u8>) -> Result<()> {
        self.client.clone().unlock(wire::UnlockRequest { key }).await?;
        Ok(())
    }
}

/// One stream for the renewals of many leases.
#[derive(Clone, Debug)]
pub(crate) struct KeepAlive {
    client: LeaseClient<Channel>,
    requests: mpsc::UnboundedSender<wire::LeaseKeepAliveRequest>,
    opened: Instant,
}

impl KeepAlive {
    /// etcd's own client sends the renewals that are due at this interval.
    const TICK: Duration = Duration::from_millis(500);

    /// The future reads the responses, until one is an error.
    pub(crate) fn open(channel: Channel) -> (Self, impl Future<Output = Result<!>>) {
        let mut client = LeaseClient::new(channel);
        let (requests, outgoing) = mpsc::unbounded();
        let stream = KeepAlive { client: client.clone(), requests, opened: Instant::now() };
        let read_responses = async move {
            let mut responses = client.lease_keep_alive(outgoing).await?.into_inner();
            loop {
                let response = responses.message().await?.context("etcd closed the stream of renewals")?;
                ensure!(response.ttl > 0, "a lease of etcd has expired");
            }
        };
        (stream, read_responses)
    }

    /// Takes a lease, and renews it at this interval.
    pub(crate) async fn hold(mut self, lease: Duration, interval: Duration) -> Result<!> {
        let request = wire::LeaseGrantRequest { ttl: lease.as_secs().try_into()? };
        let id = self.client.lease_grant(request).await?.into_inner().id;
        let ticks = self.opened.elapsed().div_duration_f64(Self::TICK).ceil();
        let mut due = self.opened + Self::TICK.mul_f64(ticks);
        loop {
            due += interval;
            sleep_until(due).await;
            self.requests.unbounded_send(wire::LeaseKeepAliveRequest { id })?;
        }
    }
}

/// The installed etcd, with its default settings.
pub(crate) type Etcd = Cluster<false>;

/// The same, with the election timeout and the heartbeat interval of gossip-rs.
pub(crate) type EtcdWithEqualTimeouts = Cluster<true>;

pub(crate) struct Cluster<const EQUAL_TIMEOUTS: bool> {
    servers: Vec<Server>,
    _folder: TempDir,
}

impl<const EQUAL_TIMEOUTS: bool> Cluster<EQUAL_TIMEOUTS> {
    async fn launch(network: Option<&mut Network>, program: Option<&Path>) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let addresses = gossip_programs::free_addresses(2 * NODES);
        let (clients, peers) = addresses.split_at(NODES);
        let advertised = peer_addresses(network, peers).await?;
        let cluster: Vec<String> = (1..).zip(&advertised).map(|(n, peer)| format!("n{n}=http://{peer}")).collect();
        let start = |(n, (client, peer)): (usize, (&String, &String))| {
            let client_url = format!("http://{client}");
            let peer_url = format!("http://{peer}");
            let advertised_url = format!("http://{}", advertised[n - 1]);
            let mut command = Command::new(program.unwrap_or(Path::new("etcd")));
            command.args(["--name", &format!("n{n}"), "--initial-cluster", &cluster.join(",")]);
            command.args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url]);
            command.args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &advertised_url]);
            command.arg("--data-dir").arg(folder.path().join(format!("n{n}")));
            if EQUAL_TIMEOUTS {
                let ours = Config::default();
                let heartbeat_interval = ours.tick * ours.heartbeat_ticks as u32;
                command.arg(format!("--election-timeout={}", ours.election_timeout().as_millis()));
                command.arg(format!("--heartbeat-interval={}", heartbeat_interval.as_millis()));
            }
            Server::start(command, client.clone(), &folder.path().join(format!("n{n}.log")))
        };
        let servers = (1..).zip(clients.iter().zip(peers)).map(start).collect::<Result<Vec<_>>>()?;
        let service = Cluster { servers, _folder: folder };
        service.leader().await?;
        Ok(service)
    }
}

impl<const EQUAL_TIMEOUTS: bool> Replicated for Cluster<EQUAL_TIMEOUTS> {
    async fn start_in(network: &mut Network, program: Option<&Path>, _: usize) -> Result<Self> {
        Self::launch(Some(network), program).await
    }

    async fn write_large(channel: &Channel, name: &str) -> Result<()> {
        let mut worker = Worker { client: KvClient::new(channel.clone()), key: name.into(), revision: 0 };
        let put = PutRequest { key: name.into(), value: vec![7; 1 << 20] };
        worker.txn(worker.guard(0), Request::RequestPut(put)).await.map(drop)
    }
}

impl<const EQUAL_TIMEOUTS: bool> Service for Cluster<EQUAL_TIMEOUTS> {
    const NAME: &str = if EQUAL_TIMEOUTS { "etcd, equal timeouts" } else { "etcd" };
    type Connection = Channel;
    type Worker = Worker;

    fn is_installed() -> bool {
        on_path("etcd").is_some()
    }

    async fn start(_: usize) -> Result<Self> {
        Self::launch(None, None).await
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    async fn leads(&self, endpoint: &str) -> Result<bool> {
        let mut client = wire::maintenance_client::MaintenanceClient::new(self.connect(endpoint).await?);
        let status = client.status(wire::StatusRequest {}).await?.into_inner();
        Ok(status.leader != 0 && status.header.is_some_and(|header| header.member_id == status.leader))
    }

    async fn connect(&self, endpoint: &str) -> Result<Channel> {
        Ok(Endpoint::from_shared(format!("http://{endpoint}"))?.tcp_nodelay(true).connect().await?)
    }

    fn worker(channel: Channel, number: usize, _: u64) -> Worker {
        Worker { client: KvClient::new(channel), key: format!("lock/{number}").into_bytes(), revision: 0 }
    }
}
