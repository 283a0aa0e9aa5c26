//! The limits and excuses of this checker, beyond the [bounds](crate::bounds) that all tiers share.
//! Each has a row in the [table of checks](crate::table).

use strum::VariantArray;

/// A holder shortens its lease by this fraction, so that smaller clock drift cannot make two holders
/// rely on a shard at once. The checker links no product code, so this copies `gossip_client::DRIFT_MARGIN`;
/// a test compares the two. The simulator derives its clock rates from it.
pub const DRIFT_MARGIN_PPM: u64 = 100_000;

/// The time between two gossip exchanges initiated by a node, in nanoseconds.
pub const GOSSIP_ROUND_NS: i64 = 500_000_000;

/// A limit, or an excuse with an amount. Times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum Allowance {
    /// S1: the parts per million by which a clock's rate may be wrong before holders are no longer compared.
    ClockDrift,
    /// A1 to A3: large writes may take this many times as long as their bytes alone, because they share the link.
    TransferMargin,
    /// A1 to A5: the time without any fault after which a new node counts as a voter, whatever it reports.
    Joining,
    /// A1: a client that sends its next write within this time of a failure is still sending.
    RetryPause,
    /// A1 and A3: the time until a poll reports a new leader.
    LeaderReport,
    /// A1: the shortest delay of a sync for which a leader must hand over.
    SlowSync,
    /// A1: a leader must hand over only if its syncs take this many times as long as a write without faults.
    Slowdown,
    /// A3: a kind of wait was not tested if this many show nothing: all of them, or consecutive ones without a fault.
    FailedWaits,
    /// A4: how long before and after the records of a repair a node may report its earlier state.
    BufferedMessages,
    /// A4: a stall counts if it lies within this many bounds or margins of a report.
    StallReach,
    /// A5: the time that real connections need to recover from a fault.
    Reconnection,
    /// A5: how long after a delay of the machine it may still cause an election.
    AfterDelay,
    /// A5: a write tests the leader if it occupies narrow links this long. No follower waits as long for a heartbeat.
    LongTransfer,
    /// A5 and E: a fault or a delay may be recorded this long after it took effect.
    Recording,
    /// E: a kind of call does not work if none was decided among this many requests.
    UndecidedRequests,
    /// E: the same, for calls without a fault.
    UndecidedWithoutFault,
    /// E: a node or a kind of call has stopped working if this many calls in a row fail, for longer than A1 allows.
    ErrorsInARow,
    /// G2: the gossip rounds that a healthy cluster of any size may need.
    BaseRounds,
    /// G2: the further rounds for each doubling of the nodes.
    RoundsPerDoubling,
    /// G2: the rounds for each peer during a fault.
    RoundsPerPeer,
    /// G2: after a repair, nodes get this many bounds to start and reconnect.
    ReconnectionBounds,
    /// G2: the longest time from a failed probe to the verdict "dead".
    Suspicion,
    /// The most by which a stall of the machine extends a bound in a run that passes.
    Stall,
    /// If the machine stalled for more than this percentage of a period, the whole period counts as stalled.
    StalledShare,
    /// The shortest phase after the faults, in which gossip converges.
    ConvergencePhase,
    /// The longest phase after the faults.
    LongestPhase,
    /// All phases after the faults: the recovery, finishing the shards, and the final reads.
    AllPhases,
}

