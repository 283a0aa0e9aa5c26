//! The faults of the liveness phase. They affect only a minority of the nodes,
//! and last until the majority has finished the work.

use gossip_testkit::rng::Stream;

use super::Fault;
use super::options::Options;
use super::schedule::{Action, Planned, Target, links};
use super::triggered::{Effect, End, Trigger, Triggered};
use crate::subject::Subject;
use crate::time::{MILLI, Nanos, SECOND};

/// How long the workers keep running in the liveness phase.
pub const LIVENESS_LOAD: Nanos = 12 * SECOND;

/// A fault of a node outside the majority. Sets of nodes have one bit per index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The process is killed.
    Crash,
    /// The process is paused.
    Pause,
    /// Syncs take up to this long.
    SlowDisk(Nanos),
    /// No sync completes.
    HungDisk,
    /// The node's entries and snapshots do not arrive.
    LostEntries,
    /// Some of the node's links drop all messages.
    Cut {
        /// The nodes from which it receives nothing.
        from: u32,
        /// The nodes that receive nothing from it.
        to: u32,
    },
    /// Some of the node's links alternately drop and deliver all messages.
    Flap {
        /// The other ends of those links.
        peers: u32,
        /// How long each cut lasts.
        down: Nanos,
        /// The time between two cuts.
        up: Nanos,
    },
}

impl Failure {
    /// The action on the node with this index.
    pub fn action(self, node: usize, options: &Options) -> Action {
        let target = Target::Node(node);
        let links = |senders: u32, receivers: u32| {
            links(options.nodes, |from, to| {
                (to == node && senders >> from & 1 == 1) || (from == node && receivers >> to & 1 == 1)
            })
        };
        match self {
            Failure::Crash => Action::Kill { target, after: None },
            Failure::Pause => Action::Pause(target),
            Failure::SlowDisk(longest) => Action::SlowSync(target, longest / options.disk.sync.1),
            Failure::HungDisk => Action::HangDisk(target),
            Failure::LostEntries => Action::LoseEntries(links(0, u32::MAX)),
            Failure::Cut { from, to } => Action::Cut(links(from, to)),
            Failure::Flap { peers, down, up } => Action::Flap { links: links(peers, peers), down, up },
        }
    }
}

/// Generates up to two faults for each node of a minority.
/// They start with the liveness phase, at a later time, or in the middle of an exchange.
pub(super) fn draw(options: &Options) -> Vec<Planned> {
    let mut rng = Subject::Permanent.stream(options.seed);
    let begin = options.fault_phase + 1;
    let mut schedule = Vec::new();
    for _ in 0..(options.nodes - 1) / 2 {
        let target = if rng.chance_ppm(600_000) { Target::Leader } else { Target::Node(rng.index(options.nodes)) };
        let at = begin + if rng.chance_ppm(500_000) { 0 } else { rng.between(0, LIVENESS_LOAD / 3) };
        let trigger =
            (rng.chance_ppm(400_000) && options.faults.has(Fault::Triggered)).then(|| Trigger::draw_step(&mut rng));
        let end = if rng.chance_ppm(500_000) { End::Sender } else { End::Receiver };
        for _ in 0..rng.between(1, 2) {
            let (fault, failure) = draw_failure(&mut rng);
            let action = trigger.map_or(Action::Permanent(target, failure), |trigger| {
                Action::Triggered(Triggered { trigger, delay: 0, end, effect: Effect::Permanent(failure) })
            });
            schedule.push(Planned { at, lasts: 0, fault, action });
        }
        if let Some((fault, action)) = trigger.and_then(|trigger| cause(trigger, rng.index(options.nodes))) {
            schedule.push(Planned { at: at + SECOND / 2, lasts: 0, fault, action });
        }
    }
    schedule.retain(|planned| options.faults.has(planned.fault));
    schedule
}

/// An operator's request that leads to this trigger, which a healthy cluster would not reach otherwise.
fn cause(trigger: Trigger, node: usize) -> Option<(Fault, Action)> {
    match trigger {
        Trigger::MembershipChange | Trigger::Snapshot => Some((Fault::Membership, Action::Replace(node))),
        Trigger::LeaderTransfer
        | Trigger::TransferVoteRequest
        | Trigger::VoteRequest
        | Trigger::VoteGranted
        | Trigger::FirstAppend => Some((Fault::TransferLeader, Action::Transfer(node))),
        _ => None,
    }
}

fn draw_failure(rng: &mut Stream) -> (Fault, Failure) {
    const ALL: u32 = u32::MAX;
    let some = rng.next_u64() as u32;
    let peers = if rng.chance_ppm(500_000) { ALL } else { some };
    match rng.weighted(&[2, 2, 3, 3, 1, 2, 2, 3, 2, 4]) {
        0 => (Fault::Crash, Failure::Crash),
        1 => (Fault::PauseNode, Failure::Pause),
        2 => (Fault::SlowSync, Failure::SlowDisk(rng.duration(125 * MILLI, 5))),
        3 => (Fault::HungDisk, Failure::HungDisk),
        4 => (Fault::PartitionNode, Failure::Cut { from: ALL, to: ALL }),
        5 => (Fault::PartitionOneWay, Failure::Cut { from: peers, to: 0 }),
        6 => (Fault::PartitionOneWay, Failure::Cut { from: 0, to: peers }),
        7 => (Fault::PartitionBridge, Failure::Cut { from: some, to: some }),
        8 => (Fault::LostEntries, Failure::LostEntries),
        _ => {
            let [down, up] = [(); 2].map(|()| rng.duration(20 * MILLI, 7));
            (Fault::FlappingLink, Failure::Flap { peers, down, up })
        }
    }
}
