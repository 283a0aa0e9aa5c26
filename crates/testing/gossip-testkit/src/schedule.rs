//! The fault schedule: a list of (offset, action, nodes) that depends only on the seed.
//!
//! The leader is not known in advance, so a step may target [`FaultTarget::Leader`].
//! The history records the actual target, and the schedule specifies a fallback for when there is no leader.

mod build;
mod edn;
mod infer;
mod nemeses;
mod overlap;
mod parse;
mod planner;
mod points;
mod reconfigure;
mod targets;

use gossip_check::faults::{Effect, Fault};
use sha2::{Digest, Sha256};

pub use build::Shape;
pub use edn::node_name;
pub use nemeses::{Nemesis, RING_NODES, Row, Set, TABLE};
pub use planner::Planner;
pub use points::Point;
pub use reconfigure::{Change, EmptyStart};

/// The target of a fault. Nodes count from 0, and node 0 is called `n1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultTarget {
    /// The node with this index.
    Node(usize),
    /// The current leader, or this node if there is none.
    Leader(usize),
    /// This node, or the first other node if this one is the leader.
    Follower(usize),
}

/// Which links a partition cuts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionShape {
    /// Separates these nodes from all others.
    Halves(Vec<usize>),
    /// Separates one node from all others.
    Isolate(FaultTarget),
    /// The node can send but not receive.
    Deaf(FaultTarget),
    /// The node can receive but not send.
    Mute(FaultTarget),
    /// The node can reach both sides, which cannot reach each other.
    Bridge(FaultTarget),
    /// All nodes in ring order. Each reaches only its two neighbours, in both directions.
    Ring(Vec<usize>),
}

/// How a cut link treats traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// Bytes are dropped. A connection that lost some is reset when the link is restored.
    Drop,
    /// Like [`LinkFault::Drop`], but each connection is first cut in the middle of a message.
    Tear {
        /// The number of bytes forwarded before the cut.
        after: u64,
    },
    /// Bytes arrive late.
    Delay {
        /// The delay.
        millis: u64,
    },
    /// Throughput is limited.
    Throttle {
        /// The throughput limit.
        bytes_per_second: u64,
    },
}

/// What happens between clients and one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientFault {
    /// Requests arrive, and responses are dropped.
    LoseAnswers,
    /// Responses arrive late.
    DelayAnswers {
        /// The delay.
        millis: u64,
    },
    /// Each mutation is sent a second time, over another connection and possibly much later.
    Duplicate,
    /// Connections are accepted and never answered.
    Hang,
}

/// How a file is damaged while its node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// One bit is flipped.
    Flip {
        /// The offset, in thousandths of the written bytes.
        at: u64,
    },
    /// The file is truncated.
    Truncate {
        /// The new length, in thousandths of the written bytes.
        at: u64,
    },
    /// Another block of the file is copied over one block, as by a misdirected write.
    Copy {
        /// An offset in the overwritten block, in thousandths of the written bytes.
        at: u64,
    },
    /// An earlier version of one block is put back, as if the later writes were lost.
    Restore {
        /// Selects the block, in thousandths of those that have changed.
        at: u64,
    },
}

/// The nodes whose syncs become slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowNodes {
    /// Every node.
    All,
    /// Every node but the current leader.
    Followers,
    /// A single node.
    One(FaultTarget),
}

/// The skew of a node's clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skew {
    /// The offset of the wall clock, in milliseconds.
    pub wall_ms: i64,
    /// The monotonic clock runs at this rate, in parts per million of the true one.
    pub rate_ppm: u32,
}

/// A step of a nemesis that is written in Clojure. Its effects end with the step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomStep {
    /// The nemesis. The planner leaves this and the effects to the Jepsen suite.
    pub name: Option<String>,
    /// How many such steps precede this one.
    pub round: u64,
    /// The time that the schedule leaves for the step. A fault that is started and stopped lasts this long.
    pub millis: u64,
    /// The nodes that the step may affect.
    pub nodes: Vec<FaultTarget>,
    /// What the checker must excuse on those nodes.
    pub effects: Vec<Effect>,
}

