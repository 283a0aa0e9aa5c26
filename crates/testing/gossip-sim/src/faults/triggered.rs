//! Faults that start when a certain kind of message is delivered, and affect its sender and receiver.
//!
//! Many protocol bugs need several faults within one round trip between two nodes. Faults at random times almost never line up like that.

use raft::eraftpb::{EntryType, Message, MessageType};

use super::Fault;
use super::options::Options;
use super::schedule::{Action, Planned, Target};
use crate::rng::{Rng, Subject};
use crate::time::{MILLI, Nanos};

/// The kind of message whose delivery starts a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// A follower forwards a read.
    ReadRequest,
    /// The leader confirms a follower's read.
    ReadResponse,
    /// A candidate requests a vote.
    VoteRequest,
    /// A node grants its vote.
    VoteGranted,
    /// The leader sends entries.
    Append,
    /// A follower rejects entries.
    AppendRejected,
    /// The leader sends a membership change.
    MembershipChange,
    /// The leader sends a snapshot.
    Snapshot,
    /// The leader transfers leadership.
    LeaderTransfer,
}

impl Trigger {
    /// Each trigger and its weight. Reads have the highest weights, because they do not go through the Raft log.
    const WEIGHTS: [(Trigger, u32); 9] = [
        (Trigger::ReadRequest, 35),
        (Trigger::ReadResponse, 5),
        (Trigger::VoteRequest, 10),
        (Trigger::VoteGranted, 15),
        (Trigger::Append, 10),
        (Trigger::AppendRejected, 5),
        (Trigger::MembershipChange, 8),
        (Trigger::Snapshot, 7),
        (Trigger::LeaderTransfer, 5),
    ];

    /// The trigger that this message matches, if any.
    pub fn of(message: &Message) -> Option<Trigger> {
        let changes_members = || message.entries.iter().any(|entry| entry.entry_type != EntryType::EntryNormal);
        Some(match message.get_msg_type() {
            MessageType::MsgReadIndex => Trigger::ReadRequest,
            MessageType::MsgReadIndexResp => Trigger::ReadResponse,
            MessageType::MsgRequestVote => Trigger::VoteRequest,
            MessageType::MsgRequestVoteResponse if !message.reject => Trigger::VoteGranted,
            MessageType::MsgAppend if changes_members() => Trigger::MembershipChange,
            MessageType::MsgAppend if !message.entries.is_empty() => Trigger::Append,
            MessageType::MsgAppendResponse if message.reject => Trigger::AppendRejected,
            MessageType::MsgSnapshot => Trigger::Snapshot,
            MessageType::MsgTimeoutNow => Trigger::LeaderTransfer,
            _ => return None,
        })
    }
}

/// One end of the triggering message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The node that sent the message.
    Sender,
    /// The node that received the message.
    Receiver,
}

/// A triggered fault's effect on the sender or receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Holds back the node's messages to the other end.
    HoldLink,
    /// Holds back all messages to the node.
    HoldInbound,
    /// Pauses the node's process.
    Pause,
    /// Kills the node's process.
    Kill,
}

/// Each effect, its kind of fault, and its probability in ppm for each end.
const EFFECTS: [(Effect, Fault, u32); 4] = [
    (Effect::HoldLink, Fault::HoldLink, 600_000),
    (Effect::HoldInbound, Fault::HoldLink, 100_000),
    (Effect::Pause, Fault::PauseNode, 400_000),
    (Effect::Kill, Fault::Crash, 100_000),
];

/// A fault that waits for its trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Triggered {
    /// The message that starts the fault.
    pub trigger: Trigger,
    /// The time from the trigger to the start of the fault.
    pub delay: Nanos,
    /// Whether the fault affects the sender or the receiver.
    pub end: End,
    /// The fault's effect on that node.
    pub effect: Effect,
}

impl Triggered {
    /// The action for a message from `sender` to `receiver`, in a cluster of `nodes` nodes.
    pub fn action(self, sender: usize, receiver: usize, nodes: usize) -> Action {
        let (node, other) = if self.end == End::Sender { (sender, receiver) } else { (receiver, sender) };
        match self.effect {
            Effect::HoldLink => Action::Hold(vec![(node, other)]),
            Effect::HoldInbound => {
                Action::Hold((0..nodes).filter(|from| *from != node).map(|from| (from, node)).collect())
            }
            Effect::Pause => Action::Pause(Target::Node(node)),
            Effect::Kill => Action::Kill { target: Target::Node(node), after: None },
        }
    }
}

/// Generates groups of faults that share a trigger. It uses its own random stream, so the rest of the schedule does not
/// depend on it.
pub(super) fn draw(options: &Options) -> Vec<Planned> {
    let mut rng = Rng::stream(options.seed, Subject::Triggered);
    let mut schedule = Vec::new();
    if !options.faults.has(Fault::Triggered) || !rng.chance(500_000) {
        return schedule;
    }
    // Each seed enables only a few triggers.
    let weights = Trigger::WEIGHTS.map(|(_, weight)| weight);
    let triggers: Vec<Trigger> = (0..=rng.index(3)).map(|_| Trigger::WEIGHTS[rng.weighted(&weights)].0).collect();
    let mut at = rng.within(0, 1_000 * MILLI);
    while at < options.fault_phase {
        let trigger = triggers[rng.index(triggers.len())];
        for end in [End::Sender, End::Receiver] {
            for (effect, fault, ppm) in EFFECTS {
                // A held link should delay the response to the trigger. A process should also have time to handle the trigger
                // first.
                let at_once = if fault == Fault::HoldLink { 800_000 } else { 250_000 };
                let delay = if rng.chance(at_once) { 0 } else { duration(&mut rng, MILLI, 8) };
                // Most pauses should last longer than an election and a client's timeout.
                let lasts = if effect == Effect::Pause {
                    duration(&mut rng, 300 * MILLI, 3)
                } else {
                    duration(&mut rng, 50 * MILLI, 5)
                };
                if rng.chance(ppm) && options.faults.has(fault) {
                    let action = Action::Triggered(Triggered { trigger, delay, end, effect });
                    schedule.push(Planned { at, lasts, fault, action });
                }
            }
        }
        at += rng.within(300, 2_000) * MILLI;
    }
    schedule
}

/// A duration from `shortest` to `shortest << doublings`. Each doubling is equally likely.
fn duration(rng: &mut Rng, shortest: Nanos, doublings: u64) -> Nanos {
    let low = shortest << rng.below(doublings);
    rng.within(low, 2 * low)
}
