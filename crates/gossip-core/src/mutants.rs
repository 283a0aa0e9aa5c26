//! Planted bugs, which show that the tests can detect each kind of bug.
//!
//! A component holds a [`Planted`] and checks `planted.is(Mutant::X)` where the bug would be. Without the cargo feature
//! `mutants`, every check is the constant `false`.

macro_rules! mutants {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// Every planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant { $($(#[$doc])* $variant,)* }

        impl Mutant {
            /// All planted bugs, in the order of this file.
            pub const ALL: &'static [Mutant] = &[$(Mutant::$variant,)*];

            /// The value of `--mutant` that selects it.
            pub const fn name(self) -> &'static str {
                match self { $(Mutant::$variant => $name,)* }
            }
        }
    };
}

mutants! {
    /// A takeover of an expired lease keeps the old fence (violates invariant S2).
    FenceNotRaisedOnTakeover = "fence-not-raised-on-takeover",
    /// A write with a fence below the current one is accepted (violates invariant S2).
    FenceUnchecked = "fence-unchecked",
    /// An acquire is granted although a lease is live (violates invariant S1).
    AcquireIgnoresLiveLease = "acquire-ignores-live-lease",
    /// The holder's write is accepted after its deadline (violates invariant S1).
    ExpiryUnchecked = "expiry-unchecked",
    /// A lease still counts as live exactly at its deadline (violates invariant S1 at the boundary).
    ExpiryOffByOne = "expiry-off-by-one",
    /// Unpark leaves the fence as it was (violates invariant S2).
    UnparkKeepsFence = "unpark-keeps-fence",
    /// Ending a run does not raise its shards' fences (violates invariant S3).
    CancelDoesNotFence = "cancel-does-not-fence",
    /// A Done shard may be acquired again (violates invariant S3).
    DoneIsAcquirable = "done-is-acquirable",
    /// A run is completed while a shard is Active (violates invariant S3).
    CompleteRunIgnoresActive = "complete-run-ignores-active",
    /// A split loses the key at the split point (violates invariant S4).
    SplitDropsBoundary = "split-drops-boundary",
    /// A residual split assigns the parent's whole range to the sibling (violates invariant S4).
    ResidualOverlaps = "residual-overlaps",
    /// A replayed op id is applied again (violates invariant S5).
    OpLogForgotten = "op-log-forgotten",
    /// The op log is checked after the lease, so a retry after expiry is rejected (violates invariant S5).
    OpLogAfterLease = "op-log-after-lease",
    /// Different requests with the same op id are treated as one (violates invariant S5).
    OpIdConflictUnchecked = "op-id-conflict-unchecked",
    /// A cursor may move backwards (violates invariant S7).
    CursorMovesBack = "cursor-moves-back",
    /// A cursor may leave the range (violates invariant S7).
    CursorLeavesRange = "cursor-leaves-range",
    /// The first child of a split-replace starts after a key that was never checkpointed (violates invariant S7).
    SplitMovesCursor = "split-moves-cursor",
    /// A range includes its end key (violates invariant S7, in the comparison that all of the product's checks share).
    EndCountsAsInside = "end-counts-as-inside",
    /// Releasing a lease discards the cursor (violates invariant S7).
    ReleaseForgetsCursor = "release-forgets-cursor",
    /// A lease of any length is accepted (request validation).
    LeaseLengthUnchecked = "lease-length-unchecked",
    /// A run can be deleted before it has ended (violates invariant S3).
    LiveRunDeletable = "live-run-deletable",
    /// A failed run cannot be deleted (a valid request is rejected).
    FailedRunUndeletable = "failed-run-undeletable",
    /// A run that failed reads as Cancelled (violates invariant S3).
    FailedRunReadsCancelled = "failed-run-reads-cancelled",
    /// Reading an ended run returns "not found" (violates invariant S8).
    EndedRunForgotten = "ended-run-forgotten",
    /// A claim takes a shard from its tenant's first run instead of the requested run (violates invariant S4).
    RunOfClaimIgnored = "run-of-claim-ignored",
    /// A run grants one lease more than its limit (violates invariant S1).
    LimitOffByOne = "limit-off-by-one",
    /// Expired leases count towards a run's limit (a valid request is rejected).
    LimitCountsExpired = "limit-counts-expired",
    /// An Active shard can be skipped (violates invariant S3).
    ActiveShardSkippable = "active-shard-skippable",
    /// An item is deleted when it is removed, although its lease is live (violates invariant S1).
    RemovalEndsLease = "removal-ends-lease",
    /// Fences start again after a tenant's last lock was deleted (violates invariant S2).
    LockFenceRestarts = "lock-fence-restarts",
    /// The byte quotas admit new shards without counting their metadata (a request above a quota succeeds).
    QuotaIgnoresMetadata = "quota-ignores-metadata",
    /// At a ceiling, no shard is granted for the first time (an accepted run cannot finish).
    CeilingStopsRuns = "ceiling-stops-runs",
    /// A tenant's growth counts only against the cluster (one tenant stops the others).
    GrowthChargedToCluster = "growth-charged-to-cluster",
    /// A finished shard that drops its responses forgets the op ids of its grants (violates invariant S5).
    DroppedGrantForgotten = "dropped-grant-forgotten",
    /// A retention time deletes a run that has not ended (violates invariant S8).
    RetentionDeletesLiveRun = "retention-deletes-live-run",
    /// A leader proposes a command that the current cluster level does not allow (older nodes cannot decode it).
    CommandBeforeLevel = "command-before-level",
    /// The snapshot omits the op log (violates invariant S5).
    SnapshotWithoutOpLog = "snapshot-without-op-log",
    /// A restore orders each shard's op log by op id instead of age (the nodes' states differ).
    OpLogOrderLost = "oplog-order-lost",
    /// A linearizable read is answered from the local state at once (violates linearizability).
    StaleRead = "stale-read",
    /// A leader never checks its quorum, so a deposed leader keeps serving reads (violates linearizability).
    LeaseBasedRead = "lease-based-read",
    /// A repeated ReadIndex request keeps its context, so a late heartbeat response confirms newer reads (violates
    /// linearizability).
    ReadContextReused = "read-context-reused",
    /// The leader timestamps proposals with its wall clock (violates invariant S1).
    WallClockLease = "wall-clock-lease",
    /// A new leader's lease clock starts at its own uptime instead of the last applied timestamp
    /// (violates invariant S1).
    LeaseClockRestarts = "lease-clock-restarts",
    /// Messages and responses are sent before the write is durable (violates invariant S8).
    AckBeforeSync = "ack-before-sync",
    /// The vote is not persisted (a term can have two leaders).
    VoteNotPersisted = "vote-not-persisted",
    /// A proposal is acknowledged when it is appended, before it is committed (violates invariant S8).
    AckBeforeCommit = "ack-before-commit",
    /// A restart loses the last log entry although it was synced (violates invariant S8).
    RestartDropsTail = "restart-drops-tail",
    /// A queued request is granted the lease without a log entry (violates invariant S1).
    WaiterGrantedUnasked = "waiter-granted-unasked",
    /// Recovery reports a gap in a log that starts right after its snapshot (a node must recover from a crash).
    RecoverySeesAHole = "recovery-sees-a-hole",
    /// Raft batches entries onto an empty message although they are not contiguous with its index (a follower must
    /// acknowledge only entries that it has).
    EntriesJoinedUnfollowed = "entries-joined-unfollowed",
    /// A node campaigns before the snapshot that replaced its log is durable (a node must not crash).
    CampaignsWhileInstalling = "campaigns-while-installing",
    /// An empty learner is promoted to voter (a majority must have the data).
    EmptyLearnerVotes = "empty-learner-votes",
    /// A leader that commits its own removal from an earlier term keeps leading (a node must not crash).
    RemovedLeaderStays = "removed-leader-stays",
    /// A claim takes the first free shard in key order, however often it was granted (a failing shard starves the
    /// others).
    ClaimsIgnoreTurns = "claims-ignore-turns",
    /// A leader raises the cluster level without waiting for the other nodes (older nodes stop).
    LevelRaisedUnasked = "level-raised-unasked",
    /// A snapshot uses the newest format, regardless of the cluster level (older nodes stop).
    FormatBeforeLevel = "format-before-level",
    /// A restored cluster reuses the fences of the original cluster (violates invariant S2).
    RestoreKeepsFences = "restore-keeps-fences",
    /// A holder measures its lease from the response instead of from the request (violates invariant S1 on the client).
    HolderCountsFromAnswer = "holder-counts-from-answer",
    /// A simulated scanner commits a page before it is synced (violates invariant S9).
    ScanCheckpointBeforeStore = "scan-checkpoint-before-store",
    /// The report of a simulated scan includes uncommitted pages (violates invariant S9).
    ScanReportReadsOrphans = "scan-report-reads-orphans",
    /// A simulated scanner skips one file when it resumes a shard (violates invariant S9).
    ScanResumesOneKeyLate = "scan-resumes-one-key-late",
    /// A simulated scanner lists files in the wrong order (violates invariant S9).
    ScanWalksByNames = "scan-walks-by-names",
    /// A simulated scanner includes the results of a rejected checkpoint in its next page (violates invariant S9).
    ScanKeepsRefusedPage = "scan-keeps-refused-page",
    /// A disk that was rolled back to an older copy is not detected (violates invariant S8).
    SetBackUnnoticed = "set-back-unnoticed",
    /// A checksum mismatch is ignored (violates invariant S8).
    ChecksumUnchecked = "checksum-unchecked",
    /// Anti-entropy never sends other nodes' metadata (violates invariant G1).
    GossipOwnFactsOnly = "gossip-own-facts-only",
    /// A node keeps the first value that it receives for each key (violates invariant G1).
    GossipIgnoresUpdates = "gossip-ignores-updates",
    /// Pushes and exchanges are sixty times too rare (violates invariant G2).
    GossipTooRare = "gossip-too-rare",
    /// An older metadata entry overwrites a newer one (violates invariant G1).
    OlderFactOverwrites = "older-fact-overwrites",
    /// Only the driver's initial incarnation number distinguishes a node's restarts (violates invariant G1).
    LivesShareIncarnations = "lives-share-incarnations",
    /// A suspected node refutes without raising its incarnation (a healthy node is declared dead).
    RefutationKeepsIncarnation = "refutation-keeps-incarnation",
    /// A slow node does not extend its probe timeouts (it suspects healthy nodes).
    NoLocalHealth = "no-local-health",
    /// A node that was paused treats unread acks as missing (it suspects healthy nodes).
    NoStallDetection = "no-stall-detection",
    /// A relayed suspicion counts as another confirmation (confirmations must be independent).
    HearsayConfirms = "hearsay-confirms",
    /// An indirect probe's ack is ignored after its nack (a broken link causes a suspicion).
    NackForgetsHelper = "nack-forgets-helper",
    /// One node's report is enough to declare another dead (a healthy node is declared dead).
    DeathBelievedUnheard = "death-believed-unheard",
    /// Suspicions from nodes that are considered dead are accepted (a healthy node stays suspected).
    DeadAreHeard = "dead-are-heard",
    /// Confirmations do not shorten a suspicion (crashes are detected late).
    SuspicionIgnoresConfirmations = "suspicion-ignores-confirmations",
    /// A leader that is slow is never replaced (violates guarantee A1).
    SlowLeaderStays = "slow-leader-stays",
    /// A follower replaces a slow leader although it is as slow itself (violates guarantee A5).
    TakeoverUncompared = "takeover-uncompared",
    /// The election timeout does not grow on a slow network (violates guarantee A1).
    ElectionTimeoutFixed = "election-timeout-fixed",
    /// A leader counts as slow while it sends a large entry (violates guarantee A5).
    TransferTimeIgnored = "transfer-time-ignored",
    /// Heartbeats and votes queue behind entries and snapshots (violates guarantee A5).
    HeartbeatsBehindEntries = "heartbeats-behind-entries",
    /// A leader sends one entry in each round trip (exceeds the cost budget of a commit).
    StopAndWait = "stop-and-wait",
    /// The delay before reconnecting to a peer grows without limit (violates guarantee A2).
    BackoffUncapped = "backoff-uncapped",
    /// A leader stops sending to a follower that has not responded for a long time (violates guarantee A2).
    FollowerAbandoned = "follower-abandoned",
    /// A caller is queued for twice its stated time (violates guarantee A3).
    WaitEndsLate = "wait-ends-late",
    /// A caller is queued for half of its stated time (violates guarantee A3).
    WaitEndsEarly = "wait-ends-early",
    /// A waiter that is cancelled while its command is in the log leaves its queue blocked (violates guarantee A3).
    CancelBlocksQueue = "cancel-blocks-queue",
    /// After a release, waiters still sleep until the lease would have expired (violates guarantee A3).
    ReleaseWakesNoWaiter = "release-wakes-no-waiter",
    /// The interval of a watch grows with each change (violates guarantee A3).
    WatchIntervalGrows = "watch-interval-grows",
    /// A follower stays ready although the leader reports that it does not keep up (violates guarantee A4).
    ReadyWhileBehind = "ready-while-behind",
    /// Node 2 skips a fence when it creates the cluster's first run (the nodes' states differ).
    EntryAppliedDifferently = "entry-applied-differently",
    /// A lone founder with an empty folder does not wait for `gossipctl init`, and founds a second cluster (violates invariant S1).
    LoneFounderStartsAgain = "lone-founder-starts-again",
    /// A node admits a node of an earlier cluster, and stops when that one rejects it (violates invariant S6).
    OutsiderBelieved = "outsider-believed",
    /// A node serves a request that names another cluster (violates invariant S1).
    ClusterUnchecked = "cluster-unchecked",
    /// A change of the members is acknowledged before any node has stored its commit index (violates invariant S6).
    ChangeCommitNotStored = "change-commit-not-stored",
    /// A node lists a member twice (violates invariant G1).
    MemberListedTwice = "member-listed-twice",
    /// A role is valid in every tenant (caught by the test of every RPC in every role).
    TenantUnchecked = "tenant-unchecked",
}

