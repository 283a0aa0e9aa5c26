//! Faults that start when a certain kind of message is delivered, and affect its sender and receiver.
//!
//! Many protocol bugs need several faults within one round trip between two nodes.
//! Faults at random times almost never line up like that.

use gossip_core::consensus::raises_level;
use gossip_testkit::rng::Stream;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::Fault;
use super::options::Options;
use super::permanent::Failure;
use super::schedule::{Action, Planned, Target};
use crate::subject::Subject;
use crate::time::{MILLI, Nanos};

/// The kind of message whose delivery starts a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// A follower forwards a read.
    ReadRequest,
    /// The leader asks a follower to confirm its leadership, for a read.
    ReadConfirmation,
    /// The leader confirms a follower's read.
    ReadResponse,
    /// A node grants its pre-vote.
    PreVoteGranted,
    /// A candidate requests a vote.
    VoteRequest,
    /// A node grants its vote.
    VoteGranted,
    /// A new leader sends the first entry of its term.
    FirstAppend,
    /// The leader sends entries.
    Append,
    /// A follower rejects entries.
    AppendRejected,
    /// The leader sends a membership change.
    MembershipChange,
    /// The leader sends the entry that raises the cluster level.
    LevelRaise,
    /// The leader sends a snapshot.
    Snapshot,
    /// The leader transfers leadership.
    LeaderTransfer,
    /// The target of a transfer requests a vote.
    TransferVoteRequest,
}

impl Trigger {
    /// The triggers of every mode, and their weights.
    /// Reads have the highest weights, because they do not go through the Raft log.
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

    /// The steps of each exchange.
    const EXCHANGES: [&[Trigger]; 6] = [
        &[Trigger::PreVoteGranted, Trigger::VoteRequest, Trigger::VoteGranted, Trigger::FirstAppend],
        &[Trigger::LeaderTransfer, Trigger::TransferVoteRequest],
        &[Trigger::Snapshot],
        &[Trigger::MembershipChange],
        &[Trigger::LevelRaise],
        &[Trigger::ReadRequest, Trigger::ReadConfirmation, Trigger::ReadResponse],
    ];

    /// A random step of a random exchange.
    pub(super) fn draw_step(rng: &mut Stream) -> Trigger {
        let steps = Trigger::EXCHANGES[rng.index(Trigger::EXCHANGES.len())];
        steps[rng.index(steps.len())]
    }

    /// Whether this message is of the awaited kind.
    pub fn matches(self, message: &Message) -> bool {
        let is = |kind| message.get_msg_type() == kind;
        let appends = |wanted: fn(&Entry) -> bool| is(MessageType::MsgAppend) && message.entries.iter().any(wanted);
        let changes_members = || appends(|entry| entry.entry_type != EntryType::EntryNormal);
        match self {
            Trigger::ReadRequest => is(MessageType::MsgReadIndex),
            Trigger::ReadConfirmation => is(MessageType::MsgHeartbeat) && !message.context.is_empty(),
            Trigger::ReadResponse => is(MessageType::MsgReadIndexResp),
            Trigger::PreVoteGranted => is(MessageType::MsgRequestPreVoteResponse) && !message.reject,
            Trigger::VoteRequest => is(MessageType::MsgRequestVote),
            Trigger::VoteGranted => is(MessageType::MsgRequestVoteResponse) && !message.reject,
            Trigger::FirstAppend => appends(|entry| entry.data.is_empty()),
            Trigger::Append => appends(|_| true) && !changes_members(),
            Trigger::AppendRejected => is(MessageType::MsgAppendResponse) && message.reject,
            Trigger::MembershipChange => changes_members(),
            Trigger::LevelRaise => {
                appends(|entry| entry.entry_type == EntryType::EntryNormal && raises_level(&entry.data))
            }
            Trigger::Snapshot => is(MessageType::MsgSnapshot),
            Trigger::LeaderTransfer => is(MessageType::MsgTimeoutNow),
            Trigger::TransferVoteRequest => is(MessageType::MsgRequestVote) && !message.context.is_empty(),
        }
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
    /// Starts a permanent fault.
    Permanent(Failure),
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
            Effect::Permanent(failure) => Action::Permanent(Target::Node(node), failure),
        }
    }
}

/// Generates groups of faults that share a trigger. It uses its own random stream, so the rest of the schedule does not
/// depend on it.
pub(super) fn draw(options: &Options) -> Vec<Planned> {
    let mut rng = Subject::Triggered.stream(options.seed);
    let mut schedule = Vec::new();
    if !options.faults.has(Fault::Triggered) || !rng.chance_ppm(500_000) {
        return schedule;
    }
    // Each seed enables only a few triggers.
    let weights = Trigger::WEIGHTS.map(|(_, weight)| weight);
    let triggers: Vec<Trigger> = (0..=rng.index(3)).map(|_| Trigger::WEIGHTS[rng.weighted(&weights)].0).collect();
    let mut at = rng.between(0, 1_000 * MILLI);
    while at < options.fault_phase {
        let trigger = triggers[rng.index(triggers.len())];
        schedule.extend(draw_group(&mut rng, options, trigger, at));
        at += rng.between(300, 2_000) * MILLI;
    }
    schedule
}

/// Generates the groups that the liveness mode adds. They wait from the start, because some exchanges occur only once.
pub(super) fn draw_for_exchanges(options: &Options) -> Vec<Planned> {
    let mut rng = Subject::Exchanges.stream(options.seed);
    let mut schedule = Vec::new();
    if options.faults.has(Fault::Triggered) {
        // The start time identifies a group.
        for at in 0..4 {
            let trigger = Trigger::draw_step(&mut rng);
            schedule.extend(draw_group(&mut rng, options, trigger, at));
        }
    }
    schedule
}

/// Generates the faults that one message starts.
fn draw_group(rng: &mut Stream, options: &Options, trigger: Trigger, at: Nanos) -> Vec<Planned> {
    let mut schedule = Vec::new();
    for end in [End::Sender, End::Receiver] {
        for (effect, fault, ppm) in EFFECTS {
            // A held link should delay the response to the trigger.
            // A process should also have time to handle the trigger first.
            let at_once = if fault == Fault::HoldLink { 800_000 } else { 250_000 };
            let delay = if rng.chance_ppm(at_once) { 0 } else { rng.duration(MILLI, 8) };
            // Most pauses should last longer than an election and a client's timeout.
            let lasts =
                if effect == Effect::Pause { rng.duration(300 * MILLI, 3) } else { rng.duration(50 * MILLI, 5) };
            if rng.chance_ppm(ppm) && options.faults.has(fault) {
                let action = Action::Triggered(Triggered { trigger, delay, end, effect });
                schedule.push(Planned { at, lasts, fault, action });
            }
        }
    }
    schedule
}
