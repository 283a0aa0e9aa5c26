//! Sends a request, and retries it after transient failures.

use super::access::{self, Profile, variable};
use super::error::{ErrorResponse, unreachable};
use super::sign::{Unsigned, encode_path, encode_query};
use super::{Bucket, BucketError, Location, Response};
use std::io;
use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime};
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    Put,
    Delete,
}

pub(super) struct Request<'a> {
    pub(super) method: Method,
    /// Empty: the bucket itself.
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
    /// For the response headers.
    pub(super) response: Duration,
    /// For a whole body, which is at most one part of an object or one page of results.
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

const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Threads that scan a bucket have a connection each.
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
        // A redirect means that the bucket is elsewhere, where this signature does not hold.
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
    // An error says that there is one already.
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
    /// Retries until `take` accepts a response, the failure is permanent, or the retry time is over.
    pub(super) fn send<T>(
        &self,
        request: &Request<'_>,
        take: impl Fn(Response) -> io::Result<T>,
    ) -> Result<T, BucketError> {
        let started = Instant::now();
        let mut pause = SHORTEST_PAUSE;
        let mut renewed = false;
        loop {
            if let Some(failure) = self.failure() {
                return Err(failure.clone());
            }
            let message = match self.send_once(request, &take) {
                Ok(taken) => return Ok(taken),
                Err(Failure::Expired(_)) if !renewed => {
                    renewed = true;
                    *self.0.keys.lock().unwrap_or_else(PoisonError::into_inner) = None;
                    continue;
                }
                Err(Failure::Permanent(BucketError::Store(message)) | Failure::Expired(message)) => {
                    return Err(self.fail(&message));
                }
                Err(Failure::Permanent(error)) => return Err(error),
                Err(Failure::Transient(message)) => message,
            };
            let Timeouts { unreached, object, outage, .. } = self.0.timeouts;
            let waited = started.elapsed() + pause;
            if waited > object && request.method == Method::Get && !request.key.is_empty() && self.is_responsive() {
                return Err(BucketError::Object(message));
            }
            if waited > if self.0.reached.load(Relaxed) { outage } else { unreached } {
                return Err(self.fail(&message));
            }
            // Jitter keeps throttled threads from retrying together.
            std::thread::sleep(pause.mul_f64(rand::random_range(0.5..1.0)));
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// Whether the store answers at all.
    fn is_responsive(&self) -> bool {
        let query = [("list-type", "2"), ("max-keys", "1")];
        self.send_once(&Request { query: &query, ..Request::new(Method::Get, "") }, &|_| Ok(())).is_ok()
    }

    fn send_once<T>(&self, request: &Request<'_>, take: &dyn Fn(Response) -> io::Result<T>) -> Result<T, Failure> {
        let inner = &self.0;
        let location = self.location();
        let unreachable = |error: ureq::Error| unreachable(&error, &location.server);
        let path = format!("{}{}", location.root, encode_path(request.key));
        let query = encode_query(request.query);
        let method = match request.method {
            Method::Get => "GET",
            Method::Put => "PUT",
            Method::Delete => "DELETE",
        };
        let keys = {
            let mut keys = inner.keys.lock().unwrap_or_else(PoisonError::into_inner);
            match &*keys {
                Some(keys) => keys.clone(),
                None => keys.insert(access::keys().map_err(Failure::Permanent)?).clone(),
            }
        };
        let unsigned = Unsigned { method, host: &location.host, path: &path, query: &query, body: request.body };
        let signed = keys.as_ref().map(|keys| unsigned.sign(keys, &location.region, SystemTime::now()));
        let mark = if query.is_empty() { "" } else { "?" };
        let mut builder =
            ureq::http::Request::builder().method(method).uri(format!("{}{path}{mark}{query}", location.server));
        for (name, value) in request.headers.iter().chain(signed.iter().flatten()) {
            builder = builder.header(*name, value);
        }
        let response = match request.method {
            Method::Put => builder.body(request.body).map_err(Into::into).and_then(|builder| inner.agent.run(builder)),
            _ => builder.body(()).map_err(Into::into).and_then(|builder| inner.agent.run(builder)),
        };
        let response = response.map_err(unreachable)?;
        inner.reached.store(true, Relaxed);
        if response.status().is_success() {
            return take(response).map_err(|error| unreachable(error.into()));
        }
        let error = ErrorResponse::read(response);
        if let Some(region) = error.other_region(&location.region)
            && std::ptr::eq(location, &inner.configured)
        {
            // Followed at most once, so that a source and its results can be in different regions.
            let moved = Location::new(&inner.name, inner.endpoint.as_deref(), region.to_owned());
            _ = inner.redirected.set(moved.map_err(Failure::Permanent)?);
            return self.send_once(request, take);
        }
        Err(error.explain(request, &inner.configured.region, keys.as_ref()))
    }
}