/// The bug planted in this process, if any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted {
    #[cfg(feature = "mutants")]
    mutant: Option<Mutant>,
}

impl Planted {
    /// No bug.
    pub const NONE: Planted = Planted {
        #[cfg(feature = "mutants")]
        mutant: None,
    };

    /// Whether this bug is the planted one.
    #[cfg(feature = "mutants")]
    #[inline]
    pub fn is(self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Whether this bug is the planted one: never, in a build without the feature.
    #[cfg(not(feature = "mutants"))]
    #[inline(always)]
    pub const fn is(self, _: Mutant) -> bool {
        false
    }

    /// The bug for the state machine of the node with this Raft id.
    #[must_use]
    pub fn on_node(self, id: u64) -> Planted {
        if self.is(Mutant::EntryAppliedDifferently) && id != 2 { Planted::NONE } else { self }
    }

    /// The bug with this name, or `None` if there is none.
    #[cfg(feature = "mutants")]
    pub fn named(name: &str) -> Option<Planted> {
        Mutant::ALL.iter().copied().find(|m| m.name() == name).map(Planted::from)
    }
}

#[cfg(feature = "mutants")]
impl From<Mutant> for Planted {
    fn from(mutant: Mutant) -> Self {
        Planted { mutant: Some(mutant) }
    }
}
