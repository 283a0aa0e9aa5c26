//! A node that responds from a script and records its requests.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::cluster_service_server::{ClusterService, ClusterServiceServer};
use gossip_proto::v1::run_service_server::{RunService, RunServiceServer};
use gossip_proto::v1::shard_service_server::{ShardService, ShardServiceServer};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

/// A scripted response.
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    /// The call's normal response.
    Good,
    /// An error with the service's details.
    Refuse(ErrorDetail),
    /// An error as if the connection broke after the request was sent.
    Lose,
    /// No response.
    Never,
    /// The normal response, after this delay.
    Slow(Duration),
}

pub(crate) fn refuse(reason: &str) -> Reply {
    Reply::Refuse(ErrorDetail::new(reason, "test"))
}

pub(crate) fn hint(address: &str) -> Reply {
    Reply::Refuse(ErrorDetail::new("NOT_LEADER", "test").with("leader-address", address))
}

/// A request that a node received.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) method: &'static str,
    pub(crate) op_id: String,
    /// The timeout from the request's header.
    pub(crate) timeout: Option<String>,
    /// Whether the client asked the node to forward the call.
    pub(crate) forward: bool,
}

/// A scripted node. After the script ends, every call gets the default response, `then`.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) address: String,
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    script: Mutex<VecDeque<Reply>>,
    then: Mutex<Reply>,
    seen: Mutex<Vec<Seen>>,
    asked: Notify,
    hangs: AtomicBool,
}

/// Nodes have their own runtime, because a client's runtime may shut down first.
static SERVING: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

impl Node {
    pub(crate) async fn start(script: Vec<Reply>) -> Node {
        SERVING.spawn(Node::serve(script)).await.unwrap()
    }

    async fn serve(script: Vec<Reply>) -> Node {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let inner = Inner {
            script: Mutex::new(script.into()),
            then: Mutex::new(Reply::Good),
            seen: Mutex::default(),
            asked: Notify::new(),
            hangs: AtomicBool::new(false),
        };
        let node = Node { address, inner: Arc::new(inner) };
        let serving = Server::builder()
            .add_service(ShardServiceServer::new(node.clone()))
            .add_service(RunServiceServer::new(node.clone()))
            .add_service(ClusterServiceServer::new(node.clone()))
            .add_service(HealthCheck(node.clone()))
            .serve_with_incoming(TcpListenerStream::new(listener));
        tokio::spawn(serving);
        node
    }

    /// An address without a listener.
    pub(crate) async fn nobody() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        listener.local_addr().unwrap().to_string()
    }

    pub(crate) fn then(&self, reply: Reply) {
        *self.inner.then.lock().unwrap() = reply;
    }

    /// Stops answering health checks, and stalls watches before their last change. The connections stay open.
    pub(crate) fn hang(&self) {
        self.inner.hangs.store(true, Ordering::Relaxed);
    }

    fn hangs(&self) -> bool {
        self.inner.hangs.load(Ordering::Relaxed)
    }

    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.inner.seen.lock().unwrap().clone()
    }

    pub(crate) fn methods(&self) -> Vec<&'static str> {
        self.seen().iter().map(|seen| seen.method).collect()
    }

    /// Waits until the node has received this request.
    pub(crate) async fn asked(&self, method: &str) {
        loop {
            let notified = self.inner.asked.notified();
            if self.methods().contains(&method) {
                return;
            }
            notified.await;
        }
    }

    async fn answer<Q, R>(
        &self,
        method: &'static str,
        op_id: impl Fn(&Q) -> String + Send,
        request: Request<Q>,
        good: impl FnOnce(Q) -> R + Send,
    ) -> Result<Response<R>, Status> {
        let timeout = request.metadata().get("grpc-timeout").map(|text| text.to_str().unwrap().to_string());
        let forward = request.metadata().get("gossip-forward").is_some_and(|value| value == "1");
        let request = request.into_inner();

        // The script is for calls, which have a timeout. A client also asks for the status in the background.
        if method == "status" && timeout.is_none() {
            return Ok(Response::new(good(request)));
        }

        self.inner.seen.lock().unwrap().push(Seen { method, op_id: op_id(&request), timeout, forward });
        self.inner.asked.notify_waiters();
        let reply = self.inner.script.lock().unwrap().pop_front();
        match reply.unwrap_or_else(|| self.inner.then.lock().unwrap().clone()) {
            Reply::Good => Ok(Response::new(good(request))),
            Reply::Refuse(detail) => Err(detail.into_status()),
            Reply::Lose => Err(Status::unavailable("connection reset")),
            Reply::Never => std::future::pending().await,
            Reply::Slow(time) => {
                tokio::time::sleep(time).await;
                Ok(Response::new(good(request)))
            }
        }
    }
}

