//! Maps requests to responses: the Host check, authorization, routing and the security headers.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use gossip_core::coordination::{Invalid, RunId, TenantId};
use gossip_tls::host;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::time::timeout;

use super::cluster::{ClusterView, Node};
use super::collector::Reports;
use super::html::{self, Layout, RunFilter};
use crate::auth::audit::Resource;
use crate::auth::{Auth, Caller, HttpTarget};

/// How long `/ready` waits for consensus to respond.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a page waits for its data.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

const STARTING: &str = "the node is starting";
const STOPPING: &str = "the node is stopping";
const BUSY: &str = "the node is too busy to respond";
const FOREIGN_HOST: &str = "this host name is not the node's: use localhost or an IP address";

/// The state that the request handlers share.
#[derive(Debug)]
pub(super) struct Site {
    /// This node's name.
    pub(super) name: String,
    pub(super) auth: Auth,
    /// The running node. Empty while it starts.
    pub(super) node: Arc<OnceLock<Node>>,
    pub(super) reports: Reports,
    pub(super) metrics: PrometheusHandle,
    /// The names by which a request without TLS may address this node.
    pub(super) host_names: Vec<String>,
    /// Whether this is `gossip-worker dev`, which has no flag for further names.
    pub(super) is_dev: bool,
}

/// The flag whose address a listener has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listener {
    Http,
    Metrics,
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) listener: Listener,
    pub(super) caller: Caller,
    pub(super) is_plaintext: bool,
}

/// A failed request, with a message for the caller.
#[derive(Debug)]
struct HttpError(StatusCode, String);

impl HttpError {
    fn unavailable(message: &str) -> Self {
        HttpError(StatusCode::SERVICE_UNAVAILABLE, message.into())
    }
}

impl From<tonic::Status> for HttpError {
    fn from(denial: tonic::Status) -> Self {
        let is_unauthenticated = denial.code() == tonic::Code::Unauthenticated;
        let code = if is_unauthenticated { StatusCode::UNAUTHORIZED } else { StatusCode::FORBIDDEN };
        HttpError(code, denial.message().into())
    }
}

impl From<Invalid> for HttpError {
    fn from(invalid: Invalid) -> Self {
        HttpError(StatusCode::BAD_REQUEST, invalid.to_string())
    }
}

impl Site {
    pub(super) async fn respond(&self, client: &Client, request: &Parts) -> Response<String> {
        let mut response = self.route(client, request).await;
        // hyper omits the body by itself only in HTTP/1.1.
        if request.method == Method::HEAD {
            let length = std::mem::take(response.body_mut()).len();
            response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        }
        response
    }

    async fn route(&self, client: &Client, request: &Parts) -> Response<String> {
        if !matches!(request.method, Method::GET | Method::HEAD) {
            return text(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are supported");
        }

        let path = request.uri.path();
        match path {
            "/live" => return text(StatusCode::OK, "live"),
            "/ready" => {
                return match self.check_ready().await {
                    Ok(()) => text(StatusCode::OK, "ready"),
                    Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, &format!("not ready: {reason}")),
                };
            }
            _ => {}
        }

        if client.is_plaintext && host::is_foreign(&request.uri, &request.headers, &self.host_names) {
            let other_remedy = if self.is_dev { "" } else { ", or add the name to --http-hosts" };
            return text(StatusCode::FORBIDDEN, &format!("{FOREIGN_HOST}{other_remedy}"));
        }

        // The metrics port needs no credentials, so it serves nothing else.
        if client.listener == Listener::Metrics {
            return self.render_metrics();
        }
        if path == "/metrics" {
            return match client.caller.authorize_http(&request.headers, HttpTarget::Metrics) {
                Ok(_) => self.render_metrics(),
                Err(denial) => {
                    let HttpError(code, message) = denial.into();
                    text(code, &message)
                }
            };
        }

        let layout = Layout::new(&request.uri);
        let page = timeout(PAGE_TIMEOUT, self.page(client, request, &layout)).await;
        let (code, body) = match page.unwrap_or_else(|_| Err(HttpError::unavailable(BUSY))) {
            Ok(body) => (StatusCode::OK, body),
            Err(HttpError(code, message)) => (code, html::error(&layout, code, &message)),
        };
        response(code, "text/html; charset=utf-8", body)
    }

