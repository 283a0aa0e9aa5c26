//! Fetches the token keys from their issuer's HTTPS address.

use std::collections::HashMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gossip_core::coordination::Invalid;
use ureq::http::header::AUTHORIZATION;
use ureq::http::{HeaderValue, StatusCode, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::jwks::KeySet;

/// How often the keys are fetched while every token matches one.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// The time limit for one fetch, from the name lookup to the last byte.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Real key sets have a few kilobytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The number of unmatched tokens to remember. A forgotten one only waits for another fetch.
const MAX_UNMATCHED: usize = 10_000;

/// Why a token that matches no key may still be valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Undecided {
    /// The keys are about to be fetched.
    Fetching,
    /// The last fetch failed.
    FetchFailed,
}

impl Undecided {
    pub(super) fn message(self) -> &'static str {
        match self {
            Undecided::Fetching => "the token's key is unknown, and this node is fetching the issuer's keys: try again",
            Undecided::FetchFailed => {
                "the token's key is unknown, and this node cannot fetch the issuer's keys: see the node's log"
            }
        }
    }
}

/// An issuer's address, and the last valid keys from it.
pub(super) struct Issuer {
    pub(super) url: Uri,
    ca: Option<PathBuf>,
    bearer: Option<PathBuf>,
    state: Mutex<State>,
    wanted: Condvar,
}

#[derive(Default)]
struct State {
    keys: Arc<KeySet>,
    /// Whether the last fetch succeeded. `None` before the first one.
    succeeded: Option<bool>,
    /// Whether a token has matched no key since the last fetch started.
    is_wanted: bool,
    /// When each unmatched token was first seen, by its SHA-256.
    unmatched: HashMap<[u8; 32], Instant>,
}

impl Issuer {
    /// Checks the flags, but fetches nothing: a node must start while the issuer is down.
    pub(super) fn new(url: &str, ca: Option<PathBuf>, bearer: Option<PathBuf>) -> Result<Self, Invalid> {
        let invalid = |problem: &str| Invalid::new("--token-keys", problem);
        let url: Uri = url.parse().map_err(|error| invalid(&format!("the URL is invalid: {error}")))?;
        if url.scheme_str() != Some("https") {
            return Err(invalid("the URL must start with https://"));
        }
        // The URL appears in the log.
        if url.authority().is_some_and(|authority| authority.as_str().contains('@')) {
            return Err(invalid("the URL must not contain credentials: use --token-keys-bearer"));
        }
        ca.as_deref().map(read_ca).transpose()?;
        bearer.as_deref().map(read_bearer).transpose()?;
        // An error means that a provider is already installed. The preferred one takes minutes to build.
        #[allow(deprecated)]
        let _ = rustls::crypto::ring::default_provider().install_default();
        Ok(Issuer { url, ca, bearer, state: Mutex::default(), wanted: Condvar::new() })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn keys(&self) -> Arc<KeySet> {
        Arc::clone(&self.lock().keys)
    }

    /// Requests a fetch, because a token matches none of `keys`. Returns `None` if those keys are newer than the token, which is
    /// then invalid.
    pub(super) fn report_unmatched(&self, digest: [u8; 32], keys: &KeySet) -> Option<Undecided> {
        let mut state = self.lock();
        state.is_wanted = true;
        self.wanted.notify_one();
        if state.unmatched.len() >= MAX_UNMATCHED {
            state.unmatched.clear();
        }
        let first_seen = *state.unmatched.entry(digest).or_insert_with(Instant::now);
        if keys.requested_at.is_some_and(|requested_at| requested_at > first_seen) {
            return None;
        }
        Some(if state.succeeded == Some(false) { Undecided::FetchFailed } else { Undecided::Fetching })
    }

    /// Blocks until a fetch is due, and performs it. Returns whether the keys changed. The caller limits the rate.
    pub(super) fn refresh(&self) -> Result<bool, Invalid> {
        let is_current = |state: &mut State| state.succeeded == Some(true) && !state.is_wanted;
        let waited = self.wanted.wait_timeout_while(self.lock(), REFRESH_INTERVAL, is_current);
        waited.unwrap_or_else(PoisonError::into_inner).0.is_wanted = false;
        let requested_at = Some(Instant::now());
        let fetched = self.fetch();
        let mut state = self.lock();
        state.succeeded = Some(fetched.is_ok());
        let keys = KeySet { requested_at, ..fetched? };
        let changed = keys.keys != state.keys.keys || keys.ignored != state.keys.ignored;
        state.keys = Arc::new(keys);
        Ok(changed)
    }

    /// Reads the CA and the bearer token each time, because Kubernetes replaces them.
    fn fetch(&self) -> Result<KeySet, Invalid> {
        let roots = self.ca.as_deref().map_or(Ok(RootCerts::PlatformVerifier), read_ca)?;
        let config = ureq::Agent::config_builder()
            .tls_config(TlsConfig::builder().root_certs(roots).build())
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            // Only the configured server may supply keys.
            .max_redirects(0)
            .max_redirects_will_error(false);
        let mut request = config.build().new_agent().get(&self.url);
        if let Some(file) = &self.bearer {
            request = request.header(AUTHORIZATION, read_bearer(file)?);
        }
        let keys = request.call().map_err(|error| error.to_string()).and_then(read_keys);
        keys.map_err(|problem| Invalid::new("--token-keys", format!("{}: {problem}", self.url)))
    }
}

fn read_keys(response: ureq::http::Response<ureq::Body>) -> Result<KeySet, String> {
    let status = response.status();
    if status != StatusCode::OK {
        let remedy = match status.as_u16() {
            300..=399 => ": redirects are not followed",
            401 | 403 => ": check --token-keys-bearer",
            _ => "",
        };
        return Err(format!("the response has status {status}{remedy}"));
    }
    let mut body = Vec::new();
    let mut reader = response.into_body().into_reader().take(MAX_RESPONSE_BYTES as u64 + 1);
    reader.read_to_end(&mut body).map_err(|error| format!("the response is incomplete: {error}"))?;
    if body.len() > MAX_RESPONSE_BYTES {
        return Err(format!("the response has more than {MAX_RESPONSE_BYTES} bytes"));
    }
    KeySet::parse_from("the response", String::from_utf8_lossy(&body).trim_start_matches('\u{feff}'))
}

/// Reads and parses a file. An error names the flag and the path.
pub(super) fn read_file<T>(
    flag: &str,
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, String>,
) -> Result<T, Invalid> {
    let parsed = std::fs::read(path).map_err(|error| error.to_string()).and_then(|bytes| parse(&bytes));
    parsed.map_err(|problem| Invalid::new(flag, format!("{}: {problem}", path.display())))
}

fn read_ca(path: &Path) -> Result<RootCerts, Invalid> {
    let bundle = read_file("--token-keys-ca", path, gossip_tls::pem::certificates)?;
    let certificates: Vec<_> = bundle.certificates.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
    Ok(RootCerts::new_with_certs(&certificates))
}

fn read_bearer(path: &Path) -> Result<HeaderValue, Invalid> {
    read_file("--token-keys-bearer", path, |bytes| {
        let text = gossip_tls::text::decode(bytes)?;
        let token = text.trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the file must contain one token, and nothing else".into());
        }
        let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|error| error.to_string())?;
        value.set_sensitive(true);
        Ok(value)
    })
}
