//! The lease cycle through the generated gRPC stubs, one request for each call,
//! as a client in another language runs it.

use anyhow::Result;
use gossip_client::OpId;
use gossip_proto::v1;
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::shard_service_client::ShardServiceClient;
use tonic::transport::{Channel, Endpoint};

use crate::gossip::{Gossip, LEASE, RUN, cursor_key};
use crate::load::{Cycle, Step};
use crate::processes::Server;
use crate::services::Service;

pub(crate) struct Unary(Gossip<false>);

impl Service for Unary {
    const NAME: &str = "gossip-rs, unary gRPC";
    type Connection = Channel;
    type Worker = Worker;

    fn is_installed() -> bool {
        true
    }

    async fn start(workers: usize) -> Result<Self> {
        Gossip::start(workers).await.map(Unary)
    }

    fn servers(&self) -> &[Server] {
        self.0.servers()
    }

    async fn leads(&self, endpoint: &str) -> Result<bool> {
        self.0.leads(endpoint).await
    }

    async fn connect(&self, endpoint: &str) -> Result<Channel> {
        Ok(Endpoint::from_shared(format!("http://{endpoint}"))?.connect().await?)
    }

    fn worker(channel: Channel, number: usize, round: u64) -> Worker {
        Worker { stub: ShardServiceClient::new(channel), calls: Calls::new(number, round) }
    }
}

pub(crate) struct Worker {
    stub: ShardServiceClient<Channel>,
    calls: Calls,
}

impl Cycle for Worker {
    async fn step(&mut self, step: Step) -> Result<()> {
        match self.calls.of(step) {
            Call::Acquire(request) => self.calls.lease = self.stub.acquire(request).await?.into_inner().lease,
            Call::Checkpoint(request) => drop(self.stub.checkpoint(request).await?),
            Call::Release(request) => drop(self.stub.release(request).await?),
            other => unreachable!("{other:?} is not part of the cycle"),
        }
        Ok(())
    }
}

/// Builds the requests of one worker.
pub(crate) struct Calls {
    number: usize,
    round: u64,
    /// The lease from the last acquire.
    pub(crate) lease: Option<v1::Lease>,
}

impl Calls {
    pub(crate) fn new(number: usize, round: u64) -> Self {
        Calls { number, round, lease: None }
    }

    pub(crate) fn of(&mut self, step: Step) -> Call {
        let Calls { number, round, lease } = self;
        let tenant = "default".into();
        let run = RUN.into();
        let op_id = OpId::random().to_string();
        match step {
            Step::Acquire => {
                let shard = format!("s{number}");
                let worker = format!("w{number}");
                let lease_ms = LEASE.as_millis() as u64;
                Call::Acquire(v1::AcquireRequest { tenant, run, op_id, shard, worker, lease_ms, wait_ms: 0 })
            }
            Step::Checkpoint(count) => {
                let cursor = Some(v1::Cursor { key: cursor_key(*number, *round, count).into(), token: Vec::new() });
                Call::Checkpoint(v1::CheckpointRequest { tenant, run, op_id, lease: lease.clone(), cursor })
            }
            Step::Release => Call::Release(v1::ReleaseRequest { tenant, run, op_id, lease: lease.take() }),
        }
    }
}
