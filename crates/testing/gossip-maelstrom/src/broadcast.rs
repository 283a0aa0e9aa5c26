//! Reliable broadcast, sans-IO: any node can publish, and every node eventually receives every payload.
//!
//! The overlay is a self-configuring star. The first node to publish, or to detect that the hub has failed, becomes the
//! hub in a new epoch; on a tie the lower index wins. A leaf batches its payloads for one window and sends them to the
//! hub. The hub batches the leaves' payloads for one window and sends them to all other nodes. With `n` nodes, a window
//! thus costs at most `n - 1` messages in each direction, regardless of the number of payloads.
//!
//! * **Piggybacked acknowledgements.** Every message carries its sender's version vector: the highest contiguous
//!   version of each origin (Parker et al. 1983). A separate acknowledgement is sent only after [`Config::ack_delay`]
//!   without any other message.
//! * **Loss detection.** A node that is still behind a sender's vector after its message pulls the missing payloads.
//!   Unacknowledged payloads are retransmitted.
//! * **Failover.** If the hub does not acknowledge within [`Broadcast::failover_after`], a leaf asks a few random peers
//!   whether they can reach it. If one can, the leaf uses that peer as a relay. If none responds within
//!   [`Config::min_failover`] / 2 (longer if acknowledgements are slow), the leaf becomes the hub. Each side of a
//!   partition thus has a hub. Hubs keep probing unreachable nodes, so the views merge by epoch after healing.
//! * **Anti-entropy.** Every [`Config::digest`], each node sends its vector to a random peer, which repairs any
//!   remaining gap. An idle cluster sends nothing else.
//!
//! Timeouts adapt to the measured acknowledgement delay, using the estimator of RFC 6298.

mod api;
mod engine;
mod failover;
mod peer;
mod store;
mod versions;

pub use api::{Config, History, Input, Message, NodeIndex, Output, Run, Solicit, View};
pub use engine::Broadcast;
pub use versions::{Origin, Versions};