impl Allowance {
    /// In the unit that its description names.
    pub(crate) fn amount(self) -> i64 {
        match self {
            Allowance::ClockDrift => DRIFT_MARGIN_PPM as i64,
            Allowance::TransferMargin => 2,
            Allowance::Joining => 30_000,
            Allowance::RetryPause => 250,
            Allowance::LeaderReport => 2_000,
            Allowance::SlowSync => 100,
            Allowance::Slowdown => 3,
            Allowance::FailedWaits => 5,
            Allowance::BufferedMessages => 500,
            Allowance::StallReach => 2,
            Allowance::Reconnection => 2_000,
            Allowance::AfterDelay => 2_000,
            Allowance::LongTransfer => 500,
            Allowance::Recording => 1_000,
            Allowance::UndecidedRequests => 10,
            Allowance::UndecidedWithoutFault => 3,
            Allowance::ErrorsInARow => 4,
            Allowance::BaseRounds => 4,
            Allowance::RoundsPerDoubling => 2,
            Allowance::RoundsPerPeer => 6,
            Allowance::ReconnectionBounds => 1,
            Allowance::Suspicion => 30_000,
            Allowance::Stall => 3_000,
            Allowance::StalledShare => 25,
            Allowance::ConvergencePhase => 15_000,
            Allowance::LongestPhase => 60_000,
            Allowance::AllPhases => 180_000,
        }
    }

    /// For an amount that is a time.
    pub(crate) fn nanos(self) -> i64 {
        self.amount() * 1_000_000
    }

    /// For an amount that is a number of calls.
    pub(crate) fn count(self) -> usize {
        self.amount() as usize
    }
}

/// An excuse without an amount: a case in which a check does not apply, or applies less strictly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum Exemption {
    /// S6 and G1: the last heal op did not repair the node.
    UnhealedNode,
    /// S6: Jepsen's SSH connection failed, so it did not learn the outcome of a command on a node.
    FailedSsh,
    /// A1 to A3: a fault affects a node or a link of the majority.
    FaultInMajority,
    /// A1 and A3: clients cannot reach the leader, to which the other nodes redirect them.
    HiddenLeader,
    /// A1 and A3: a recent fault may have caused an election, which needs more syncs.
    PossibleElection,
    /// A1: a slow leader need not hand over while there is another fault.
    SecondFault,
    /// A2: a node that was removed must first receive all data.
    RemovedNode,
    /// A2: the node's next fault has a check of its own.
    NextFault,
    /// A2: the time does not count while a link is cut or the members change.
    BlockedRecovery,
    /// A2, A3 and E: a fault of any node explains an unready node, a failed wait or an error.
    AnyFault,
    /// A4: after a pause or a partition, a node first reads the messages that were buffered for it.
    Interruption,
    /// A5: the fault can cause an election.
    UnsettlingFault,
    /// E: faults, elections and load can cause the error.
    TransientError,
    /// E: the fault can keep the node from responding to a poll.
    FaultOfPolledNode,
    /// G2: messages cannot pass both ways between two nodes.
    Unreachable,
    /// G2: a node that was added during a fault may be missing from views.
    UnlistedNode,
    /// G2: a node is down until the step that restarts it has completed.
    PendingRestart,
    /// G2: an entry need not arrive if its owner has restarted since.
    EarlierProcess,
    /// G2: a version may decrease across a restart.
    VersionReset,
    /// G2: a node that never responds again may be declared dead.
    NoLaterResponse,
}

impl Exemption {
    /// Marks the condition under which the exemption applies. Every exemption is decided through this function.
    pub(crate) fn applies_if(self, condition: bool) -> bool {
        condition
    }
}

/// The gossip rounds within which a metadata update must reach every node:
/// in a healthy cluster, and in one with a fault.
///
/// The first bound is O(log n). During a fault a node may be able to reach only one peer,
/// which it picks once in n - 1 rounds on average.
/// The second bound limits the chance of a false alarm to about one in a million.
pub fn gossip_rounds(nodes: usize) -> (i64, i64) {
    let doublings = i64::from(nodes.next_power_of_two().ilog2());
    let healthy = Allowance::BaseRounds.amount() + doublings * Allowance::RoundsPerDoubling.amount();

    let peers = i64::try_from(nodes - 1).unwrap_or(i64::MAX);
    let degraded = peers.saturating_mul(Allowance::RoundsPerPeer.amount());

    (healthy, degraded)
}
