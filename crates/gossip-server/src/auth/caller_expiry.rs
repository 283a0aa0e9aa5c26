//! Warns before a caller's certificate expires, in the log and with a metric.
//!
//! A certificate counts while a connection uses it. The last one of each caller also counts for a day after it has
//! connected, because a command such as the daily backup is gone before anyone could be alerted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_common::roles::{Role, RoleKind};
use gossip_tls::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::log_throttle::LogThrottle;

const HOUR: i64 = 60 * 60;
pub(super) const DAY: i64 = 24 * HOUR;

/// The node warns this many days before its own or a caller's certificate expires.
pub(super) const WARNING_DAYS: i64 = 30;

/// The highest value of the metric, which it also has without callers.
const MAX_REPORTED_SECONDS: i64 = 365 * DAY;

/// How long a caller is remembered. Two runs of a daily timer may be more than a day apart.
const REMEMBERED_SECONDS: i64 = DAY + 2 * HOUR;

/// The limit on remembered callers. Those whose certificates expire last are forgotten first.
const MAX_REMEMBERED: usize = 1_024;

/// A workload identity, such as a SPIFFE ID, is renewed automatically if its certificate lasts less than this.
const SHORT_LIFETIME_SECONDS: i64 = 2 * DAY;

/// The verified certificate of one connection.
#[derive(Clone, Debug)]
pub(super) struct CallerCertificate {
    /// The subject and the URIs, which a renewal keeps.
    caller: Arc<str>,
    from: SocketAddr,
    /// In seconds since 1970, like `expires_at`.
    connected_at: i64,
    expires_at: i64,
}

impl CallerCertificate {
    /// Returns `None` if the certificate needs no warning: it is renewed automatically, or belongs to a node. A node
    /// reports its own, and its connections outlast a renewal.
    pub(super) fn new(
        leaf: &CertificateDer<'_>,
        uris: &[String],
        from: SocketAddr,
        connected_at: i64,
        expires_at: i64,
    ) -> Option<Self> {
        let (_, leaf) = X509Certificate::from_der(leaf).ok()?;
        let lifetime = leaf.validity().not_after.timestamp() - leaf.validity().not_before.timestamp();
        let roles: Vec<Role> = uris.iter().filter_map(|uri| Role::from_uri(uri)).collect();
        let is_automatic = roles.is_empty() && lifetime < SHORT_LIFETIME_SECONDS;
        if is_automatic || roles.iter().any(|role| role.kind == RoleKind::Node) {
            return None;
        }

        let caller = format!("{} ({})", uris.join(","), leaf.subject()).into();
        Some(CallerCertificate { caller, from, connected_at, expires_at })
    }
}

/// The recent callers, and the warnings about them.
#[derive(Debug)]
pub(super) struct CallerExpiry {
    /// The certificate of each caller's latest connection.
    recent: BTreeMap<Arc<str>, CallerCertificate>,
    throttle: LogThrottle,
}

impl Default for CallerExpiry {
    fn default() -> Self {
        CallerExpiry { recent: BTreeMap::new(), throttle: LogThrottle::daily() }
    }
}

impl CallerExpiry {
    /// Records a new connection. Its certificate replaces the caller's previous one.
    pub(super) fn remember(&mut self, certificate: CallerCertificate) {
        self.recent.insert(Arc::clone(&certificate.caller), certificate);
        if self.recent.len() > MAX_REMEMBERED
            && let Some(last) = self.recent.values().max_by_key(|certificate| certificate.expires_at)
        {
            let caller = Arc::clone(&last.caller);
            self.recent.remove(&caller);
        }
    }

    /// Logs each caller whose certificate expires soon, once a day. `connected` are the certificates of the open
    /// connections. Returns the seconds until the first expiry.
    pub(super) fn check<'a>(&'a mut self, connected: impl Iterator<Item = &'a CallerCertificate>, now: i64) -> i64 {
        self.recent.retain(|_, certificate| now - certificate.connected_at < REMEMBERED_SECONDS);
        let seconds_left = |certificate: &CallerCertificate| (certificate.expires_at - now).max(0);

        // The most urgent come first, because the throttle limits the number of callers.
        let mut certificates: Vec<&CallerCertificate> = connected.chain(self.recent.values()).collect();
        certificates.sort_by_key(|certificate| certificate.expires_at);
        certificates.dedup_by_key(|certificate| Arc::clone(&certificate.caller));
        for certificate in &certificates {
            let CallerCertificate { caller, from, .. } = certificate;
            let days = seconds_left(certificate) / DAY;
            if days < WARNING_DAYS && self.throttle.is_due(caller) {
                tracing::warn!(
                    caller = &**caller, %from, days,
                    "a caller's certificate expires soon: renew it with gossipctl certs"
                );
            }
        }

        certificates.first().map_or(MAX_REPORTED_SECONDS, |first| seconds_left(first).min(MAX_REPORTED_SECONDS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(caller: &str, expires_at: i64) -> CallerCertificate {
        CallerCertificate { caller: caller.into(), from: ([127, 0, 0, 1], 1).into(), connected_at: 0, expires_at }
    }

    #[test]
    fn a_caller_that_has_left_counts_until_its_next_daily_call_is_overdue() {
        let mut expiry = CallerExpiry::default();
        expiry.remember(certificate("backup", DAY));
        assert_eq!(expiry.check([].iter(), HOUR), 23 * HOUR);
        assert_eq!(expiry.check([].iter(), 25 * HOUR), 0);
        assert_eq!(expiry.check([].iter(), 26 * HOUR), MAX_REPORTED_SECONDS);
    }

    #[test]
    fn a_renewal_hides_neither_another_caller_nor_an_open_connection() {
        let mut expiry = CallerExpiry::default();
        let old = certificate("a", DAY);
        for certificate in [old.clone(), certificate("b", 2 * DAY), certificate("a", 90 * DAY)] {
            expiry.remember(certificate);
        }
        assert_eq!(expiry.check([&old].into_iter(), 0), DAY);
        assert_eq!(expiry.check([].iter(), 0), 2 * DAY);
        expiry.remember(certificate("b", 100 * DAY));
        assert_eq!(expiry.check([].iter(), 0), 90 * DAY);
    }

    #[test]
    fn of_many_callers_the_most_urgent_are_remembered() {
        let mut expiry = CallerExpiry::default();
        for number in 0..2_000 {
            expiry.remember(certificate(&number.to_string(), DAY + (number - 1_500_i64).abs()));
        }
        assert_eq!(expiry.recent.len(), MAX_REMEMBERED);
        assert_eq!(expiry.check([].iter(), 0), DAY);
    }
}