/// Responds to any health check, unless the node hangs.
#[derive(Clone)]
struct HealthCheck(Node);

impl NamedService for HealthCheck {
    const NAME: &str = "grpc.health.v1.Health";
}

impl Service<http::Request<Body>> for HealthCheck {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<Self::Response, !>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Request<Body>) -> Self::Future {
        if self.0.hangs() {
            return Box::pin(std::future::pending());
        }
        Box::pin(std::future::ready(Ok(Status::unimplemented("health").into_http())))
    }
}

type Answer<'f, R> = Pin<Box<dyn Future<Output = Result<Response<R>, Status>> + Send + 'f>>;

/// Generates a service's methods as `async_trait` would. Methods listed with `=>` get a handler, and the others are
/// unimplemented.
macro_rules! methods {
    ($($name:ident($request:ident) -> $response:ident $(=> $op:expr, $good:expr)?;)*) => {
        $(methods!(@one $name $request $response $($op, $good)?);)*
    };
    (@one $name:ident $request:ident $response:ident) => {
        fn $name<'s, 'f>(&'s self, _: Request<v1::$request>) -> Answer<'f, v1::$response>
        where
            's: 'f,
            Self: 'f,
        {
            Box::pin(std::future::ready(Err(Status::unimplemented(stringify!($name)))))
        }
    };
    (@one $name:ident $request:ident $response:ident $op:expr, $good:expr) => {
        fn $name<'s, 'f>(&'s self, request: Request<v1::$request>) -> Answer<'f, v1::$response>
        where
            's: 'f,
            Self: 'f,
        {
            Box::pin(self.answer(stringify!($name), $op, request, $good))
        }
    };
}

/// The log position in the responses that report one.
fn place() -> Option<v1::WriteInfo> {
    Some(v1::WriteInfo { index: 12, effect_index: 9, lease_clock_ms: 700 })
}

/// The metadata reports the wait that the request asked for.
fn grant(shard: String, worker: String, lease_ms: u64, wait_ms: u64) -> v1::GrantResponse {
    v1::GrantResponse {
        metadata: wait_ms.to_string().into_bytes(),
        lease: Some(v1::Lease { shard, worker, fence: 1 }),
        granted_ms: 0,
        deadline_ms: lease_ms,
        range: Some(v1::Range::default()),
        ..v1::GrantResponse::default()
    }
}

fn run(name: String, changed_at: u64, status: v1::RunStatus) -> v1::Run {
    v1::Run { run: name, changed_at, status: status.into(), ..v1::Run::default() }
}

#[tonic::async_trait]
impl ShardService for Node {
    methods! {
        acquire(AcquireRequest) -> GrantResponse => |q| q.op_id.clone(), |q| grant(q.shard, q.worker, q.lease_ms, q.wait_ms);
        claim(ClaimRequest) -> GrantResponse => |q| q.op_id.clone(), |q| grant("first".into(), q.worker, q.lease_ms, q.wait_ms);
        renew(RenewRequest) -> RenewResponse => |q| q.op_id.clone(), |_| v1::RenewResponse::default();
        checkpoint(CheckpointRequest) -> CheckpointResponse
            => |q| q.op_id.clone(), |q| v1::CheckpointResponse { cursor: q.cursor, write: None };
        release(ReleaseRequest) -> ReleaseResponse => |q| q.op_id.clone(), |_| v1::ReleaseResponse::default();
        complete(CompleteRequest) -> CompleteResponse => |q| q.op_id.clone(), |_| v1::CompleteResponse { write: place() };
        park(ParkRequest) -> ParkResponse => |q| q.op_id.clone(), |_| v1::ParkResponse::default();
        unpark(UnparkRequest) -> UnparkResponse;
        skip_shard(SkipShardRequest) -> SkipShardResponse;
        split_replace(SplitReplaceRequest) -> SplitReplaceResponse;
        split_residual(SplitResidualRequest) -> SplitResidualResponse;
        get_shard(GetShardRequest) -> GetShardResponse;
        list_shards(ListShardsRequest) -> ListShardsResponse;
    }
}

type Watch = Pin<Box<dyn tokio_stream::Stream<Item = Result<v1::WatchRunResponse, Status>> + Send>>;

#[tonic::async_trait]
impl RunService for Node {
    methods! {
        create_run(CreateRunRequest) -> RunResponse;
        register_shards(RegisterShardsRequest) -> RunResponse;
        start_run(StartRunRequest) -> RunResponse;
        complete_run(CompleteRunRequest) -> RunResponse;
        fail_run(FailRunRequest) -> RunResponse;
        cancel_run(CancelRunRequest) -> RunResponse;
        set_run_limit(SetRunLimitRequest) -> RunResponse;
        set_run_retention(SetRunRetentionRequest) -> RunResponse;
        delete_run(DeleteRunRequest) -> DeleteRunResponse => |q| q.op_id.clone(), |_| v1::DeleteRunResponse::default();
        get_run(GetRunRequest) -> GetRunResponse => |_| String::new(), |q| v1::GetRunResponse {
            run: Some(run(q.run, 7, v1::RunStatus::Active)),
            read: Some(v1::ReadInfo::default()),
        };
        list_runs(ListRunsRequest) -> ListRunsResponse;
    }

    type WatchRunStream = Watch;

    /// Sends changes 1, 2 and 3. The third ends the run. If scripted to fail, the stream breaks after the second.
    async fn watch_run(&self, request: Request<v1::WatchRunRequest>) -> Result<Response<Watch>, Status> {
        let scripted = self.answer("watch_run", |_| String::new(), request, |_| ()).await;
        let change = |changed_at, status| {
            let run = run("r".into(), changed_at, status);
            Ok(v1::WatchRunResponse { run: Some(run), read: Some(v1::ReadInfo::default()) })
        };
        let first = tokio_stream::iter([change(1, v1::RunStatus::Active), change(2, v1::RunStatus::Active)]);
        if self.hangs() {
            return Ok(Response::new(Box::pin(first.chain(tokio_stream::pending()))));
        }
        let last = scripted.and_then(|_| change(3, v1::RunStatus::Done));
        Ok(Response::new(Box::pin(first.chain(tokio_stream::once(last)))))
    }
}

#[tonic::async_trait]
impl ClusterService for Node {
    methods! {
        status(StatusRequest) -> StatusResponse
            => |_| String::new(), |_| v1::StatusResponse { node: "fake".into(), ..v1::StatusResponse::default() };
        init(InitRequest) -> InitResponse;
        members(MembersRequest) -> MembersResponse;
        transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse
            => |_| String::new(), |q| v1::TransferLeaderResponse { leader: q.to };
        add_node(AddNodeRequest) -> AddNodeResponse => |q| q.op_id.clone(), |_| v1::AddNodeResponse { node_id: 4 };
        remove_node(RemoveNodeRequest) -> RemoveNodeResponse;
        list_tenants(ListTenantsRequest) -> ListTenantsResponse;
        join(JoinRequest) -> JoinResponse;
        digest(DigestRequest) -> DigestResponse;
    }

    type BackupStream = Pin<Box<dyn tokio_stream::Stream<Item = Result<v1::BackupResponse, Status>> + Send>>;

    async fn backup(&self, _: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        Err(Status::unimplemented("backup"))
    }
}
