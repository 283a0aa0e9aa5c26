//! One question to a store, asked again while that can help.

use super::access::{self, Profile, variable};
use super::error::{Refusal, unreachable};
use super::sign::{Question, encode_path, encode_query};
use super::{Answer, Bucket, BucketError};
use std::io;
use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime};
use ureq::http::Request;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    Put,
    Delete,
}

pub(super) struct Ask<'a> {
    pub(super) method: Method,
    /// Empty: the bucket itself.
    pub(super) key: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    pub(super) headers: &'a [(&'static str, String)],
    pub(super) body: &'a [u8],
}

impl<'a> Ask<'a> {
    pub(super) fn new(method: Method, key: &'a str) -> Self {
        Self { method, key, query: &[], headers: &[], body: b"" }
    }
}

/// How long to wait for what.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    pub(super) connect: Duration,
    /// For the first word of an answer.
    pub(super) answer: Duration,
    /// For all of an answer, which is never longer than a part of an object or a page of results.
    pub(super) transfer: Duration,
    /// For a store that has never answered: most likely its address is wrong.
    pub(super) strange: Duration,
    /// For an object, while the store gives others.
    pub(super) object: Duration,
    /// For a store that did answer before: it may start again, or ask for fewer questions.
    pub(super) known: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        let [connect, answer, transfer, strange, object, known] = [10, 30, 180, 2, 30, 600].map(Duration::from_secs);
        Self { connect, answer, transfer, strange, object, known }
    }
}

const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Threads that scan a bucket have a connection each.
const CONNECTIONS: usize = 64;

pub(super) fn agent(patience: &Patience, profile: &Profile) -> Result<ureq::Agent, BucketError> {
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
        .timeout_resolve(Some(patience.connect))
        .timeout_connect(Some(patience.connect))
        .timeout_recv_response(Some(patience.answer))
        .timeout_recv_body(Some(patience.transfer))
        .timeout_send_body(Some(patience.transfer))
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

/// What came of one try.
pub(super) enum Trouble {
    /// It may go well the next time.
    Passing(String),
    /// The keys are too old.
    Expired(String),
    Lasting(BucketError),
}

impl Bucket {
    /// Asks until there is an answer and `take` has taken it, or until it is clear that none will come.
    pub(super) fn ask<T>(&self, ask: &Ask<'_>, take: impl Fn(Answer) -> io::Result<T>) -> Result<T, BucketError> {
        let started = Instant::now();
        let mut pause = SHORTEST_PAUSE;
        let mut renewed = false;
        loop {
            if let Some(failure) = self.failure() {
                return Err(failure.clone());
            }
            let words = match self.ask_once(ask, &take) {
                Ok(taken) => return Ok(taken),
                Err(Trouble::Expired(_)) if !renewed => {
                    renewed = true;
                    *self.0.keys.lock().unwrap_or_else(PoisonError::into_inner) = None;
                    continue;
                }
                Err(Trouble::Lasting(BucketError::Store(words)) | Trouble::Expired(words)) => {
                    return Err(self.fail(&words));
                }
                Err(Trouble::Lasting(error)) => return Err(error),
                Err(Trouble::Passing(words)) => words,
            };
            let Patience { strange, object, known, .. } = self.0.patience;
            let waited = started.elapsed() + pause;
            if waited > object && ask.method == Method::Get && !ask.key.is_empty() && self.is_well() {
                return Err(BucketError::Object(words));
            }
            if waited > if self.0.reached.load(Relaxed) { known } else { strange } {
                return Err(self.fail(&words));
            }
            // Threads that were refused together must not come back together.
            std::thread::sleep(pause.mul_f64(rand::random_range(0.5..1.0)));
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// Whether the store answers at all.
    fn is_well(&self) -> bool {
        let query = [("list-type", "2"), ("max-keys", "1")];
        self.ask_once(&Ask { query: &query, ..Ask::new(Method::Get, "") }, |_| Ok(())).is_ok()
    }

    fn ask_once<T>(&self, ask: &Ask<'_>, take: impl Fn(Answer) -> io::Result<T>) -> Result<T, Trouble> {
        let inner = &self.0;
        let unreachable = |error: ureq::Error| unreachable(&error, &inner.server);
        let path = format!("{}{}", inner.root, encode_path(ask.key));
        let query = encode_query(ask.query);
        let method = match ask.method {
            Method::Get => "GET",
            Method::Put => "PUT",
            Method::Delete => "DELETE",
        };
        let keys = {
            let mut keys = inner.keys.lock().unwrap_or_else(PoisonError::into_inner);
            match &*keys {
                Some(keys) => keys.clone(),
                None => keys.insert(access::keys().map_err(Trouble::Lasting)?).clone(),
            }
        };
        let question = Question { method, host: &inner.host, path: &path, query: &query, body: ask.body };
        let signed = keys.as_ref().map(|keys| question.sign(keys, &inner.region, SystemTime::now()));
        let mark = if query.is_empty() { "" } else { "?" };
        let mut request = Request::builder().method(method).uri(format!("{}{path}{mark}{query}", inner.server));
        for (name, value) in ask.headers.iter().chain(signed.iter().flatten()) {
            request = request.header(*name, value);
        }
        let answer = match ask.method {
            Method::Put => request.body(ask.body).map_err(Into::into).and_then(|request| inner.agent.run(request)),
            _ => request.body(()).map_err(Into::into).and_then(|request| inner.agent.run(request)),
        };
        let answer = answer.map_err(unreachable)?;
        inner.reached.store(true, Relaxed);
        if answer.status().is_success() {
            return take(answer).map_err(|error| unreachable(error.into()));
        }
        Err(Refusal::read(answer).explain(ask, &inner.region, keys.as_ref()))
    }
}
