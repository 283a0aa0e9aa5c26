//! Finds open connections whose client certificate has expired, or whose CA is no longer trusted.
//!
//! Such a connection is closed, with all of its streams. gRPC clients then reconnect, and those with a renewed
//! certificate continue without an error.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_tls::{CertificateDer, Credentials, TlsConfig};
use tokio::sync::oneshot;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::caller_expiry::{CallerCertificate, CallerExpiry};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The verified client certificates of all open connections. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientCertificates(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    connections: Vec<Entry>,
    expiry: CallerExpiry,
}

#[derive(Debug)]
struct Entry {
    address: SocketAddr,
    chain: Vec<CertificateDer<'static>>,
    /// The configuration that last verified `chain`.
    config: Arc<TlsConfig>,
    /// The next time at which a certificate of `chain` expires, in seconds since 1970.
    next_expiry: i64,
    /// `None` if the certificate needs no warning before it expires.
    caller: Option<CallerCertificate>,
    /// Dropping it closes the connection.
    close: oneshot::Sender<()>,
}

impl ClientCertificates {
    /// Registers a chain that `config` verified at `verified_at` or later.
    /// The receiver resolves when it is no longer valid.
    pub(super) fn register(
        &self,
        address: SocketAddr,
        chain: Vec<CertificateDer<'static>>,
        uris: &[String],
        config: Arc<TlsConfig>,
        verified_at: i64,
    ) -> oneshot::Receiver<()> {
        let (close, closed) = oneshot::channel();
        let next_expiry = next_expiry(&chain, verified_at);
        let caller =
            chain.first().and_then(|leaf| CallerCertificate::new(leaf, uris, address, verified_at, next_expiry));

        let mut state = self.lock();
        if let Some(caller) = &caller {
            state.expiry.remember(caller.clone());
        }
        state.connections.push(Entry { address, chain, config, next_expiry, caller, close });
        closed
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Rechecks the certificates forever, and reports those that expire soon.
    /// Runs on the TLS thread, because a CA change costs a signature check per connection.
    pub(super) async fn watch(self, credentials: Credentials) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let config = credentials.config();
            let now = unix_time();
            let State { connections, expiry } = &mut *self.lock();
            connections.retain_mut(|entry| !entry.close.is_closed() && entry.is_valid(&config, now));

            let seconds_left = expiry.check(connections.iter().filter_map(|entry| entry.caller.as_ref()), now);
            metrics::gauge!("gossip_caller_certificate_expires_seconds").set(seconds_left as f64);
        }
    }
}

impl Entry {
    fn is_valid(&mut self, config: &Arc<TlsConfig>, now: i64) -> bool {
        let previous = std::mem::replace(&mut self.config, Arc::clone(config));
        if now <= self.next_expiry && (Arc::ptr_eq(&previous, config) || previous.ca == config.ca) {
            return true;
        }
        self.next_expiry = next_expiry(&self.chain, now);
        let Err(problem) = config.verify_client(&self.chain) else { return true };
        tracing::info!(from = %self.address, problem, "closing a connection whose certificate is no longer valid");
        false
    }
}

/// Seconds since 1970.
pub(super) fn unix_time() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() as i64
}

fn expiries<'a>(certificates: &'a [CertificateDer<'_>]) -> impl Iterator<Item = i64> + 'a {
    certificates.iter().filter_map(|der| Some(X509Certificate::from_der(der).ok()?.1.validity().not_after.timestamp()))
}

/// If no expiry time can be parsed, the chain is verified again at each check.
fn next_expiry(chain: &[CertificateDer<'_>], now: i64) -> i64 {
    expiries(chain).filter(|expiry| *expiry >= now).min().unwrap_or(now)
}

/// The time until this node's certificate, one of its intermediates or its last CA expires.
pub(super) fn time_left(config: &TlsConfig) -> Option<Duration> {
    // During a rotation, the old CA may expire.
    let last_ca_expiry = expiries(&config.ca).max().unwrap_or(i64::MAX);
    let expiry = expiries(&config.own).min()?.min(last_ca_expiry);
    let expiry = UNIX_EPOCH + Duration::from_secs(u64::try_from(expiry).unwrap_or_default());
    Some(expiry.duration_since(SystemTime::now()).unwrap_or_default())
}
