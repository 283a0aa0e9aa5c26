//! The rules that the simulation checks by itself, and what they allow. Each has a row in the table of checks.

use gossip_check::guarantees::Invariant::{self, A1, A3, G1, S1, S2, S4, S5, S6, S8};
use strum::VariantArray;

/// The name under which a report lists a violation. Several rules may share one.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Id {
    Guarantee(Invariant),
    Own(&'static str),
}

impl Id {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Id::Guarantee(guarantee) => guarantee.id(),
            Id::Own(name) => name,
        }
    }
}

macro_rules! rules {
    ($($id:expr => [$($rule:ident),* $(,)?];)*) => {
        /// Each is named after what it finds.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
        pub(crate) enum Rule { $($($rule,)*)* }

        impl Rule {
            pub(crate) fn id(self) -> Id {
                use Id::{Guarantee, Own};
                match self { $($(Rule::$rule)|* => $id,)* }
            }
        }
    };
}

rules! {
    Guarantee(S1) => [BeliefOutlastsLease, HoldOutlastsLease, KeyHasTwoWorkers];
    Guarantee(S2) => [StorageFenceDoesNotRise];
    Guarantee(S4) => [KeySkipped];
    Guarantee(S5) => [UnknownOpId];
    Guarantee(S6) => [NodeNotReady, NodeNotVoter, ClientsHang, KeysStop];
    // An acknowledged entry and a granted vote are durable when the message leaves. A copy of the disk recovers what
    // was synced. A read or a backup has every entry that it must, and agrees with the log.
    Guarantee(S8) => [
        EntryReplaced,
        MessageBeforeSync,
        WrongRecovery,
        StaleRead,
        WrongStateOfRun,
        SuccessNotInLog,
        RejectionNotInLog,
    ];
    Guarantee(G1) => [MemberListedTwice];
    Guarantee(A1) => [LateResponse, LateRead];
    Guarantee(A3) => [WaitEndsEarly, LateChange, LateEndOfWatch];
    // Responses and changes are prompt and in order. An error is definite only if the nodes rejected every attempt. A
    // guard, lock or item that reports no effect has none in the log.
    Own("call") => [ForeignResponse, CallOutlastsDeadline, CallGivesUpEarly, LongRetryDelay, UnfoundedDefiniteError, DeniedEffect];
    Own("watch") => [WatchGoesBack, WatchMissesChange, WatchFails];
    // A guard warns its holder in time, and loses its lease only if outages span 45 % of it.
    Own("guard") => [
        GuardStartsExpired,
        GuardIgnoresRejection,
        GuardWarnsLate,
        GuardLosesLease,
        GuardInventsRejection,
        GuardKeepsLease,
        GuardKeepsRenewing,
    ];
    // No lease stays without a holder for over 3 s while the cluster serves.
    Own("orphan") => [GrantWithoutHolder, LeaseAfterHolder];
    // Waiters get a lock in order, and a first lease that is left to expire keeps its length.
    Own("lock") => [LockCallFails, WaiterOvertaken, MinimumHoldCut];
    // Items that fail on one worker run on the others.
    Own("pool") => [PoolStops, PoolItemsIdle];
    // A forwarded write ends promptly, and its response agrees with the log.
    Own("forward") => [StubWriteHangs, StubWriteFails, DefiniteErrorInLog];
    // A slow reader misses nothing.
    Own("reader") => [SlowWatchGoesBack, SlowWatchEndsEarly, PipelineMissesResponse, BackupUnreadable];
    // The rate of requests returns to normal after the faults.
    Own("retries") => [
        ConnectionsAtRest,
        WritesAtRest,
        RequestsAtRest,
        RetriesAfterFault,
        RetriesOnNarrowLink,
        RetriesWithoutLeader,
    ];
    // The experiments lose no lease that they must keep.
    Own("overload") => [LeasesLost, OtherTenantLosesLease, SavingItemsStop];
    // Elections do not extend a lease for ever.
    Own("idle") => [LeaseNeverExpires];
    // Limits hold, and a minority that is low on space stops nothing.
    Own("disk") => [RefusedDespiteSpace, AcceptedWithoutSpace];
    Own("memory") => [BudgetExceeded];
    Own("connections") => [DeadConnectionKept, FilesExhausted];
    // All nodes apply each entry alike, notice a difference themselves, and contain it.
    Own("replicas") => [OutcomesDiffer];
    Own("digest") => [ComparisonFails, StatesDiffer];
    Own("comparison") => [AgreementUnnoticed];
    Own("unnoticed") => [DifferenceUnnoticed];
    Own("quarantine") => [DifferingNodeServes, QuarantineStopsCluster];
    // No node exits, panics or logs an error without a cause.
    Own("node") => [NodeExits, NodeLogsError, NodeIgnoresSigterm];
    // Each step of the operator ends, and a node without this cluster's data never serves. A majority elects a leader
    // after a change or an allowed stop.
    Own("lifecycle") => [
        OutsiderServes,
        NoLeader,
        CommandKeepsFailing,
        RemovedNodeRuns,
        NodeDoesNotRejoin,
        StopNotAllowed,
        RestoreLosesRun,
    ];
    // A client stays in its cluster, follows it into a restore, and says so if another has replaced it.
    Own("identity") => [CallInOtherCluster, ClientLosesCluster];
    Own("panic") => [Panic];
    // Nothing leaks.
    Own("quiet") => [NotQuiet];
    // The contract load gets the responses that it predicts.
    Own("contract") => [ContractBroken];
    // The operator's own calls succeed.
    Own("simulation") => [OperatorFails];
    // Such a finding has the id of the guarantee that the checker names.
    Own("history") => [HistoryChecker];
}

