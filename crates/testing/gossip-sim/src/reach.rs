//! Coverage: the faults that took effect in a run, the errors that were returned, and the rare events that occurred.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use crate::faults::Fault;
use crate::faults::options::Level;
use crate::faults::triggered::Trigger;

macro_rules! events {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// A rare event that some runs of a sweep must cover.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Event { $($(#[$doc])* $variant,)* }

        impl Event {
            /// All events.
            pub const ALL: &'static [Event] = &[$(Event::$variant,)*];

            /// The name in the coverage table.
            pub const fn name(self) -> &'static str {
                match self { $(Event::$variant => $name,)* }
            }
        }
    };
}

events! {
    /// The leader changed.
    LeaderChange = "leader-change",
    /// A lease was taken over after its deadline.
    Takeover = "takeover",
    /// A retried op id got its original response.
    Replay = "replay",
    /// A queued request was granted.
    WaitGranted = "wait-granted",
    /// A worker wrote under a lease that had expired by its own clock.
    ZombieWrite = "zombie-write",
    /// A node created a snapshot.
    SnapshotMade = "snapshot-made",
    /// A node caught up from a snapshot.
    SnapshotInstalled = "snapshot-installed",
    /// A node restarted from its disk.
    Restart = "restart",
    /// A follower served a linearizable read.
    FollowerRead = "follower-read",
    /// A run's status and shards were read while workers were processing it.
    RunRead = "run-read",
    /// A linearizable read at a node saw newer state than an earlier stale read.
    StaleBehind = "stale-behind",
    /// An operation ended with an unknown outcome.
    Indefinite = "indefinite",
    /// A shard was split.
    Split = "split",
    /// A run was ended while workers were using it.
    RunEnded = "run-ended",
    /// A recorded run was deleted.
    RunDeleted = "run-deleted",
    /// The deletion of a recorded run was rejected because it had not ended.
    DeletionRefused = "deletion-refused",
    /// A node's failure detector declared another node dead.
    MemberDead = "member-dead",
    /// An op id was retried after the op log's entry limit had evicted it.
    ForgottenByNumber = "forgotten-by-number",
    /// An op id was retried after the op log's size limit had evicted it.
    ForgottenByBytes = "forgotten-by-bytes",
    /// All nodes were upgraded while the load ran, and the cluster level (format version) was raised.
    Upgraded = "upgraded",
    /// A cluster was restored from a backup, and granted higher fences than the original cluster.
    Restored = "restored",
    /// A run's lease limit prevented a grant.
    LimitReached = "limit-reached",
    /// A parked shard was skipped.
    Skipped = "skipped",
    /// A byte quota prevented new data.
    ByteQuotaReached = "byte-quota-reached",
    /// A fault was triggered during an election.
    FaultInElection = "fault-in-election",
    /// A fault was triggered during a leadership transfer.
    FaultInTransfer = "fault-in-transfer",
    /// A fault was triggered during the replication of entries.
    FaultInAppend = "fault-in-append",
    /// A fault was triggered during a snapshot transfer.
    FaultInSnapshot = "fault-in-snapshot",
    /// A fault was triggered during a membership change.
    FaultInMembership = "fault-in-membership",
    /// A fault was triggered during a raise of the cluster level.
    FaultInLevelRaise = "fault-in-level-raise",
    /// A fault was triggered during the confirmation of a read.
    FaultInRead = "fault-in-read",
    /// A majority ended every run while the other nodes had permanent faults.
    MajorityFinished = "majority-finished",
}

impl Event {
    /// The event for a fault that starts at this trigger.
    pub fn fault_at(trigger: Trigger) -> Event {
        match trigger {
            Trigger::PreVoteGranted | Trigger::VoteRequest | Trigger::VoteGranted | Trigger::FirstAppend => {
                Event::FaultInElection
            }
            Trigger::LeaderTransfer | Trigger::TransferVoteRequest => Event::FaultInTransfer,
            Trigger::Append | Trigger::AppendRejected => Event::FaultInAppend,
            Trigger::Snapshot => Event::FaultInSnapshot,
            Trigger::MembershipChange => Event::FaultInMembership,
            Trigger::LevelRaise => Event::FaultInLevelRaise,
            Trigger::ReadRequest | Trigger::ReadConfirmation | Trigger::ReadResponse => Event::FaultInRead,
        }
    }
}

/// The error reasons that a sweep must reach.
/// A reason added to the error table is included unless [`NOT_SIMULATED`] lists it.
static REASONS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let table = gossip_proto::errors::REASONS.iter().map(|reason| reason.name);
    table.filter(|name| !NOT_SIMULATED.contains(name)).chain(CLIENT_REASONS).collect()
});

/// A client reports these when it gets no response, so they are not in the service's error table.
const CLIENT_REASONS: [&str; 3] = ["UNREACHABLE", "DEADLINE", "TRANSPORT"];

