//! Sends a request, and retries it after transient failures.

use super::error::{ErrorResponse, unreachable};
use super::profile::{Profile, variable};
use super::sign::{encode_path, encode_query, sign};
use super::{Bucket, BucketError, Location, Response};
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use ureq::http::{self, Method};
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

pub(super) struct Request<'a> {
    pub(super) method: Method,
    /// The object's key. Empty for a request on the bucket itself.
    pub(super) key: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    pub(super) headers: &'a [(&'static str, String)],
    pub(super) body: &'a [u8],
}

impl<'a> Request<'a> {
    pub(super) fn new(method: Method, key: &'a str) -> Self {
        Self { method, key, query: &[], headers: &[], body: b"" }
    }
}

/// Timeouts, and how long to retry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub(super) connect: Duration,
    /// The timeout for the response headers.
    pub(super) response: Duration,
    /// The timeout for a whole body, which is at most one part of an object or one page of results.
    pub(super) transfer: Duration,
    /// Retry time for a store that has never responded, whose address is probably wrong.
    pub(super) unreached: Duration,
    /// Retry time for one object while the store serves others.
    pub(super) object: Duration,
    /// Retry time for a store that responded before. It may be restarting or throttling.
    pub(super) outage: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        let [connect, response, transfer, unreached, object, outage] =
            [10, 30, 180, 2, 30, 600].map(Duration::from_secs);
        Self { connect, response, transfer, unreached, object, outage }
    }
}

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// Each scanning thread needs a connection.
const CONNECTIONS: usize = 64;

pub(super) fn agent(timeouts: &Timeouts, profile: &Profile) -> Result<ureq::Agent, BucketError> {
    let roots = match variable("AWS_CA_BUNDLE").or_else(|| profile.get("ca_bundle").map(str::to_owned)) {
        None => RootCerts::PlatformVerifier,
        Some(file) => {
            let failed = |error: String| BucketError::Store(format!("AWS_CA_BUNDLE: {file}: {error}"));
            let pem = std::fs::read(&file).map_err(|error| failed(error.to_string()))?;
            let certificates = parse_pem(&pem).filter_map(|item| match item {
                Ok(PemItem::Certificate(certificate)) => Some(Ok(certificate)),
                Ok(_) => None,
                Err(error) => Some(Err(failed(error.to_string()))),
            });
            RootCerts::new_with_certs(&certificates.collect::<Result<Vec<_>, _>>()?)
        }
    };
    use_ring();
    let agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        // The signature would not be valid at the target of a redirect.
        .max_redirects(0)
        .max_redirects_will_error(false)
        .max_idle_connections(CONNECTIONS)
        .max_idle_connections_per_host(CONNECTIONS)
        .timeout_resolve(Some(timeouts.connect))
        .timeout_connect(Some(timeouts.connect))
        .timeout_recv_response(Some(timeouts.response))
        .timeout_recv_body(Some(timeouts.transfer))
        .timeout_send_body(Some(timeouts.transfer))
        .user_agent(concat!("gossip-scan/", env!("CARGO_PKG_VERSION")))
        .tls_config(TlsConfig::builder().root_certs(roots).build());
    Ok(agent.build().new_agent())
}

/// The library prefers a post-quantum provider, but that one takes minutes to build.
#[allow(deprecated)]
fn use_ring() {
    // An error means that a provider is already installed.
    _ = rustls::crypto::ring::default_provider().install_default();
}

/// Why one attempt failed.
pub(super) enum Failure {
    /// A retry may succeed.
    Transient(String),
    /// The credentials have expired.
    Expired(String),
    Permanent(BucketError),
}

impl Bucket {
    /// Retries until `read` accepts a response, the failure is permanent, or the retry time is over.
    pub(super) fn send<T>(
        &self,
        request: &Request<'_>,
        read: impl Fn(Response) -> io::Result<T>,
    ) -> Result<T, BucketError> {
        let started = Instant::now();
        let mut backoff = MIN_BACKOFF;
        let mut renewed = false;
        loop {
            if let Some(failure) = self.failure() {
                return Err(failure.clone());
            }
            let message = match self.send_once(request, &read) {
                Ok(value) => return Ok(value),
                Err(Failure::Expired(_)) if !renewed => {
                    renewed = true;
                    self.0.credentials.invalidate();
                    continue;
                }
                Err(Failure::Permanent(BucketError::Store(message)) | Failure::Expired(message)) => {
                    return Err(self.fail(&message));
                }
                Err(Failure::Permanent(error)) => return Err(error),
                Err(Failure::Transient(message)) => message,
            };
            let Timeouts { unreached, object, outage, .. } = self.0.timeouts;
            let waited = started.elapsed() + backoff;
            if waited > object && request.method == Method::GET && !request.key.is_empty() && self.is_responsive() {
                return Err(BucketError::Object(message));
            }
            if waited > if self.0.reached.load(Relaxed) { outage } else { unreached } {
                return Err(self.fail(&message));
            }
            // Jitter keeps throttled threads from retrying together.
            std::thread::sleep(backoff.mul_f64(rand::random_range(0.5..1.0)));
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Whether the store responds to a listing request.
    fn is_responsive(&self) -> bool {
        let query = [("list-type", "2"), ("max-keys", "1")];
        self.send_once(&Request { query: &query, ..Request::new(Method::GET, "") }, &|_| Ok(())).is_ok()
    }

    fn send_once<T>(&self, request: &Request<'_>, read: &dyn Fn(Response) -> io::Result<T>) -> Result<T, Failure> {
        let inner = &self.0;
        let location = self.location();
        let unreachable = |error: ureq::Error| unreachable(&error, &location.server);
        let path = format!("{}{}", location.root, encode_path(request.key));
        let query = encode_query(request.query);
        let separator = if query.is_empty() { "" } else { "?" };
        let url = format!("{}{path}{separator}{query}", location.server);
        let head = http::Request::builder().method(&request.method).uri(url).body(());
        let (mut head, ()) = head.map_err(|error| unreachable(error.into()))?.into_parts();
        let keys = inner.credentials.get(&inner.context)?;
        if let Some(keys) = &keys {
            sign(&inner.context, &mut head, request.body, keys, &location.region)?;
        }
        // These headers stay unsigned, because proxies may rewrite them.
        for (name, value) in request.headers {
            let value = value.parse().map_err(|error| unreachable(http::Error::from(error).into()))?;
            head.headers.insert(*name, value);
        }
        let response = match request.method {
            Method::PUT => inner.agent.run(http::Request::from_parts(head, request.body)),
            _ => inner.agent.run(http::Request::from_parts(head, ())),
        };
        let response = response.map_err(unreachable)?;
        inner.reached.store(true, Relaxed);
        if response.status().is_success() {
            return read(response).map_err(|error| unreachable(error.into()));
        }
        let error = ErrorResponse::read(response);
        if let Some(region) = error.other_region(&location.region)
            && std::ptr::eq(location, &inner.configured)
        {
            // A region redirect is followed at most once. It lets a source and its results be in different regions.
            let moved = Location::new(&inner.name, inner.endpoint.as_deref(), region.to_owned());
            _ = inner.redirected.set(moved.map_err(Failure::Permanent)?);
            return self.send_once(request, read);
        }
        Err(error.explain(request, &inner.configured.region, keys.as_deref()))
    }
}
