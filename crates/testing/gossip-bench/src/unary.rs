//! The lease cycle through the generated gRPC stubs, one request for each call, as a client in another language runs it.

use anyhow::Result;
use gossip_client::OpId;
use gossip_proto::v1;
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
        Worker { stub: ShardServiceClient::new(channel), number, round, lease: None }
    }
}

pub(crate) struct Worker {
    stub: ShardServiceClient<Channel>,
    number: usize,
    round: u64,
    lease: Option<v1::Lease>,
}

impl Cycle for Worker {
    async fn step(&mut self, step: Step) -> Result<()> {
        let Worker { stub, number, round, lease } = self;
        let tenant = "default".into();
        let run = RUN.into();
        let op_id = OpId::random().to_string();
        match step {
            Step::Acquire => {
                let shard = format!("s{number}");
                let worker = format!("w{number}");
                let lease_ms = LEASE.as_millis().try_into()?;
                let request = v1::AcquireRequest { tenant, run, op_id, shard, worker, lease_ms, wait_ms: 0 };
                *lease = stub.acquire(request).await?.into_inner().lease;
            }
            Step::Checkpoint(count) => {
                let cursor = Some(v1::Cursor { key: cursor_key(*number, *round, count).into(), token: Vec::new() });
                stub.checkpoint(v1::CheckpointRequest { tenant, run, op_id, lease: lease.clone(), cursor }).await?;
            }
            Step::Release => {
                stub.release(v1::ReleaseRequest { tenant, run, op_id, lease: lease.take() }).await?;
            }
        }
        Ok(())
    }
}
