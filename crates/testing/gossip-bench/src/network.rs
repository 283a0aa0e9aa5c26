//! Links between the nodes of any service, so that a benchmark can cut or slow them without privileges.

use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::Result;
use gossip_programs::link::{Callers, Link, LinkState, Rule};

/// The addresses at which nodes reach each other: their own, or those of links in `network`.
pub(crate) async fn peer_addresses(network: Option<&mut Network>, own: &[String]) -> Result<Vec<String>> {
    let Some(network) = network else { return Ok(own.to_vec()) };
    let mut addresses = Vec::new();
    for address in own {
        let link = Link::open(address).await?;
        addresses.push(link.address().to_string());
        network.links.push(link);
    }
    Ok(addresses)
}

/// One link to each node. Dropping it closes all connections.
#[derive(Debug, Default)]
pub(crate) struct Network {
    links: Vec<Link>,
}

impl Network {
    /// Adds this latency to each direction of all links.
    pub(crate) fn delay(&self, latency: Duration) {
        self.links.iter().for_each(|link| link.set(Rule::both(LinkState::Delay(latency))));
    }

    /// Limits each direction of all links.
    pub(crate) fn narrow(&self, bytes_per_second: u64) {
        self.links.iter().for_each(|link| link.set_bandwidth(NonZeroU64::new(bytes_per_second)));
    }

    /// Makes the connections of these callers hang, and all connections to the node at this position.
    pub(crate) fn cut(&self, callers: Callers, to_node: Option<usize>) {
        for (node, link) in self.links.iter().enumerate() {
            link.hang(if to_node == Some(node) { Callers::All } else { callers });
        }
    }
}
