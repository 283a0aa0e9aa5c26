//! The separate checks behind the [invariants](Invariant). Each has a row in the [table of checks](crate::table).

use strum::VariantArray;

use crate::guarantees::Invariant;

/// One check, named after what it finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, VariantArray)]
pub enum Rule {
    /// A response contradicts the model.
    Model,
    /// The replay or the search could not decide a response.
    Undecided,
    /// A starved machine explains a missed deadline.
    Starved,

    OverlappingBeliefs,
    OverlappingSection,

    SilentNode,
    UnfinishedShard,
    UnreadShard,
    UnfinishedScan,
    UnhealedFault,

    MissingReport,
    WrongFiles,
    WrongSecrets,

    DifferentViews,
    MissingEntry,
    MissingView,

    LateEntry,
    DecreasingVersion,
    FalseDeath,
    WrongAddress,

    Outage,
    SlowLeader,
    LateRecovery,
    StaysUnready,
    LateShard,
    LateChange,
    LateTimeout,
    LateFailover,
    EarlyTimeout,
    FailingWaits,
    UntestedWaits,
    ReadyWhileBehind,
    ReadyWithoutMajority,
    Election,
    UnjudgedElection,
    NoLongTransfer,

    UncheckedError,
    NeverDecided,
    TransportError,
    StoppedWorking,
    HungNode,
    MissingEvent,
    AmbiguousName,

    LockUnfinishedCommand,
    LockOvertaken,
    LockNotHeld,
    LockSharedFence,
    LockDecreasingFence,
    LockInventedElement,
    LockLostUpdate,
    LockFailedUpdate,
    LockUnavailable,

    JobUnread,
    JobLostItem,
    JobUnexpectedItem,
    JobUnreportedFailure,
    JobGoodItemFailed,
    JobRepeatedFailure,
    JobExitCode,
    JobResultOrder,
    JobResultsExitCode,
    JobExitCodeAfterSkip,

    PoolOverlap,
    PoolFence,
    PoolCursor,
    PoolNoHandover,
    PoolUnread,
    PoolKeepsStarting,
    PoolRemovedItem,
    PoolDepartedWorker,
    PoolOwnerCount,
    PoolUnevenShares,
}

impl Rule {
    /// The invariant under which a report lists its findings. `None` if that depends on the finding.
    pub fn invariant(self) -> Option<Invariant> {
        use Invariant::*;
        use Rule::*;

        Some(match self {
            Model | Starved => return None,
            Undecided => L,
            OverlappingBeliefs | OverlappingSection | PoolOverlap => S1,
            LockUnfinishedCommand | LockOvertaken | LockNotHeld => S1,
            LockSharedFence | LockDecreasingFence | PoolFence => S2,
            LockInventedElement | LockLostUpdate | LockFailedUpdate => S2,
            JobLostItem | JobUnexpectedItem | JobUnreportedFailure | JobRepeatedFailure => S4,
            JobExitCode | JobResultOrder | JobResultsExitCode | JobExitCodeAfterSkip => S4,
            SilentNode | UnfinishedShard | UnreadShard | UnfinishedScan | UnhealedFault => S6,
            LockUnavailable | JobUnread | JobGoodItemFailed | PoolNoHandover | PoolUnread | PoolKeepsStarting => S6,
            PoolRemovedItem | PoolDepartedWorker | PoolOwnerCount | PoolUnevenShares => S6,
            PoolCursor => S7,
            MissingReport | WrongFiles | WrongSecrets => S9,
            DifferentViews | MissingEntry | MissingView => G1,
            LateEntry | DecreasingVersion | FalseDeath | WrongAddress => G2,
            Outage | SlowLeader => A1,
            LateRecovery | StaysUnready => A2,
            LateShard | LateChange | LateTimeout | LateFailover | EarlyTimeout | FailingWaits | UntestedWaits => A3,
            ReadyWhileBehind | ReadyWithoutMajority => A4,
            Election | UnjudgedElection | NoLongTransfer => A5,
            UncheckedError | NeverDecided | TransportError | StoppedWorking | HungNode => Errors,
            MissingEvent => Faults,
            AmbiguousName => Names,
        })
    }
}
