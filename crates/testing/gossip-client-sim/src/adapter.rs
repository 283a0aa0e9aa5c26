//! A node's gRPC port. It passes requests to the cluster, and has none of the server's limits or authorization.

use std::convert::Infallible;

use futures::StreamExt;
use futures::stream::BoxStream;
use gossip_core::consensus::Decided;
use gossip_core::coordination::{Answer, Command, Invalid, Rejection, TenantQuery};
use gossip_proto::pipeline::LIFETIME;
use gossip_proto::v1::{self, pipeline_request, pipeline_response};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;
use turmoil::net::TcpListener;

use crate::environment::{Millis, PORT};
use crate::wire::{self, Mutation};

pub(crate) type Reply = oneshot::Sender<Result<(Answer, Decided), Status>>;
pub(crate) type Changes = mpsc::UnboundedSender<Result<v1::WatchRunResponse, Status>>;

/// How a mutation reached its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Unary,
    Pipelined,
    /// The node should forward it to the leader.
    Forwarded,
}

/// A request for the cluster.
pub(crate) enum Job {
    Mutate { command: Command, wait: Millis, route: Route, reply: Reply },
    Watch { query: TenantQuery, changes: Changes },
}

#[derive(Clone)]
pub(crate) struct Adapter {
    pub(crate) node: usize,
    pub(crate) jobs: mpsc::UnboundedSender<(usize, Job)>,
}

fn invalid(invalid: Invalid) -> Status {
    wire::rejected(&Rejection::InvalidArgument(invalid), None)
}

impl Adapter {
    pub(crate) async fn serve(self) -> turmoil::Result {
        let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            let adapter = self.clone();
            let service = hyper::service::service_fn(move |request| adapter.clone().dispatch(request));
            let mut builder = http2::Builder::new(TokioExecutor::new());
            // The header would contain the real time.
            builder.auto_date_header(false);
            tokio::spawn(builder.serve_connection(TokioIo::new(stream), service));
        }
    }

    async fn dispatch(self, request: hyper::Request<Incoming>) -> Result<hyper::Response<Body>, Infallible> {
        let path = request.uri().path().to_owned();
        Ok(match path.trim_start_matches("/gossip.v1.") {
            "RunService/CreateRun" => self.unary::<v1::CreateRunRequest>(request).await,
            "RunService/RegisterShards" => self.unary::<v1::RegisterShardsRequest>(request).await,
            "RunService/CancelRun" => self.unary::<v1::CancelRunRequest>(request).await,
            "ShardService/Acquire" => self.unary::<v1::AcquireRequest>(request).await,
            "ShardService/Claim" => self.unary::<v1::ClaimRequest>(request).await,
            "ShardService/Renew" => self.unary::<v1::RenewRequest>(request).await,
            "ShardService/Checkpoint" => self.unary::<v1::CheckpointRequest>(request).await,
            "ShardService/Release" => self.unary::<v1::ReleaseRequest>(request).await,
            "ShardService/Complete" => self.unary::<v1::CompleteRequest>(request).await,
            "RunService/WatchRun" => {
                let watch = service_fn(move |request: Request<_>| std::future::ready(self.watch(request.get_ref())));
                Grpc::new(ProstCodec::default()).server_streaming(watch, request).await
            }
            "PipelineService/Pipeline" => {
                let pipeline = service_fn(move |request: Request<_>| {
                    std::future::ready(Ok::<_, Status>(Response::new(self.clone().pipeline(request.into_inner()))))
                });
                Grpc::new(ProstCodec::default()).streaming(pipeline, request).await
            }
            "ClusterService/Status" => {
                let status = service_fn(|_: Request<v1::StatusRequest>| {
                    std::future::ready(Ok::<_, Status>(Response::new(v1::StatusResponse::default())))
                });
                Grpc::new(ProstCodec::default()).unary(status, request).await
            }
            // The client's health probe accepts any response.
            _ => Status::unimplemented(path).into_http(),
        })
    }

    async fn unary<M: Mutation>(self, request: hyper::Request<Incoming>) -> hyper::Response<Body> {
        let route = if request.headers().contains_key("gossip-forward") { Route::Forwarded } else { Route::Unary };
        let call = service_fn(move |request: Request<M>| {
            let adapter = self.clone();
            async move { adapter.mutate(request.into_inner(), route).await.map(Response::new) }
        });
        Grpc::new(ProstCodec::<M::Response, M>::default()).unary(call, request).await
    }

    async fn mutate<M: Mutation>(&self, request: M, route: Route) -> Result<M::Response, Status> {
        let (command, wait) = request.command().map_err(invalid)?;
        let (reply, response) = oneshot::channel();
        let _ = self.jobs.send((self.node, Job::Mutate { command, wait, route, reply }));
        // Only a request that was forwarded can outlive the node that serves it.
        let (answer, place) = response.await.map_err(|_| Status::unavailable("the leader stopped"))??;
        Ok(M::response(answer, wire::write_info(place)))
    }

    fn watch(
        &self,
        request: &v1::WatchRunRequest,
    ) -> Result<Response<UnboundedReceiverStream<Result<v1::WatchRunResponse, Status>>>, Status> {
        let (changes, stream) = mpsc::unbounded_channel();
        let _ = self.jobs.send((self.node, Job::Watch { query: wire::query(request).map_err(invalid)?, changes }));
        Ok(Response::new(UnboundedReceiverStream::new(stream)))
    }

    fn pipeline(
        self,
        calls: Streaming<v1::PipelineRequest>,
    ) -> BoxStream<'static, Result<v1::PipelineResponse, Status>> {
        let calls = calls.take_until(tokio::time::sleep(LIFETIME));
        calls.map(move |call| self.clone().pipelined(call)).buffer_unordered(usize::MAX).boxed()
    }

    async fn pipelined(self, request: Result<v1::PipelineRequest, Status>) -> Result<v1::PipelineResponse, Status> {
        use pipeline_request::Call;
        use pipeline_response::Answer;
        let v1::PipelineRequest { id, call } = request?;
        let answer = match call {
            Some(Call::Acquire(call)) => self.mutate(call, Route::Pipelined).await.map(Answer::Acquire),
            Some(Call::Claim(call)) => self.mutate(call, Route::Pipelined).await.map(Answer::Claim),
            Some(Call::Renew(call)) => self.mutate(call, Route::Pipelined).await.map(Answer::Renew),
            Some(Call::Checkpoint(call)) => self.mutate(call, Route::Pipelined).await.map(Answer::Checkpoint),
            Some(Call::Release(call)) => self.mutate(call, Route::Pipelined).await.map(Answer::Release),
            Some(Call::Complete(call)) => self.mutate(call, Route::Pipelined).await.map(Answer::Complete),
            other => panic!("no simulated worker sends {other:?}"),
        };
        Ok(v1::PipelineResponse { id, answer: Some(answer.unwrap_or_else(|status| Answer::Error(status.into()))) })
    }
}
