//! The fault proxies between nodes, and between clients and nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_programs::link::{Link, LinkState, Rule};
use gossip_testkit::schedule::LinkFault;

/// A proxy for each directed pair of nodes: `(from, to)` carries the connections that `from` opens.
#[derive(Debug, Default)]
pub struct Wiring {
    peers: BTreeMap<(usize, usize), Link>,
    clients: Vec<Arc<Link>>,
}

impl Wiring {
    /// Opens a proxy on every peer link if `peers` is set, and in front of every node if `clients` is set.
    ///
    /// # Errors
    /// A port cannot be bound.
    pub async fn open(addresses: &[SocketAddr], peers: bool, clients: bool) -> Result<Wiring> {
        let mut wiring = Wiring::default();
        for (to, address) in addresses.iter().enumerate() {
            if clients {
                wiring.clients.push(Link::open(*address).await.context("opening a fault proxy")?.into());
            }
            for from in (0..addresses.len()).filter(|from| peers && *from != to) {
                wiring.peers.insert((from, to), Link::open(*address).await.context("opening a fault proxy")?);
            }
        }
        Ok(wiring)
    }

    /// The proxy address through which `from` reaches `to`, if there is a proxy.
    pub fn via(&self, from: usize, to: usize) -> Option<SocketAddr> {
        self.peers.get(&(from, to)).map(Link::address)
    }

    /// The proxy address through which clients reach `node`, if there is a proxy.
    pub fn client_via(&self, node: usize) -> Option<SocketAddr> {
        self.clients.get(node).map(|link| link.address())
    }

    /// The proxies between clients and nodes.
    pub fn client_links(&self) -> Vec<Arc<Link>> {
        self.clients.clone()
    }

    /// Applies a fault to the connections that `from` opens to `to` wherever `cut(from, to)` says so,
    /// and repairs all others. A node sends its messages only over connections that it opened,
    /// so a one-way cut leaves the other direction working.
    pub fn set_peers(&self, way: LinkState, cut: impl Fn(usize, usize) -> bool) {
        for (&(from, to), link) in &self.peers {
            link.set(Rule::both(if cut(from, to) { way } else { LinkState::Pass }));
        }
    }

    /// Limits the bytes per second of every peer link, or removes that limit.
    pub fn set_bandwidth(&self, bytes_per_second: Option<NonZeroU64>) {
        for link in self.peers.values() {
            link.set_bandwidth(bytes_per_second);
        }
    }

    /// Repairs every peer link.
    pub fn repair(&self) {
        self.set_peers(LinkState::Pass, |_, _| false);
    }

    /// Sets the fault rule for the link between clients and `node`.
    pub fn set_client(&self, node: usize, rule: Rule) {
        if let Some(link) = self.clients.get(node) {
            link.set(rule);
        }
    }

    /// Repairs every client link.
    pub fn repair_clients(&self) {
        for link in &self.clients {
            link.set(Rule::default());
        }
    }

    /// Counts the effects of faults so far on the peer links that `cut` selects.
    pub fn effects(&self, cut: impl Fn(usize, usize) -> bool) -> u64 {
        let hit = self.peers.iter().filter(|((from, to), _)| cut(*from, *to));
        hit.map(|(_, link)| link.counters().effects()).sum()
    }

    /// Counts the effects of faults so far between clients and `node`.
    pub fn client_effects(&self, node: usize) -> u64 {
        self.clients.get(node).map_or(0, |link| link.counters().effects())
    }
}

/// The state of a link that has this fault.
pub(crate) fn link_state(how: LinkFault) -> LinkState {
    match how {
        LinkFault::Drop => LinkState::Drop,
        LinkFault::Tear { after } => LinkState::Tear { after },
        LinkFault::Delay { millis } => LinkState::Delay(Duration::from_millis(millis)),
        LinkFault::Throttle { bytes_per_second } => LinkState::Throttle(bytes_per_second),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_one_way_cut_leaves_the_connections_of_the_other_side_working() {
        let nodes = [TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap()];
        let wiring = Wiring::open(&nodes.each_ref().map(|node| node.local_addr().unwrap()), true, false).await.unwrap();
        let cut = |from, _| from == 0;
        wiring.set_peers(LinkState::Drop, cut);

        let mut opened = TcpStream::connect(wiring.via(1, 0).unwrap()).await.unwrap();
        let (mut accepted, _) = nodes[0].accept().await.unwrap();
        opened.write_u8(1).await.unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), 1);
        accepted.write_u8(2).await.unwrap();
        let response = tokio::time::timeout(Duration::from_secs(30), opened.read_u8()).await;
        assert_eq!(response.expect("the response passes").unwrap(), 2);
        assert_eq!(wiring.effects(cut), 0);

        let _blocked = TcpStream::connect(wiring.via(0, 1).unwrap()).await.unwrap();
        assert!(tokio::time::timeout(Duration::from_millis(200), nodes[1].accept()).await.is_err());
    }
}
