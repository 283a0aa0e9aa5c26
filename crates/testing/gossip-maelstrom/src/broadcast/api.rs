//! The inputs, outputs, messages and settings of the broadcast protocol.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::versions::{Origin, Versions};

/// A node's index in the node list, which is the same on every node.
pub type NodeIndex = u32;

/// The current hub. The view with the higher epoch wins; on a tie, the view with the lower hub index wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Incremented by each node that becomes the hub. 0 means that there is no hub yet.
    pub epoch: u64,
    /// The hub. Meaningless in epoch 0.
    pub hub: NodeIndex,
}

impl View {
    pub(super) fn beats(self, other: View) -> bool {
        self.epoch > other.epoch || (self.epoch == other.epoch && self.hub < other.hub)
    }
}

/// The immediate response that a message requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Solicit {
    /// No response.
    #[default]
    None,
    /// Requests any response, to check that the receiver is alive.
    Reply,
    /// Requests the payloads that the sender is missing. The sender's version vector overrides the receiver's record of
    /// what was sent.
    Pull,
    /// Asks whether the receiver can reach the hub.
    Hub,
}

/// Consecutive payloads from one origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run<P> {
    /// The publisher.
    pub origin: Origin,
    /// The version of the first payload.
    pub first: u64,
    /// At least one payload, in version order.
    pub payloads: Vec<P>,
}

/// The only message type: a header with the sender's state, and any payloads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Message<P> {
    /// The sender's incarnation, see [`Origin::incarnation`].
    #[serde(rename = "life")]
    pub incarnation: u64,
    /// The sender's view of the current hub.
    pub view: View,
    /// Whether the sender is the hub or recently received a message from it.
    pub hears_hub: bool,
    /// Whether the receiver is the sender's parent, which forwards all payloads to the sender.
    pub parent: bool,
    /// The requested response.
    pub ask: Solicit,
    /// The sender's version vector, including `runs`. It serves as an acknowledgement.
    pub versions: Versions,
    /// The payloads that the receiver is believed to be missing.
    pub runs: Vec<Run<P>>,
}

/// Which of an origin's payloads are retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum History {
    /// Every payload is retained, and delivered in version order.
    All,
    /// Only the newest payload is retained. It supersedes all earlier ones.
    Newest,
}

/// Protocol settings. They may differ between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The total batching delay of a payload: one fifth at the leaf, and the rest at the hub.
    pub batch: Duration,
    /// A leaf sends a separate acknowledgement if, for this long, it had no outgoing message to piggyback one on.
    pub ack_delay: Duration,
    /// The minimum time, in addition to [`Config::batch`], that a leaf waits for the hub's acknowledgement before
    /// failover.
    pub min_failover: Duration,
    /// The maximum interval between probes of an unresponsive node.
    pub max_probe: Duration,
    /// The interval between anti-entropy digests to a random node.
    pub digest: Duration,
    /// The number of peers that a leaf asks whether they can reach the hub.
    pub failover_peers: usize,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            batch: Duration::from_millis(300),
            ack_delay: Duration::from_secs(2),
            min_failover: Duration::from_secs(1),
            max_probe: Duration::from_secs(2),
            digest: Duration::from_secs(10),
            failover_peers: 3,
        }
    }
}

impl Config {
    /// The longest time after a partition ends until a node tries again to reach another node: at its next probe, or when a
    /// message that the partition dropped times out.
    pub fn reconnect_time(&self) -> Duration {
        self.max_probe.max(self.min_failover + self.batch + self.ack_delay)
    }

    pub(super) fn leaf_window(&self) -> Duration {
        self.batch / 5
    }

    pub(super) fn hub_window(&self) -> Duration {
        self.batch - self.leaf_window()
    }
}

/// An input from the driver.
#[derive(Clone, Debug)]
pub enum Input<P> {
    /// A timer tick. Send it when [`super::Broadcast::deadline`] is reached.
    Wake,
    /// Publishes a payload. It is stored locally at once, without an [`Output::Deliver`].
    Publish(P),
    /// A message from a peer.
    Message {
        /// The sender.
        from: NodeIndex,
        message: Message<P>,
    },
}

/// An output for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<P> {
    /// Send a message. The protocol tolerates loss, delay, duplication and reordering.
    Send {
        /// The recipient.
        to: NodeIndex,
        message: Message<P>,
    },
    /// Delivers a peer's payload, once for each retained version.
    Deliver {
        /// The publisher.
        origin: Origin,
        version: u64,
        payload: P,
    },
}
