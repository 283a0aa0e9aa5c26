//! The kinds of faults that the simulator injects.

pub mod options;
pub mod permanent;
pub mod schedule;
pub mod slow_network;
pub mod triggered;

use gossip_testkit::disk::Loss;

macro_rules! faults {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// A kind of fault. Its name appears in traces, coverage tables and `--omit`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Fault { $($(#[$doc])* $variant,)* }

        impl Fault {
            /// All kinds, in the order of this file.
            pub const ALL: &'static [Fault] = &[$(Fault::$variant,)*];

            /// The name in traces and flags.
            pub const fn name(self) -> &'static str {
                match self { $(Fault::$variant => $name,)* }
            }
        }
    };
}

faults! {
    /// A message between nodes is lost.
    Loss = "loss",
    /// A message between nodes arrives twice.
    Duplicate = "duplicate",
    /// A message between nodes is overtaken by later ones.
    Reorder = "reorder",
    /// A worker's request, or the response to it, is lost.
    LostAnswer = "lost-answer",
    /// Some links have many times their usual latency.
    SlowLink = "slow-link",
    /// A partition between a random majority and the other nodes.
    PartitionHalves = "partition-random-halves",
    /// One node is isolated from the others.
    PartitionNode = "partition-random-node",
    /// Messages between two groups of nodes pass in only one direction.
    PartitionOneWay = "partition-one-way",
    /// Two groups of nodes cannot reach each other, but one node reaches both.
    PartitionBridge = "partition-bridge",
    /// A worker cannot reach any node.
    CutWorker = "cut-worker",
    /// A node's syncs take many times as long.
    SlowSync = "slow-sync",
    /// A sync fails. The node must exit.
    FailedSync = "failed-sync",
    /// A node's disk is full. The node must exit without corrupting its log.
    DiskFull = "disk-full",
    /// A crash loses all unsynced data.
    LostTail = "lost-tail",
    /// A crash leaves half of an unsynced write.
    TornTail = "torn-tail",
    /// A crash keeps an unsynced write and loses an earlier one.
    ReorderedTail = "reordered-tail",
    /// A file is corrupted. If that affects live data, the node must never serve again.
    FlippedBit = "flipped-bit",
    /// All processes are killed, and one node's disk is rolled back to an older copy. The other nodes must reject that
    /// node.
    SetBackDisk = "set-back-disk",
    /// A node's wall clock jumps.
    WallJump = "wall-jump",
    /// A node's monotonic clock drifts, within the drift margin.
    NodeRate = "node-rate",
    /// A worker's monotonic clock drifts, within the drift margin.
    WorkerRate = "worker-rate",
    /// Monotonic clocks drift beyond the margin. Two workers may then both consider a lease theirs, but fencing must
    /// still hold.
    WildRate = "wild-rate",
    /// A process is killed, and later restarts on the same disk.
    Crash = "kill-random-node",
    /// A process is killed between handling two consecutive consensus outputs.
    CrashBetween = "kill-between-outputs",
    /// All processes are killed at once.
    KillAll = "kill-all",
    /// A process is paused for longer than a lease.
    PauseNode = "pause-random-node",
    /// The leader is paused for longer than a lease.
    PauseLeader = "pause-leader",
    /// A worker is paused for longer than a lease, and then continues its operation.
    PauseWorker = "pause-worker",
    /// A node is removed, its disk is wiped, and it joins again.
    Membership = "membership",
    /// Leadership is transferred to another node.
    TransferLeader = "transfer-leader",
    /// One direction of a link holds its messages, and then releases them in order, in bursts.
    HoldLink = "hold-link",
    /// Faults start right after a certain kind of message, and affect its sender and receiver.
    Triggered = "triggered",
    /// A paused process resumes with queued read requests, and handles its connections in any order.
    ResumeBacklog = "resume-backlog",
    /// One node is isolated, or its disk hangs, while the operator tries to replace another.
    MissedMembership = "missed-membership",
    /// A node's syncs never complete. Only in liveness mode, or during a replacement.
    HungDisk = "hung-disk",
    /// A node's links are cut and restored again and again. Only in liveness mode.
    FlappingLink = "flapping-link",
    /// A queued caller cancels its request while the retry is in the log. Only in liveness mode.
    CancelRetry = "cancel-retry",
    /// All links have a low byte rate. In liveness mode, they also carry large entries.
    NarrowLinks = "narrow-links",
    /// All round trips between nodes take up to a second.
    DistantLinks = "distant-links",
    /// A node's entries and snapshots are lost, but its heartbeats arrive. Only in liveness mode.
    LostEntries = "lost-entries",
}

impl Fault {
    /// These faults use separate RNG streams, so disabling them does not affect other random choices.
    pub const INDEPENDENT: [Fault; 10] = [
        Fault::HoldLink,
        Fault::Triggered,
        Fault::ResumeBacklog,
        Fault::MissedMembership,
        Fault::HungDisk,
        Fault::FlappingLink,
        Fault::CancelRetry,
        Fault::NarrowLinks,
        Fault::DistantLinks,
        Fault::LostEntries,
    ];
}

impl From<Loss> for Fault {
    fn from(loss: Loss) -> Fault {
        match loss {
            Loss::Tail => Fault::LostTail,
            Loss::Torn => Fault::TornTail,
            Loss::Reordered => Fault::ReorderedTail,
        }
    }
}

/// A set of fault kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultSet(u64);

impl FaultSet {
    /// The empty set.
    pub const NONE: FaultSet = FaultSet(0);

    /// The set of the given kinds.
    pub fn of(faults: &[Fault]) -> Self {
        faults.iter().fold(FaultSet::NONE, |set, &fault| set.with(fault))
    }

    /// The set of all kinds.
    pub fn all() -> Self {
        Self::of(Fault::ALL)
    }

    /// This set with `fault` added.
    pub fn with(self, fault: Fault) -> Self {
        FaultSet(self.0 | 1 << fault as u32)
    }

    /// This set with `fault` removed.
    pub fn without(self, fault: Fault) -> Self {
        FaultSet(self.0 & !(1 << fault as u32))
    }

    /// Whether the set contains `fault`.
    pub fn has(self, fault: Fault) -> bool {
        self.0 & (1 << fault as u32) != 0
    }

    /// The intersection.
    pub fn and(self, other: FaultSet) -> Self {
        FaultSet(self.0 & other.0)
    }

    /// The union.
    pub fn or(self, other: FaultSet) -> Self {
        FaultSet(self.0 | other.0)
    }

    /// What a power loss may do to unsynced data under these faults.
    pub fn losses(self) -> Vec<Loss> {
        Loss::ALL.into_iter().filter(|loss| self.has(Fault::from(*loss))).collect()
    }

    /// The kinds in the set, in the order of [`Fault::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Fault> {
        Fault::ALL.iter().copied().filter(move |&fault| self.has(fault))
    }
}
