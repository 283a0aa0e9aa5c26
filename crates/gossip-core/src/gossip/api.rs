//! The inputs, outputs and settings of a gossip node.

use std::time::Duration;

use super::message::Message;
use crate::gossip::membership::{self, NodeId};

/// Settings of one node.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's id.
    pub id: NodeId,
    /// This node's address: 1 to [`membership::MAX_ADDRESS`] bytes.
    pub address: String,
    /// Distinguishes this process from the node's earlier ones, and should increase with each restart:
    /// use a durable start counter, or the wall clock in milliseconds.
    /// If it does not increase, the node corrects it as soon as a peer reports the earlier process.
    /// Peers see a larger number, because random low bits from `seed` are appended to distinguish processes.
    pub incarnation: u64,
    /// The random seed. It must differ between nodes and between restarts.
    pub seed: u64,
    /// Settings of the failure detector.
    pub membership: membership::Config,
    /// The interval between anti-entropy exchanges.
    pub sync_interval: Duration,
    /// In a cluster with more nodes than this, the interval is multiplied by `log2(n / this) + 1`, as in memberlist.
    /// Digests grow with n, and would otherwise saturate the network.
    pub sync_stretch_above: usize,
    /// The size limit for the metadata in one message, in bytes. At least one delta is always sent.
    pub delta_bytes: usize,
    /// In a cluster of at most this many live nodes, a node pushes its new metadata entries to every peer,
    /// which takes one message per peer. Zero leaves them to anti-entropy.
    pub push_up_to: usize,
    /// The shortest time between two pushes. Entries that are published in between share the next push.
    pub push_interval: Duration,
}

impl Config {
    /// The default settings.
    pub fn new(id: NodeId, address: impl Into<String>, incarnation: u64, seed: u64) -> Self {
        Config {
            id,
            address: address.into(),
            incarnation,
            seed,
            membership: membership::Config::default(),
            sync_interval: Duration::from_millis(500),
            sync_stretch_above: 32,
            delta_bytes: 64 * 1024,
            push_up_to: 32,
            push_interval: Duration::from_millis(300),
        }
    }
}

/// A seed node, through which to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node's id.
    pub id: NodeId,
    /// The node's address.
    pub address: String,
}

/// An input from the driver.
#[derive(Clone, Debug)]
pub enum Input {
    /// A timer tick. Send it when [`super::Node::deadline`] is reached.
    Tick,
    /// A message from a peer.
    Packet {
        /// The sender, as identified by the transport.
        from: NodeId,
        message: Message,
    },
    /// Publish a value, replacing the key's previous one. It is pushed at a later input, together with any
    /// others that were published by then.
    Publish {
        /// 1 to 64 bytes. [`super::keys`] lists the keys that the server uses.
        key: String,
        /// At most 1024 bytes.
        value: String,
    },
    /// Sets the seed nodes, replacing the previous list. Each is retried until it is a known member.
    Join {
        /// The complete list. It may include this node.
        peers: Vec<Peer>,
    },
    /// Announce this node's departure. [`Event::Departed`] follows.
    Leave,
}

/// An output for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message. It may be lost, duplicated or reordered. [`super::Node::address`] resolves `to`.
    Send {
        /// The recipient.
        to: NodeId,
        message: Message,
    },
    /// Something changed in the view.
    Event(Event),
}

/// A change of this node's view. Every change of [`super::Node::view`] produces an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A node joined, recovered or has a new incarnation. Also emitted for this node when it refutes a suspicion.
    MemberAlive(NodeId),
    /// A node did not respond to a probe.
    MemberSuspect(NodeId),
    /// A node did not refute a suspicion in time.
    MemberDead(NodeId),
    /// A node, possibly this one, announced its departure.
    MemberLeft(NodeId),
    /// A node and its metadata were removed from the view.
    MemberForgotten(NodeId),
    /// A node's metadata entry was set, or was dropped because that node restarted.
    /// [`super::Node::view`] has the value.
    FactChanged {
        /// The node that published the metadata entry.
        owner: NodeId,
        /// The metadata entry's key.
        key: String,
    },
    /// This node's departure has been disseminated, and the process may exit.
    Departed,
}
