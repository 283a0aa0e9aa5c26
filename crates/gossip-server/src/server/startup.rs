//! Serves requests while the node waits for a witness or loads its data folder, and passes them to the real services
//! afterwards.
//!
//! A small state loads in milliseconds, so early requests just wait. If the start takes longer, the node responds to
//! status and health checks and to `Init`, and directs other callers to another node.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use gossip_common::condition::NEEDS_INIT;
use gossip_common::memory::SMALL;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::identity::AWAITS_INIT;
use gossip_proto::v1;
use tokio::sync::{SetOnce, mpsc, oneshot};
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic_prost::ProstCodec;
use tower::{Service, service_fn};

use super::AuthMiddleware;
use crate::auth::{AuthContext, audit, authenticate};
use crate::cluster::identity::{OwnIdentity, recorded};
use crate::network::accept::ConnectionInfo;
use crate::store::Identity;

/// For this long after startup, requests wait for loading to finish.
const MAX_WAIT: Duration = Duration::from_millis(250);

/// Error metadata: the node is a founder without data, and so belongs to no cluster yet.
pub(crate) const NO_DATA: &str = "no-data";

/// A call of `Init`. It gets the reason for a refusal.
#[derive(Debug)]
pub(crate) struct InitRequest {
    pub(crate) verdict: oneshot::Sender<Result<(), String>>,
}

/// The outermost service. Clones share their state.
#[derive(Clone, Debug)]
pub struct Startup(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    services: SetOnce<AuthMiddleware<Routes>>,
    health: Routes,
    name: String,
    /// Not set while a founder without data waits for its witness.
    identity: OnceLock<(Identity, OwnIdentity)>,
    /// Set on a lone founder without data. The queue closes when it stops waiting.
    init: OnceLock<mpsc::Sender<InitRequest>>,
    /// The last node that has greeted this one as a member, and when.
    greeting: Mutex<Option<(String, Instant)>>,
    started: Instant,
}

impl Startup {
    /// `health` serves health checks while the node loads.
    pub fn new(name: &str, health: Routes) -> Self {
        let name = name.to_owned();
        Startup(Arc::new(Inner {
            services: SetOnce::new(),
            health,
            name,
            identity: OnceLock::new(),
            init: OnceLock::new(),
            greeting: Mutex::default(),
            started: Instant::now(),
        }))
    }

    /// Adds the node's ids to its status.
    pub fn identify(&self, identity: &Identity) {
        self.0.identity.get_or_init(|| (identity.clone(), OwnIdentity::new(recorded(identity))));
    }

    /// Reports that the node needs `gossipctl init`, until the returned queue of those calls is dropped.
    pub(crate) fn await_init(&self) -> mpsc::Receiver<InitRequest> {
        let (sender, requests) = mpsc::channel(1);
        assert!(self.0.init.set(sender).is_ok(), "a node waits only once");
        requests
    }

    /// The last node that has greeted this one while it waited for `Init`, and when.
    pub(crate) fn last_greeting(&self) -> Option<(String, Instant)> {
        self.0.greeting.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Passes all further requests to `services`, also on connections that are already open.
    pub fn finish(&self, services: AuthMiddleware<Routes>) {
        assert!(self.0.services.set(services).is_ok(), "a node loads only once");
    }
}

impl Inner {
    async fn while_loading(&self, request: Request<Body>) -> Result<Response<Body>, !> {
        if let Ok(services) = timeout_at(self.started + MAX_WAIT, self.services.wait()).await {
            return services.clone().call(request).await;
        }
        if request.uri().path().starts_with("/grpc.health.v1.Health/") {
            return self.health.clone().call(request).await;
        }
        Ok(self.respond(request).await.unwrap_or_else(Status::into_http))
    }