/// One action of the nemesis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Cuts peer links.
    StartPartition(PartitionShape, LinkFault),
    /// Repairs all peer links.
    StopPartition,
    /// Limits every peer link to this many bytes per second.
    NarrowLinks(u64),
    /// Removes that limit.
    WidenLinks,
    /// Holds the next exchange that reaches this point. The next kill, pause or partition waits for that.
    ArmPoint(Point),
    /// Lets that exchange continue.
    ReleasePoint,
    /// Kills these nodes with SIGKILL.
    Kill(Vec<FaultTarget>),
    /// Starts every node that is down, with its existing data.
    Start,
    /// Kills these nodes, and discards everything that they have not synced.
    PowerLoss(Vec<FaultTarget>),
    /// Like [`Action::Start`], but the node that was leader at the last power loss stays down.
    StartFollowers,
    /// Each sync of these nodes takes this many milliseconds longer.
    SlowSync(SlowNodes, u64),
    /// Syncs are fast again.
    ResetSync,
    /// Like [`Action::SlowSync`], but a fault of its own instead of the preparation of a power loss.
    SlowDisk(SlowNodes, u64),
    /// All disks are fast again.
    ResetDisk,
    /// Pauses these nodes with SIGSTOP.
    Pause(Vec<FaultTarget>),
    /// Resumes every paused node with SIGCONT.
    Resume,
    /// These harness workers stop between deciding on a write and sending it.
    PauseWorkers(Vec<usize>),
    /// Resumes the paused workers.
    ResumeWorkers,
    /// Skews these nodes' clocks.
    Skew(Vec<(FaultTarget, Skew)>),
    /// Resets all clocks.
    ResetClock,
    /// Removes a node from the group and wipes it.
    Shrink(FaultTarget),
    /// Restarts these nodes one by one with the newer build, keeping their data.
    Upgrade(Vec<FaultTarget>),
    /// Restarts these nodes one by one with the older build.
    Downgrade(Vec<FaultTarget>),
    /// Damages a node's disk while it is down. The node is then removed until [`Action::Grow`].
    DamageDisk(FaultTarget, Damage),
    /// Adds the removed nodes again, without data.
    Grow,
    /// Injects a fault between clients and a node.
    StartClientFault(FaultTarget, ClientFault),
    /// Repairs all client links.
    StopClientFault,
    /// A step that a Clojure nemesis executes.
    Custom(CustomStep),
    /// A change in the life of a cluster that one node has founded. Only Jepsen executes it.
    Reconfigure(Change),
}

/// An action and when it is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// Milliseconds since the load began.
    pub at_ms: u64,
    /// The action.
    pub action: Action,
}

impl Step {
    /// When the step is over. Only a custom one has a duration.
    fn end_ms(&self) -> u64 {
        match &self.action {
            Action::Custom(step) => self.at_ms + step.millis,
            _ => self.at_ms,
        }
    }
}

/// The complete fault schedule of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The steps, in order of time.
    pub steps: Vec<Step>,
}

impl Action {
    /// Whether this action begins a fault. All other actions end one.
    pub fn begins(&self) -> bool {
        Fault::started_by(self.f()).is_some()
    }

    /// Whether this action ends the fault that `begin` began.
    fn ends(&self, begin: &Action) -> bool {
        use Action as A;
        let same_targets = match (begin, self) {
            (A::Upgrade(upgraded), A::Downgrade(downgraded)) => upgraded == downgraded,
            // The former leader stays down.
            (_, A::StartFollowers) => false,
            // The smaller cluster is complete, and the added node may be another one.
            (_, A::Reconfigure(Change::Add { .. })) => false,
            _ => matches!(begin, A::PauseWorkers(_)) == matches!(self, A::ResumeWorkers),
        };
        same_targets && Fault::started_by(begin.f()).is_some_and(|fault| fault.stop() == self.f())
    }
}

impl Schedule {
    /// The number of faults in the schedule.
    pub fn faults(&self) -> usize {
        self.steps.iter().filter(|step| step.action.begins()).count()
    }

    /// For each step that ends a fault, the index of the step that began it.
    pub fn beginnings(&self) -> Vec<Option<usize>> {
        let mut active: Vec<usize> = Vec::new();
        let mut beginnings = Vec::new();
        for (index, step) in self.steps.iter().enumerate() {
            let is_ended = |begin: &usize| step.action.ends(&self.steps[*begin].action);
            beginnings.push(active.iter().copied().rfind(is_ended));
            active.retain(|begin| !is_ended(begin));
            if step.action.begins() {
                active.push(index);
            }
        }
        beginnings
    }

    /// Whether any step's action matches.
    pub fn has(&self, matches: impl Fn(&Action) -> bool) -> bool {
        self.steps.iter().any(|step| matches(&step.action))
    }

    /// Whether the nodes must run on disks that can lose power or become slow.
    pub fn records_syncs(&self) -> bool {
        self.loses_power() || self.has(|action| matches!(action, Action::SlowDisk(..) | Action::ResetDisk))
    }

    /// The bytes per second of the narrowest links, if any step narrows them.
    pub fn narrowest_links(&self) -> Option<u64> {
        let rate = |step: &Step| match step.action {
            Action::NarrowLinks(rate) => Some(rate),
            _ => None,
        };
        self.steps.iter().filter_map(rate).min()
    }

    /// Whether the nodes need fault points.
    pub fn arms_points(&self) -> bool {
        self.has(|action| matches!(action, Action::ArmPoint(_)))
    }

    /// Whether any step belongs to a power loss.
    pub fn loses_power(&self) -> bool {
        self.has(|action| matches!(action, Action::PowerLoss(_) | Action::SlowSync(..) | Action::ResetSync))
    }

    /// Keeps only the faults with these numbers, counted from 0. The remaining end steps have no effect.
    pub fn keep(&mut self, kept: &[usize]) {
        let mut number = 0..;
        self.steps.retain(|step| !step.action.begins() || number.next().is_some_and(|number| kept.contains(&number)));
    }

    /// A short hash of the schedule and of `intents`, the workload's planned operations.
    /// Runs with the same digest have the same plan.
    pub fn digest(&self, intents: &str) -> String {
        let hash = Sha256::new().chain_update(self.to_edn()).chain_update(intents).finalize();
        hex::encode(&hash[..8])
    }
}
