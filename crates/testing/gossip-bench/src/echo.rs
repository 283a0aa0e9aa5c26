//! The limit that gRPC sets: the messages of the lease cycle on a bare tonic stream,
//! to one process that responds at once.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result};
use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::pipeline_response::Answer;
use gossip_proto::v1::pipeline_service_client::PipelineServiceClient;
use gossip_proto::v1::pipeline_service_server::{PipelineService, PipelineServiceServer};
use gossip_proto::v1::{self, PipelineRequest, PipelineResponse};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status, Streaming};

use crate::load::{Cycle, Step};
use crate::processes::Server;
use crate::services::Service;
use crate::unary::Calls;

/// Runs the server, in the child process.
pub(crate) async fn serve(address: SocketAddr) -> Result<()> {
    Ok(tonic::transport::Server::builder().serve(address, PipelineServiceServer::new(Responder)).await?)
}

struct Responder;

#[tonic::async_trait]
impl PipelineService for Responder {
    type PipelineStream = BoxStream<'static, Result<PipelineResponse, Status>>;

    async fn pipeline(
        &self,
        request: Request<Streaming<PipelineRequest>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        Ok(Response::new(request.into_inner().map_ok(respond).boxed()))
    }
}

/// A response with about the size of a real one.
fn respond(PipelineRequest { id, call }: PipelineRequest) -> PipelineResponse {
    let write = Some(v1::WriteInfo { index: id, effect_index: id, lease_clock_ms: id });
    let answer = match call {
        Some(Call::Acquire(v1::AcquireRequest { shard, worker, lease_ms: granted_ms, .. })) => {
            let lease = Some(v1::Lease { shard, worker, fence: id });
            Answer::Acquire(v1::GrantResponse { lease, granted_ms, write, ..Default::default() })
        }
        Some(Call::Checkpoint(call)) => Answer::Checkpoint(v1::CheckpointResponse { cursor: call.cursor, write }),
        _ => Answer::Release(v1::ReleaseResponse { write }),
    };
    PipelineResponse { id, answer: Some(answer) }
}

pub(crate) struct Echo {
    servers: [Server; 1],
    _folder: TempDir,
}

impl Service for Echo {
    const NAME: &str = "echo on a bare tonic stream";
    /// Each worker has its own stream, so on a shared connection this would not be the limit.
    const SHARES: bool = false;
    type Connection = Channel;
    type Worker = Worker;

    fn is_installed() -> bool {
        true
    }

    async fn start(_: usize) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let address = gossip_programs::free_address();
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--serve-echo", &address]);
        Ok(Echo { servers: [Server::start(command, address, &folder.path().join("log"))?], _folder: folder })
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    async fn leads(&self, endpoint: &str) -> Result<bool> {
        Ok(TcpStream::connect(endpoint).await.is_ok())
    }

    async fn connect(&self, endpoint: &str) -> Result<Channel> {
        Ok(Endpoint::from_shared(format!("http://{endpoint}"))?.connect().await?)
    }

    fn worker(channel: Channel, number: usize, round: u64) -> Worker {
        Worker { stub: PipelineServiceClient::new(channel), calls: Calls::new(number, round), id: 0, stream: None }
    }
}

pub(crate) struct Worker {
    stub: PipelineServiceClient<Channel>,
    calls: Calls,
    id: u64,
    /// Opened by the first step.
    stream: Option<(UnboundedSender<PipelineRequest>, Streaming<PipelineResponse>)>,
}

impl Cycle for Worker {
    async fn step(&mut self, step: Step) -> Result<()> {
        let (requests, responses) = match &mut self.stream {
            Some(stream) => stream,
            closed => {
                let (requests, queue) = unbounded();
                closed.insert((requests, self.stub.pipeline(queue).await?.into_inner()))
            }
        };
        self.id += 1;
        requests.unbounded_send(PipelineRequest { id: self.id, call: Some(self.calls.of(step)) })?;
        if let Some(Answer::Acquire(grant)) = responses.message().await?.context("the echo stream ended")?.answer {
            self.calls.lease = grant.lease;
        }
        Ok(())
    }
}