    fn render_metrics(&self) -> Response<String> {
        response(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", self.metrics.render())
    }

    async fn check_ready(&self) -> Result<(), String> {
        let node = self.node.get().ok_or(STARTING)?;
        node.readiness.check()?;
        // Consensus cannot report that it is not ready while it is blocked.
        Ok(timeout(READY_TIMEOUT, node.core.inspect(|_| ())).await.map_err(|_| BUSY)?.ok_or(STOPPING)?)
    }

    async fn page(&self, client: &Client, request: &Parts, layout: &Layout<'_>) -> Result<String, HttpError> {
        let segments: Vec<&str> = request.uri.path().split('/').skip(1).collect();
        let (tenant, run) = match segments[..] {
            [""] => return self.overview(client, request, layout).await,
            ["run", tenant, run] | ["run", tenant, run, ""] => (tenant, run),
            // Browsers remove the path segments `.` and `..`, which are valid names.
            ["run"] => (layout.parameter("tenant").unwrap_or_default(), layout.parameter("run").unwrap_or_default()),
            _ => return Err(HttpError(StatusCode::NOT_FOUND, "there is no page at this address".into())),
        };
        client.caller.authorize_http(&request.headers, HttpTarget::Tenant(Resource { tenant, run, op_id: "" }))?;
        let key = (TenantId::parse("tenant", tenant)?, RunId::parse("run", run)?);
        let cluster = self.cluster().await?;
        match self.reports.run(key).await.ok_or_else(|| HttpError::unavailable(STOPPING))? {
            Some(detail) => Ok(html::run(layout, &cluster, &detail)),
            None => Err(HttpError(StatusCode::NOT_FOUND, format!("this node has no run {run} in tenant {tenant}"))),
        }
    }

    async fn overview(&self, client: &Client, request: &Parts, layout: &Layout<'_>) -> Result<String, HttpError> {
        let tenant = layout.parameter("tenant");
        let target = tenant.map_or(HttpTarget::Overview, |tenant| HttpTarget::Tenant(Resource::tenant(tenant)));
        let context = client.caller.authorize_http(&request.headers, target)?;
        let tenant = tenant.map(|tenant| TenantId::parse("tenant", tenant)).transpose()?;
        let page = layout.parameter("page").map_or(Ok(1), str::parse).ok().filter(|page| *page > 0);
        let page = page.ok_or_else(|| Invalid::new("page", "must be a positive number"))?;
        let cluster = self.cluster().await?;
        let all = self.reports.all().await.ok_or_else(|| HttpError::unavailable(STOPPING))?;
        let is_visible = |of: &TenantId| tenant.as_ref().is_none_or(|only| only == of) && context.can_read(of.as_str());
        let runs: Vec<_> = all.iter().map(Arc::as_ref).filter(|run| is_visible(&run.tenant)).collect();
        Ok(html::overview(layout, &cluster, &runs, &RunFilter { tenant: tenant.as_ref(), page }))
    }

    async fn cluster(&self) -> Result<ClusterView, HttpError> {
        let node = self.node.get().ok_or_else(|| HttpError::unavailable(STARTING))?;
        ClusterView::read(node, &self.name, &self.auth).await.ok_or_else(|| HttpError::unavailable(STOPPING))
    }
}

fn text(code: StatusCode, line: &str) -> Response<String> {
    response(code, "text/plain; charset=utf-8", format!("{line}\n"))
}

fn response(code: StatusCode, content_type: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = code;
    let for_code = match code {
        StatusCode::UNAUTHORIZED => Some((header::WWW_AUTHENTICATE, "Bearer")),
        StatusCode::METHOD_NOT_ALLOWED => Some((header::ALLOW, "GET, HEAD")),
        _ => None,
    };
    let always = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, html::content_security_policy()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    let headers = always.into_iter().chain(for_code).map(|(name, value)| (name, HeaderValue::from_static(value)));
    response.headers_mut().extend(headers);
    response
}
