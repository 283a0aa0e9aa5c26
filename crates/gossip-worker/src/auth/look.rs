//! Looks after the certificates: takes new ones up, and says in time that old ones end.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use gossip_core::coordination::Invalid;
use gossip_tls::{Credentials, Papers};
use tokio::time::{MissedTickBehavior, interval};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::names::Names;
use crate::log_throttle::LogThrottle;

/// Between two looks at the files.
const LOOK: Duration = Duration::from_secs(5);

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// From when on somebody is told to make new ones.
const SOON: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// Between two lines that say the same of files that do not fit together.
const SAY_AGAIN: Duration = Duration::from_secs(10 * 60);

/// Looks for ever.
pub(super) async fn keep(credentials: Credentials, names: Names) {
    let mut look = interval(LOOK);
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut said, mut warned) = (LogThrottle::every(SAY_AGAIN), None::<Instant>);
    loop {
        look.tick().await;
        // A folder on a network may hang: hands are shaken meanwhile.
        let (credentials_there, names_there) = (credentials.clone(), names.clone());
        let looked = tokio::task::spawn_blocking(move || {
            let certificates = credentials_there.look();
            let certificates = certificates.map_err(|e| Invalid::new(format!("--tls-{}", e.field), e.text));
            [("certificates", certificates), ("keys of tokens and grants", names_there.look())]
        });
        let looked = looked.await.unwrap_or_else(|error| {
            tracing::error!(%error, "nobody looks after the certificates");
            [("certificates", Ok(false)), ("keys of tokens and grants", Ok(false))]
        });
        for (what, changed) in looked {
            match changed {
                Ok(true) => {
                    tracing::info!("new {what} count from now on");
                    said.forget(what);
                    warned = None;
                }
                Ok(false) => said.forget(what),
                Err(Invalid { field, problem }) => {
                    if said.is_new(what, &problem) {
                        tracing::warn!(
                            problem,
                            "{field}: the files have changed and cannot be used: the old {what} stay"
                        );
                    }
                }
            }
        }
        let Some(left) = good_for(&credentials.papers()) else { continue };
        metrics::gauge!("gossip_certificate_expires_seconds").set(left.as_secs_f64());
        if left < SOON && warned.is_none_or(|at| at.elapsed() >= DAY) {
            tracing::warn!(
                days = left.as_secs() / DAY.as_secs(),
                "certificates expire soon: make new ones (gossipctl certs)"
            );
            warned = Some(Instant::now());
        }
    }
}

/// How long the first of them to expire is still good.
pub(super) fn good_for(papers: &Papers) -> Option<Duration> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let until = |der: &[u8]| X509Certificate::from_der(der).ok().map(|(_, cert)| cert.validity().not_after.timestamp());
    let first = papers.own.iter().filter_map(|cert| until(cert)).min()?;
    // While one CA takes the place of another, the old one may end.
    let ca = papers.ca.iter().filter_map(|cert| until(cert)).max()?;
    let first = Duration::from_secs(u64::try_from(first.min(ca)).unwrap_or_default());
    Some(first.saturating_sub(now))
}