    async fn respond(&self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        let init = self.init.get().filter(|init| !init.is_closed());
        match (request.uri().path(), init) {
            ("/gossip.v1.ClusterService/Status", _) => {
                self.admit(&mut request)?;
                let mut response = unary(request, |v1::StatusRequest {}| Ok(self.status())).await;
                if let Some((_, cluster)) = self.identity.get() {
                    cluster.add_to(response.headers_mut());
                }
                if init.is_some() {
                    response.headers_mut().insert(AWAITS_INIT, HeaderValue::from_static("true"));
                }
                Ok(response)
            }
            ("/gossip.v1.ClusterService/Init", Some(init)) => {
                let auth = self.admit(&mut request)?;
                let outcome = self.init(init).await;
                audit::completed(&auth, "init", audit::Resource::default(), outcome.as_ref().err());
                let response = outcome?;
                Ok(unary(request, |v1::InitRequest {}| Ok(response)).await)
            }
            ("/gossip.v1.PeerService/Greet", Some(_)) => {
                self.admit(&mut request)?;
                Ok(unary(request, |greeting| self.note_greeting(greeting)).await)
            }
            // A peer treats an error with a reason code as a rejection, and would back off for seconds.
            (path, _) if path.starts_with("/gossip.v1.PeerService/") => {
                Err(Status::unavailable(self.not_serving().message))
            }
            _ => Err(self.not_serving().into_status()),
        }
    }

    fn admit(&self, request: &mut Request<Body>) -> Result<AuthContext, Status> {
        let connection = request.extensions().get::<ConnectionInfo>().cloned();
        let connection = connection.ok_or_else(|| Status::unavailable("the request has no connection"))?;
        // The members are not known yet, so forwarded requests are not accepted.
        authenticate(&connection.caller, request, &|_| false)?;
        if let Some((_, cluster)) = self.identity.get() {
            cluster.check(request.headers_mut())?;
        }
        Ok(AuthContext::of(request.extensions()))
    }

    fn not_serving(&self) -> ErrorDetail {
        let name = &self.name;
        let problem = match (self.identity.get(), self.init.get()) {
            (Some(_), _) => return ErrorDetail::new("NOT_LEADER", format!("{name} is loading its data")),
            (None, Some(_)) => format!("{name} {NEEDS_INIT}"),
            (None, None) => format!("{name} has no data, and waits for the other founders, or until it is replaced"),
        };
        ErrorDetail::new("NOT_LEADER", problem).with(NO_DATA, true)
    }

    fn status(&self) -> v1::StatusResponse {
        let status = v1::StatusResponse {
            node: self.name.clone(),
            build: crate::build(),
            uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            loading: true,
            ..v1::StatusResponse::default()
        };
        let Some((folder, _)) = self.identity.get() else { return status };
        v1::StatusResponse { node_id: folder.id, level: folder.level().0, cluster_id: folder.cluster.clone(), ..status }
    }

    /// Succeeds once the new cluster's first state is durable.
    async fn init(&self, init: &mpsc::Sender<InitRequest>) -> Result<v1::InitResponse, Status> {
        let (verdict, decided) = oneshot::channel();
        // If the node stops waiting first, this drops `verdict`. A retry then finds that the node has data.
        let _ = init.send(InitRequest { verdict }).await;
        let verdict = decided.await.map_err(|_| self.not_serving().into_status())?;
        verdict.map_err(|problem| ErrorDetail::new("NODE_REPLACED", problem).into_status())?;

        self.services.wait().await;
        Ok(v1::InitResponse { changed: true })
    }

    fn note_greeting(&self, greeting: v1::GreetRequest) -> Result<v1::GreetResponse, Status> {
        // A founder that only looks for its fellow founders has no cluster yet.
        if let Some(hello) = greeting.hello.filter(|_| !greeting.look) {
            let mut last = self.greeting.lock().unwrap_or_else(PoisonError::into_inner);
            if last.is_none() {
                tracing::warn!(
                    "{} expects a member of its cluster here: this node has probably lost its disk",
                    hello.from_name.escape_debug()
                );
            }
            *last = Some((hello.from_name, Instant::now()));
        }
        Err(Status::unavailable(self.not_serving().message))
    }
}

/// Decodes a small unary request, and encodes the response of `handle`.
async fn unary<Q, R>(request: Request<Body>, handle: impl Fn(Q) -> Result<R, Status> + Send + Sync) -> Response<Body>
where
    Q: prost::Message + Default + 'static,
    R: prost::Message + 'static,
{
    let respond = service_fn(|request: tonic::Request<Q>| {
        std::future::ready(handle(request.into_inner()).map(tonic::Response::new))
    });
    Grpc::new(ProstCodec::default()).max_decoding_message_size(SMALL).unary(respond, request).await
}

impl Service<Request<Body>> for Startup {
    type Response = Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Response<Body>, !>>;

    /// [`Routes`] is always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if let Some(services) = self.0.services.get() {
            return services.clone().call(request);
        }
        let inner = Arc::clone(&self.0);
        Box::pin(async move { inner.while_loading(request).await })
    }
}
