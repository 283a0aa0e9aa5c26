//! Starts and ends the faults of links.
//!
//! After a cut, a Jepsen run retransmits the data, and a local run resets the connections. Here the seed chooses.

use gossip_testkit::schedule::{ClientFault, LinkFault, PartitionShape, node_name};
use tokio::io::AsyncWriteExt;

use crate::world::findings::Finding;
use crate::world::hosts::Host;
use crate::world::incidents::Incident;
use crate::world::network::LINK_FAULTS;
use crate::world::nodes::{self, FILE_LIMIT};
use crate::world::random::{chance, pick, within};
use crate::world::rules::{Excuse, Rule};
use crate::world::sockets;
use crate::world::stress::Stress;
use crate::world::time::{Millis, sleep, sleep_until, wait_for};

/// The preface of HTTP/2, and an empty SETTINGS frame.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

pub(super) fn start_partition(shape: &PartitionShape, how: LinkFault) {
    let links = shape.links(nodes::all().len());
    LINK_FAULTS.with_borrow_mut(|faults| faults.peers = links.iter().map(|link| (*link, how)).collect());
    if matches!(how, LinkFault::Tear { .. }) {
        links.into_iter().for_each(|(from, to)| sockets::reset(Host::Node(from), Host::Node(to)));
    }
}

pub(super) fn is_faulty(a: Host, b: Host) -> bool {
    LINK_FAULTS.with_borrow(|faults| faults.between(a, b).or(faults.between(b, a)).is_some())
}

/// The state of a link's connections after a partition ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Retransmit,
    Reset,
    StayDead,
}

impl Ending {
    fn draw() -> Self {
        if Stress::DeadConnections.is_on() && chance(75) {
            return Ending::StayDead;
        }
        pick(&[Ending::Retransmit, Ending::Reset])
    }

    fn apply(self, from: Host, to: Host) {
        // A fault that began in this step is not in the timeline yet, although its end may reset connections.
        Incident::Stall(from, to, 0).record();
        match self {
            Ending::Retransmit => {}
            // The operator's stubs have no timeouts, and would wait for ever.
            Ending::StayDead if from != Host::Operator => sockets::silence(from, to),
            Ending::StayDead | Ending::Reset => sockets::reset(from, to),
        }
    }
}

pub(super) async fn stop_partition(started: Millis) {
    let mut cut = LINK_FAULTS.with_borrow_mut(|faults| std::mem::take(&mut faults.peers));
    cut.retain(|_, how| *how == LinkFault::Drop);
    let ending = Ending::draw();
    cut.keys().for_each(|(from, to)| ending.apply(Host::Node(*from), Host::Node(*to)));

    // For the nodes, and so in the history, the fault lasts until they can know that a connection is dead.
    if ending == Ending::StayDead && !cut.is_empty() {
        sleep_until(started + Excuse::DeadConnection.amount()).await;
    }
}

pub(super) fn reconnect_workers() {
    for worker in LINK_FAULTS.with_borrow_mut(|faults| std::mem::take(&mut faults.isolated)) {
        let ending = Ending::draw();
        nodes::all().for_each(|node| ending.apply(Host::Worker(worker), Host::Node(node)));
    }
}

pub(super) async fn stall_connections() {
    while Stress::StalledConnections.is_on() {
        sockets::stall_one(pick(&[20, 50, 200]));
        sleep(within(10, 500)).await;
    }
}

/// With `floods`, a node whose responses would be lost has too many connections instead.
pub(crate) fn start_client_fault(node: usize, fault: ClientFault, floods: bool) {
    if floods && matches!(fault, ClientFault::Hang | ClientFault::LoseAnswers) {
        LINK_FAULTS.with_borrow_mut(|faults| faults.flooded.insert(node));
        tokio::task::spawn_local(flood(node));
    } else {
        LINK_FAULTS.with_borrow_mut(|faults| faults.clients.insert(node, fault));
    }
}

pub(super) fn stop_client_faults() {
    LINK_FAULTS.with_borrow_mut(|faults| faults.flooded.clear());
    for (node, fault) in LINK_FAULTS.with_borrow_mut(|faults| std::mem::take(&mut faults.clients)) {
        if matches!(fault, ClientFault::Hang | ClientFault::LoseAnswers) {
            let ending = Ending::draw();
            Host::clients().for_each(|client| ending.apply(client, Host::Node(node)));
        }
    }
}

/// Keeps as many idle connections open as the node has file descriptors. It must leave some for its store and peers.
async fn flood(node: usize) {
    let port = nodes::with(node, |node| node.port);
    let mut connections = tokio::task::JoinSet::new();
    for _ in 0..FILE_LIMIT {
        connections.spawn(async move {
            let mut connection = sockets::connect(node_name(node), port).await?;
            connection.write_all(GREETING).await?;
            tokio::io::copy(&mut connection, &mut tokio::io::sink()).await
        });
    }
    let is_over = || !LINK_FAULTS.with_borrow(|faults| faults.flooded.contains(&node));
    let is_exhausted = || sockets::ends_at(Host::Node(node)).len() >= FILE_LIMIT;
    wait_for(Millis::MAX, || is_over() || is_exhausted()).await;
    if is_exhausted() {
        Finding::new(Rule::FilesExhausted, "it has no file descriptor left").on_node(node).report();
    }
}