/// An amount that the rules allow, beside those of [`gossip_check::bounds`]. It is in milliseconds, unless it says
/// otherwise. The nodes and clients cannot extend it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(crate) enum Excuse {
    /// The time for a connection, a redirect and a commit.
    RoundTrips,
    /// The longest retry delay that an overloaded node may ask for, which is 1 s, and the client's jitter.
    RetryDelay,
    /// The time in which a leader may reject writes after a request for a transfer: four election timeouts.
    Transfer,
    /// The time in which a host must stop using a dead connection. The nodes' own timeout is 2.5 s.
    /// It counts from the first use of an idle connection, and as an outage, because only a timeout can reveal one.
    DeadConnection,
    /// The timeout of a renewal that went to a node whose link was disturbed. It is at most a sixth of the lease.
    RenewalTimeout,
    /// The percentage of its lease by which a guard's warning may be late. It allows for late timers.
    LateWarning,
    /// The time for a measurement of the free space, and for the gossip about it.
    SpaceMeasurement,
    /// The bound of guarantee S6.
    Progress,
    /// The time for a pool's lease to expire, and for several surveys of its failing items.
    PoolRecovery,
    /// The interval of the nodes' comparisons, the gossip of the digests, and the wait for a majority.
    StateComparison,
    /// The time until a node exits after SIGTERM. Its own limit is 3 s.
    Shutdown,
    /// A node pings after 10 s of silence, and then waits for 20 s.
    Keepalive,
    /// The number of connections to one node that the workers and the operator keep.
    IdleClients,
    /// The number of writes to its sockets with which a worker at rest answers pings and closes streams.
    IdleWrites,
    /// The number of requests for each lease in the interval after a fault: a late renewal, and the regular one.
    RequestsAfterFault,
    /// The number of further requests for each lease after an election, which repeat a renewal or follow a redirect.
    RequestsAfterElection,
    /// The number of requests that a client may send in a second without a leader, whatever its number of leases.
    RequestsWithoutLeader,
    /// The percentage of renewals that a client may repeat on a narrow link.
    RepeatedRenewals,
    /// The time in which a connected majority must have a leader. It includes the nodes' start and a dead connection.
    Election,
    /// The time for a step of the operator, which includes its fault.
    Step,
    /// The time in which a node reacts to its removal or replacement, and `status` notices that all is well.
    Reaction,
    /// After a fault, a client asks for the members again within this time. Its pause has grown during the fault.
    ClientRetry,
    /// The same if its connection may be dead, which only its keepalive reveals.
    ClientKeepalive,
}

impl Excuse {
    pub(crate) fn amount(self) -> u64 {
        match self {
            Excuse::RoundTrips => 300,
            Excuse::RetryDelay => 1_250,
            Excuse::Transfer => 800,
            Excuse::DeadConnection => 3_000,
            Excuse::RenewalTimeout => 500,
            Excuse::LateWarning => 5,
            Excuse::SpaceMeasurement => 6_500,
            Excuse::Progress => 60_000,
            Excuse::PoolRecovery => 45_000,
            Excuse::StateComparison => 20_000,
            Excuse::Shutdown => 4_000,
            Excuse::Keepalive => 31_000,
            Excuse::IdleClients => 12,
            Excuse::IdleWrites => 20,
            Excuse::RequestsAfterFault => 2,
            Excuse::RequestsAfterElection => 1,
            Excuse::RequestsWithoutLeader => 60,
            Excuse::RepeatedRenewals => 25,
            Excuse::Election => 8_000,
            Excuse::Step => 30_000,
            Excuse::Reaction => 8_000,
            Excuse::ClientRetry => 4_000,
            Excuse::ClientKeepalive => 11_000,
        }
    }
}

/// A circumstance in which a rule does not apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(crate) enum Exemption {
    /// No majority is healthy and connected.
    NoMajority,
    /// A fault keeps the client from reaching the leader.
    HiddenLeader,
    /// A client may not know a new or moved member yet, and none of the others can name the leader.
    UnknownMember,
    /// A node has just exited, or become unusable. A client must repeat its requests there, so their limits restart.
    NewFault,
    /// A node may log errors and exit after a fault of its disk, or while it is outside the cluster.
    ExpectedFailure,
    /// A node may end a watch when it stops.
    StoppingNode,
    /// A new lock is new data, so a call may be refused for lack of space.
    NewLockRefused,
    /// A node notices by its own clock that it is behind, so a slow clock keeps its watchers there for longer.
    SlowClock,
    /// A watcher must notice each pause of its node anew.
    RepeatedPause,
    /// A request says how long its caller has waited. It loses some of that time to a delay or a skewed clock.
    DelayedWaiter,
    /// The holder has asked that its lease remain until it expires.
    LeftToExpire,
}

impl Exemption {
    /// Returns whether it applies, given its condition.
    pub(crate) fn applies(self, condition: bool) -> bool {
        condition
    }
}
