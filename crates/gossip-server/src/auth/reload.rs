//! Reloads the TLS files, the token keys and the grants, and watches the expiry of this node's certificate.

use std::sync::Arc;
use std::time::Duration;

use gossip_core::coordination::Invalid;
use gossip_tls::{Credentials, Problem, TlsConfig};
use tokio::sync::watch;
use tokio::time::sleep;

use super::caller_expiry::{DAY, WARNING_DAYS};
use super::certificates::time_left;
use super::policy::Policy;
use crate::log_throttle::LogThrottle;
use crate::system::os::thread;

/// How often the files are reloaded. Open requests and connections are rechecked every second, so a change takes effect
/// well within 10 s. It is also the shortest time between two requests to a token issuer.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// How often the same reload error is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// Converts a TLS file problem into an error that includes its `--tls-*` flag.
pub(super) fn flag_error(problem: Problem) -> Invalid {
    Invalid::new(format!("--tls-{}", problem.field), problem.text)
}

/// Starts one thread for each source, so that a hung network file system delays neither handshakes nor the other files.
pub(super) fn start(credentials: &Credentials, policy: &Policy) -> std::io::Result<()> {
    let certificates = credentials.clone();
    let reload = move || {
        let reload = certificates.reload();
        Some((reload.changed, reload.problem.map(flag_error)))
    };
    let certificates = credentials.clone();
    let after_error = "only the valid CAs are trusted, and the last valid certificate stays in use";
    watch_source("certificates", after_error, reload, move || {
        certificates.config().ignored.iter().cloned().map(flag_error).collect()
    })?;
    let keys = policy.clone();
    let ignored = policy.clone();
    let after_error = if policy.issuer().is_some() { "the previous keys stay in use" } else { "no token is accepted" };
    watch_source("token-keys", after_error, move || keys.reload_keys(), move || ignored.ignored_keys())?;
    let grants = policy.clone();
    watch_source("grants", "only the valid lines are in use", move || grants.reload_grants(), Vec::new)
}

/// `reload` returns whether something changed and any error, or `None` if the source is not configured.
/// `after_error` tells the operator what an error means. `ignored` lists the source's unused entries.
fn watch_source(
    source: &'static str,
    after_error: &'static str,
    reload: impl Fn() -> Option<(bool, Option<Invalid>)> + Send + 'static,
    ignored: impl Fn() -> Vec<Invalid> + Send + 'static,
) -> std::io::Result<()> {
    let log_ignored = move || ignored().iter().for_each(|entry| tracing::warn!("{entry}"));
    log_ignored();

    let run = async move {
        let mut throttle = LogThrottle::every(LOG_INTERVAL);
        while let Some((changed, error)) = reload() {
            metrics::gauge!("gossip_reload_failed", "source" => source).set(f64::from(u8::from(error.is_some())));
            if changed {
                log_ignored();
            }

            match error {
                Some(Invalid { field, problem }) if throttle.is_new(source, &problem) || changed => {
                    tracing::warn!(problem, "{field}: reload failed; {after_error}");
                }
                Some(_) => {}
                None if changed => {
                    throttle.forget(source);
                    tracing::info!("reloaded the {source}");
                }
                None => throttle.forget(source),
            }

            thread::sleep(RELOAD_INTERVAL).await;
        }
    };
    thread::spawn("reload", run).map(drop)
}

/// Reports the remaining validity of this node's certificates, and sets `expired` while peers and clients would reject
/// them: after their expiry, or after the removal of their CA.
pub(super) async fn watch_expiry(credentials: Credentials, expired: watch::Sender<bool>) {
    let mut throttle = LogThrottle::daily();
    let mut last_valid = credentials.config();
    loop {
        let config = credentials.config();
        if let Some(left) = time_left(&config) {
            metrics::gauge!("gossip_certificate_expires_seconds").set(left.as_secs_f64());

            // The chain may include an expired intermediate that verification does not need.
            let needs_check = left.is_zero() || !Arc::ptr_eq(&config, &last_valid);
            let problem = needs_check.then(|| config.verify_client(&config.own).err()).flatten();
            let changed =
                expired.send_if_modified(|was| std::mem::replace(was, problem.is_some()) != problem.is_some());
            match problem {
                Some(problem) if changed => {
                    tracing::warn!(
                        "this node is not ready until --tls-cert is renewed from a CA in --tls-ca: {problem}"
                    );
                }
                Some(_) => {}
                None => last_valid = config,
            }

            let days = left.as_secs().cast_signed() / DAY;
            if days < WARNING_DAYS && throttle.is_due("expiry") {
                tracing::warn!(days, "certificates expire soon: renew them with gossipctl certs");
            }
        }

        sleep(Duration::from_secs(1)).await;
    }
}

/// Returns when one of the CAs that were trusted `before` is removed.
pub(super) async fn ca_removed(credentials: &Credentials, before: &TlsConfig) {
    loop {
        sleep(Duration::from_secs(1)).await;
        let now = credentials.config();
        if before.ca.iter().any(|ca| !now.ca.contains(ca)) {
            return;
        }
    }
}
