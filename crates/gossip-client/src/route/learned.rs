//! The members' addresses that a client has learned from the cluster.
//!
//! Behind NAT or a proxy they may be unreachable, and would cost each call a timeout. So no call goes to one before it
//! has answered a probe.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

/// The delay before a client asks for the members. A short-lived client sends nothing, and after a fail-over the calls
/// come first.
pub(crate) const FOLLOWER_DELAY: Duration = Duration::from_secs(1);
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct Learned {
    pub(crate) addresses: Vec<String>,
    /// The addresses that have answered.
    confirmed: Vec<String>,
    /// The addresses of the nodes that an endpoint has led to. The client keeps to that route, which may be a proxy.
    behind_endpoints: BTreeSet<String>,
    probed: Option<Instant>,
}

impl Learned {
    /// Replaces the addresses, and returns those of the members that were removed.
    pub(crate) fn replace(&mut self, addresses: Vec<String>) -> Vec<String> {
        self.confirmed.retain(|address| addresses.contains(address));
        self.behind_endpoints.retain(|address| addresses.contains(address));
        let mut removed = std::mem::replace(&mut self.addresses, addresses);
        removed.retain(|address| !self.addresses.contains(address));
        removed
    }

    /// Records that a node of this cluster has answered at this address.
    pub(crate) fn confirm(&mut self, address: &String) {
        if self.addresses.contains(address) && !self.confirmed.contains(address) {
            self.confirmed.push(address.clone());
        }
    }

    pub(crate) fn note_behind_endpoint(&mut self, address: String) {
        self.confirmed.retain(|confirmed| *confirmed != address);
        self.behind_endpoints.insert(address);
    }

    /// The addresses of the members that no endpoint is known to lead to.
    pub(crate) fn beyond<'a>(&'a self, endpoints: &'a [String]) -> impl Iterator<Item = &'a String> {
        self.addresses
            .iter()
            .filter(|address| !endpoints.contains(address) && !self.behind_endpoints.contains(*address))
    }

    pub(crate) fn confirmed(&self) -> &[String] {
        &self.confirmed
    }

    /// The unconfirmed addresses, unless they were probed recently.
    pub(crate) fn due(&mut self, endpoints: &[String]) -> Vec<String> {
        if self.probed.is_some_and(|probed| probed.elapsed() < PROBE_INTERVAL) {
            return Vec::new();
        }
        self.probed = Some(Instant::now());
        self.beyond(endpoints).filter(|address| !self.confirmed.contains(address)).cloned().collect()
    }
}
