//! The time bounds of guarantees A1 to A5, and their formulas, as the manual states them.
//!
//! The history checker and both simulators use them. Each tier finds out by itself which faults were active.
//! A bound depends only on injected faults and on constants, never on what the service reports.

use std::time::Duration;

use strum::VariantArray;

/// A time that a guarantee limits, while a majority is healthy and connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum Bound {
    /// A1: until a write is acknowledged. It includes an election.
    Write,
    /// A1: until a leader with a slow disk is replaced.
    Handover,
    /// A2: from the end of a node's fault until it serves and has caught up.
    Recovery,
    /// A3: until a queued caller gets a free shard, or a watcher sees a change.
    Wait,
    /// A4: until a node that cannot keep up stops being ready.
    Readiness,
    /// A5: from the end of a fault until the last election that it may cause.
    Settling,
}

/// A reason for which a bound grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum Excuse {
    /// The milliseconds that a client waits for a silent node. The bounds include the first such node.
    SilentNode,
    /// The election timeouts in a change of leader: two until the first vote, and twice that if the vote fails.
    ElectionTimeouts,
    /// The syncs that a write may wait for: its own, the previous write's, and two for replacing a journal segment.
    WriteSyncs,
    /// The syncs of three writes: a grant to a cancelled caller, a rejection because of it, and the grant itself.
    WaitSyncs,
    /// The syncs to open the data folder, record the start at the peers, elect a leader and install a snapshot.
    RecoverySyncs,
    /// The syncs of the candidate's vote, the other votes and the leader's first entry, in each of two rounds.
    ElectionSyncs,
    /// The round trips between nodes that a write may need.
    WriteRoundTrips,
    /// The round trips between nodes that a wait or a recovery may need.
    LongRoundTrips,
    /// The round trips between nodes that an election adds.
    ElectionRoundTrips,
    /// The milliseconds by which a client may end a wait early, because it does not queue again for a shorter time.
    EarlyEnd,
    /// The milliseconds until a new node that has caught up knows that it votes, while all nodes are reachable.
    Promotion,
}

impl Excuse {
    /// In the unit that its description names.
    pub fn amount(self) -> u32 {
        match self {
            Excuse::SilentNode => 1_000,
            Excuse::ElectionTimeouts => 6,
            Excuse::WriteSyncs => 4,
            Excuse::WaitSyncs => 12,
            Excuse::RecoverySyncs => 24,
            Excuse::ElectionSyncs => 6,
            Excuse::WriteRoundTrips => 4,
            Excuse::LongRoundTrips => 8,
            Excuse::ElectionRoundTrips => 8,
            Excuse::EarlyEnd => 1_000,
            Excuse::Promotion => 2_000,
        }
    }

    /// For an amount in milliseconds.
    pub fn length(self) -> Duration {
        Duration::from_millis(self.amount().into())
    }
}

/// The injected faults during one delay. The default is none.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it holds a function")]
pub struct Faults<'a> {
    /// The nodes from which a client gets no response. It is 0 for a delay that is observed at a node.
    pub silent_nodes: usize,
    /// Whether a fault may have caused an election. Slow disks alone are no reason for one.
    pub may_elect: bool,
    /// The time that this many consecutive syncs can have lost on the slowest disk of the majority.
    pub disk_time: &'a dyn Fn(u32) -> Duration,
    /// The longest round trip on uniformly slow links.
    pub round_trip: Duration,
    /// The time that narrow links need for the queued data.
    pub transfer_time: Duration,
    /// By how much the nodes' election timeout exceeds the default.
    pub extra_election_timeout: Duration,
    /// The time that a slow clock has lost at a node that is behind. The node keeps its watchers for that much longer.
    pub lost_time: Duration,
}

impl Default for Faults<'_> {
    fn default() -> Self {
        Faults {
            silent_nodes: 0,
            may_elect: false,
            disk_time: &|_| Duration::ZERO,
            round_trip: Duration::ZERO,
            transfer_time: Duration::ZERO,
            extra_election_timeout: Duration::ZERO,
            lost_time: Duration::ZERO,
        }
    }
}

impl Bound {
    /// The bound without any fault, and with default flags.
    pub fn base(self) -> Duration {
        Duration::from_secs(match self {
            Bound::Write | Bound::Wait | Bound::Readiness | Bound::Settling => 3,
            Bound::Recovery => 5,
            Bound::Handover => 15,
        })
    }

    /// The bound under these faults.
    pub fn under(self, faults: &Faults<'_>) -> Duration {
        let usual = self.base() + faults.extra_election_timeout * Excuse::ElectionTimeouts.amount();
        let of_election = |excuse: Excuse| if faults.may_elect { excuse.amount() } else { 0 };
        let election_syncs = of_election(Excuse::ElectionSyncs);

        let (syncs, round_trips) = match self {
            Bound::Write => (Excuse::WriteSyncs.amount() + election_syncs, Excuse::WriteRoundTrips),
            Bound::Wait => (Excuse::WaitSyncs.amount() + election_syncs, Excuse::LongRoundTrips),
            Bound::Recovery => (Excuse::RecoverySyncs.amount(), Excuse::LongRoundTrips),
            Bound::Handover | Bound::Readiness | Bound::Settling => return usual,
        };
        let latency = faults.round_trip * (round_trips.amount() + of_election(Excuse::ElectionRoundTrips));
        let client_timeouts = Excuse::SilentNode.length() * faults.silent_nodes.saturating_sub(1) as u32;
        let lost_time = if self == Bound::Wait { faults.lost_time } else { Duration::ZERO };

        usual + (faults.disk_time)(syncs) + latency + faults.transfer_time + client_timeouts + lost_time
    }
}
