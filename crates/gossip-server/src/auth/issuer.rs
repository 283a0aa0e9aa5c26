//! Fetches the token keys from their issuer's HTTPS address, and keeps the last valid ones in the data folder.

use std::collections::HashMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gossip_core::coordination::Invalid;
use gossip_storage::{DataDir, TokenKeys};
use tokio::sync::watch;
use ureq::http::header::AUTHORIZATION;
use ureq::http::{HeaderValue, StatusCode, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::jwks::KeySet;
use super::proxy;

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
    lacks_keys: watch::Sender<bool>,
    /// Separate from `state`, so that no request waits for the disk.
    stored: Mutex<StoredKeys>,
}

#[derive(Default)]
struct StoredKeys {
    /// The data folder, once it is open.
    folder: Option<DataDir>,
    fetched: Option<TokenKeys>,
    written: Option<TokenKeys>,
}

impl StoredKeys {
    /// After a failure, the next fetch tries again.
    fn write(&mut self) {
        let (Some(folder), Some(fetched)) = (&self.folder, &self.fetched) else { return };
        if self.written == self.fetched {
            return;
        }
        match fetched.write(folder) {
            Ok(()) => self.written.clone_from(&self.fetched),
            Err(error) => tracing::warn!(%error, "cannot store the token keys"),
        }
    }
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
        Ok(Issuer {
            url,
            ca,
            bearer,
            state: Mutex::default(),
            wanted: Condvar::new(),
            lacks_keys: watch::Sender::new(true),
            stored: Mutex::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn keys(&self) -> Arc<KeySet> {
        Arc::clone(&self.lock().keys)
    }

    pub(super) fn lacks_keys(&self) -> watch::Receiver<bool> {
        self.lacks_keys.subscribe()
    }

    /// Stores the keys in `folder` from now on. Until the first fetch succeeds, uses those that are stored there.
    pub(super) fn store_in(&self, folder: DataDir) {
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        if stored.fetched.is_none() {
            match self.read_stored(&folder) {
                Ok(Some(keys)) => {
                    tracing::info!("using the stored token keys until the issuer responds");
                    self.lock().keys = Arc::new(keys);
                    self.lacks_keys.send_replace(false);
                }
                Ok(None) => tracing::info!("this node is not ready until it has fetched the token keys"),
                Err(problem) => tracing::warn!(problem, "ignoring the stored token keys"),
            }
        }
        stored.folder = Some(folder);
        stored.write();
    }

    /// Keys from another address are not used: the operator may have stopped trusting it.
    fn read_stored(&self, folder: &DataDir) -> Result<Option<KeySet>, String> {
        let Some(stored) = TokenKeys::read(folder).map_err(|error| error.to_string())? else { return Ok(None) };
        let url = self.url.to_string();
        if stored.url != url {
            return Err(format!("they are from {}", stored.url));
        }
        KeySet::parse(&stored.document).map(Some)
    }

    /// Requests a fetch, because a token matches none of `keys`.
    /// Returns `None` if those keys are newer than the token, which is then invalid.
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
        let (keys, document) = self.fetch().inspect_err(|_| self.lock().succeeded = Some(false))?;
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.lock();
        let changed = keys.keys != state.keys.keys || keys.ignored != state.keys.ignored;
        state.succeeded = Some(true);
        state.keys = Arc::new(KeySet { requested_at, ..keys });
        drop(state);
        stored.fetched = Some(TokenKeys { url: self.url.to_string(), document });
        stored.write();
        self.lacks_keys.send_replace(false);
        Ok(changed)
    }

    /// Reads the CA and the bearer token each time, because Kubernetes replaces them.
    fn fetch(&self) -> Result<(KeySet, String), Invalid> {
        let roots = self.ca.as_deref().map_or(Ok(RootCerts::PlatformVerifier), read_ca)?;
        let bearer = self.bearer.as_deref().map(read_bearer).transpose()?;
        let request = |proxy| self.request(roots.clone(), bearer.clone(), proxy);
        let keys = proxy::route(&self.url, |name| std::env::var(name).ok(), request);
        keys.map_err(|problem| Invalid::new("--token-keys", format!("{}: {problem}", self.url)))
    }

    fn request(
        &self,
        roots: RootCerts,
        bearer: Option<HeaderValue>,
        proxy: Option<ureq::Proxy>,
    ) -> Result<(KeySet, String), String> {
        let config = ureq::Agent::config_builder()
            .tls_config(TlsConfig::builder().root_certs(roots).build())
            .proxy(proxy)
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false)
            // Only the configured server may supply keys.
            .max_redirects(0)
            .max_redirects_will_error(false);
        let mut request = config.build().new_agent().get(&self.url);
        if let Some(bearer) = bearer {
            request = request.header(AUTHORIZATION, bearer);
        }
        request.call().map_err(|error| error.to_string()).and_then(read_keys)
    }
}

/// The keys in a response, and their text.
fn read_keys(response: ureq::http::Response<ureq::Body>) -> Result<(KeySet, String), String> {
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
    let document = String::from_utf8_lossy(&body).trim_start_matches('\u{feff}').to_owned();
    Ok((KeySet::parse_from("the response", &document)?, document))
}

/// Reads and parses a file. An error names the flag and the path.
pub(super) fn read_file<T>(
    flag: &str,
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, String>,
) -> Result<T, Invalid> {
    let parsed = gossip_tls::text::read(path).map_err(|error| error.to_string()).and_then(|bytes| parse(&bytes));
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
