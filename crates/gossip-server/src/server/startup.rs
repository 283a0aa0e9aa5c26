//! Serves requests while the node loads its data folder, and passes them to the real services afterwards.
//!
//! A small state loads in milliseconds, so early requests just wait. If loading takes longer,
//! the node responds to status and health checks, and directs other callers to another node.

use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use gossip_common::memory::SMALL;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use tokio::sync::SetOnce;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic_prost::ProstCodec;
use tower::{Service, service_fn};

use super::AuthMiddleware;
use crate::auth::authenticate;
use crate::network::accept::ConnectionInfo;
use crate::store::Identity;

/// For this long after startup, requests wait for loading to finish.
const MAX_WAIT: Duration = Duration::from_millis(250);

/// The outermost service. Clones share their state.
#[derive(Clone, Debug)]
pub struct Startup(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    services: SetOnce<AuthMiddleware<Routes>>,
    health: Routes,
    name: String,
    /// Not set while a founder without data looks for its cluster.
    identity: OnceLock<Identity>,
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
            started: Instant::now(),
        }))
    }

    /// Adds the node's ids to its status.
    pub fn identify(&self, identity: &Identity) {
        self.0.identity.get_or_init(|| identity.clone());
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
        let message = match self.identity.get() {
            Some(_) => format!("{} is loading its data", self.name),
            None => format!("{} has no data, and is looking for its cluster at its --join addresses", self.name),
        };
        Ok(match request.uri().path() {
            path if path.starts_with("/grpc.health.v1.Health/") => return self.health.clone().call(request).await,
            "/gossip.v1.ClusterService/Status" => self.status(request).await.unwrap_or_else(Status::into_http),
            // A peer treats an error with a reason code as a rejection, and would back off for seconds.
            path if path.starts_with("/gossip.v1.PeerService/") => Status::unavailable(message).into_http(),
            _ => ErrorDetail::new("NOT_LEADER", message).into_status().into_http(),
        })
    }

    async fn status(&self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        let connection = request.extensions().get::<ConnectionInfo>().cloned();
        let connection = connection.ok_or_else(|| Status::unavailable("the request has no connection"))?;
        // The members are not known yet, so forwarded requests are not accepted.
        authenticate(&connection.caller, &mut request, &|_| false)?;
        let identity = self.identity.get();
        let status = v1::StatusResponse {
            node: self.name.clone(),
            node_id: identity.map_or(0, |identity| identity.id),
            cluster_id: identity.map(|identity| identity.cluster.clone()).unwrap_or_default(),
            build: crate::build(),
            level: identity.map_or(0, |identity| identity.level().0),
            uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            loading: true,
            ..v1::StatusResponse::default()
        };
        let respond = service_fn(|_: tonic::Request<v1::StatusRequest>| {
            std::future::ready(Ok(tonic::Response::new(status.clone())))
        });
        Ok(Grpc::new(ProstCodec::default()).max_decoding_message_size(SMALL).unary(respond, request).await)
    }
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
