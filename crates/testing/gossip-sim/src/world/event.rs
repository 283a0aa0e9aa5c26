//! The events of a simulation.

use gossip_core::consensus::{Frozen, NodeId, Token};
use gossip_core::level::Level as Known;
use raft::eraftpb::Message;

use super::gossip;
use super::node::Caller;
use super::queue::Nanos;
use super::request::{Reply, Request};

/// A scheduled simulation event.
#[derive(Debug)]
pub(super) enum Event {
    Deliver {
        from: usize,
        to: usize,
        message: Box<Message>,
    },
    /// A message could not be delivered.
    Undelivered {
        place: usize,
        generation: u32,
        to: NodeId,
        snapshot: Option<bool>,
    },
    /// A background snapshot encoding has finished.
    Encoded {
        place: usize,
        generation: u32,
        frozen: Box<Frozen>,
    },
    Synced {
        place: usize,
        generation: u32,
    },
    Wake {
        place: usize,
        generation: u32,
    },
    /// A gossip packet arrives.
    Packet {
        to: usize,
        packet: gossip::Packet,
    },
    GossipWake {
        place: usize,
        generation: u32,
    },
    /// Starts the process, if it is down.
    Start {
        place: usize,
    },
    Request {
        place: usize,
        caller: Caller,
        ask: Box<Request>,
        timeout: Nanos,
    },
    /// The caller of this request has timed out.
    Cancel {
        place: usize,
        generation: u32,
        token: Token,
    },
    Answer {
        caller: Caller,
        reply: Box<Reply>,
    },
    Step {
        worker: usize,
    },
    Timeout {
        caller: Caller,
    },
    /// Restarts a node with another build.
    Install {
        place: usize,
        build: Known,
    },
    /// Takes a backup from this node.
    Backup {
        place: usize,
    },
    FaultStart(usize),
    FaultEnd(usize),
    #[cfg(feature = "mutants")]
    DefectStart(super::defects::Defect),
    #[cfg(feature = "mutants")]
    DefectEnd(super::defects::Defect),
    /// Cuts or restores the links of a flapping fault.
    Flap {
        number: usize,
        cut: bool,
    },
    /// Starts the liveness phase.
    Liveness,
    /// Sends the probe write, or sends it again.
    Probe,
    Operator,
    Finish,
}