/// The service returns these when it checks a connection or a certificate. The simulator has neither.
const NOT_SIMULATED: &[&str] =
    &["CLUSTER_MISMATCH", "NODE_REMOVED", "NODE_REPLACED", "LEVEL_UNKNOWN", "UNAUTHENTICATED", "FORBIDDEN"];

/// Error reasons that only occur with faults.
const FAULT_REASONS: &[&str] = &[
    "LEADERSHIP_LOST",
    "READ_UNCONFIRMED",
    "CHANGE_IN_PROGRESS",
    "BAD_CHANGE",
    "STOPPING",
    "LEVEL_TOO_LOW",
    "UNREACHABLE",
    "TRANSPORT",
];

/// Events that only occur with faults.
const FAULT_EVENTS: &[Event] = &[
    Event::LeaderChange,
    Event::SnapshotInstalled,
    Event::Restart,
    Event::Indefinite,
    Event::StaleBehind,
    Event::MemberDead,
    Event::Upgraded,
    Event::FaultInElection,
    Event::FaultInTransfer,
    Event::FaultInAppend,
    Event::FaultInSnapshot,
    Event::FaultInMembership,
    Event::FaultInLevelRaise,
    Event::FaultInRead,
    Event::MajorityFinished,
];

/// The invariants that `gossip-check` checks in a simulated history. Each needs at least one comparison.
pub const JUDGED: [&str; 10] = ["S1", "S2", "S3", "S4", "S5", "S6", "S7", "S8", "L", "G1"];

/// The coverage of one run. Faults, reasons and events are bit sets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunCoverage {
    faults: u64,
    reasons: u64,
    events: u64,
    /// The names of the operations that took effect.
    pub operations: BTreeSet<&'static str>,
}

impl RunCoverage {
    /// Marks that this fault took effect.
    pub fn fault(&mut self, fault: Fault) {
        self.faults |= 1 << fault as u32;
    }

    /// Marks that a call failed for this reason.
    ///
    /// # Panics
    /// If the reason is unknown, because coverage would not count it.
    pub fn reason(&mut self, reason: &str) {
        let place = REASONS.iter().position(|known| *known == reason);
        self.reasons |= 1 << place.unwrap_or_else(|| panic!("{reason} is not in the table of reasons"));
    }

    /// Marks that this event happened.
    pub fn event(&mut self, event: Event) {
        self.events |= 1 << event as u32;
    }
}

/// The number of runs that covered each fault, error reason and event.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    runs: u64,
    counts: BTreeMap<(Kind, &'static str), u64>,
}

/// The sections of the coverage table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A fault that took effect.
    Fault,
    /// An error reason.
    Reason,
    /// A rare event.
    Event,
}

impl Coverage {
    /// Counts one more run.
    pub fn add(&mut self, reach: &RunCoverage) {
        self.runs += 1;
        let mut count = |kind, name, bits: u64, place: usize| {
            *self.counts.entry((kind, name)).or_default() += bits >> place & 1;
        };
        Fault::ALL.iter().for_each(|&f| count(Kind::Fault, f.name(), reach.faults, f as usize));
        (0..).zip(REASONS.iter()).for_each(|(place, reason)| count(Kind::Reason, reason, reach.reasons, place));
        Event::ALL.iter().for_each(|&e| count(Kind::Event, e.name(), reach.events, e as usize));
    }

    /// Adds another thread's counts.
    pub fn merge(&mut self, other: &Coverage) {
        self.runs += other.runs;
        for (what, count) in &other.counts {
            *self.counts.entry(*what).or_default() += count;
        }
    }

    /// The number of runs counted.
    pub fn runs(&self) -> u64 {
        self.runs
    }

    /// The rows of the table: kind, name, and the number of runs that covered it.
    pub fn lines(&self) -> impl Iterator<Item = (Kind, &'static str, u64)> {
        self.counts.iter().map(|(&(kind, name), &count)| (kind, name, count))
    }

    /// Faults that took effect although this fault level excludes them.
    pub fn foreign(&self, level: Level) -> Vec<&'static str> {
        let exists = |name: &str| level.faults().iter().any(|fault| fault.name() == name);
        let reached = self.lines().filter(|&(kind, name, count)| kind == Kind::Fault && count > 0 && !exists(name));
        reached.map(|(_, name, _)| name).collect()
    }

    /// The items that runs at this fault level should cover, but none did.
    pub fn missing(&self, level: Level) -> Vec<&'static str> {
        let due = |kind, name: &str| match kind {
            Kind::Fault => level.faults().iter().any(|fault| fault.name() == name),
            Kind::Reason => level != Level::NoFaults || !FAULT_REASONS.contains(&name),
            Kind::Event => level != Level::NoFaults || !FAULT_EVENTS.iter().any(|event| event.name() == name),
        };
        self.lines().filter(|&(kind, name, count)| count == 0 && due(kind, name)).map(|(_, name, _)| name).collect()
    }
}
