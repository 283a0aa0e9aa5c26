//! The model's requests and responses.

use std::sync::Arc;

/// The name of a tenant, run, shard or worker, or an op id.
pub type Id = Arc<str>;

/// A key, token or metadata. Keys are ordered by their bytes.
pub type Bytes = Arc<[u8]>;

/// The keys from `start` up to, but not including, `end`. An empty bound is unlimited.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Range {
    pub start: Bytes,
    pub end: Bytes,
}

/// A shard's progress marker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cursor {
    pub key: Bytes,
    pub token: Bytes,
}

/// Identifies a lease. Every write under the lease includes it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LeaseId {
    pub shard: Id,
    pub worker: Id,
    pub fence: u64,
}

/// A shard to register.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Root {
    pub shard: Id,
    pub range: Range,
    pub metadata: Bytes,
}

/// An item of a pool, or the name of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Item {
    /// The name that the service derives from the bytes.
    pub shard: Id,
    pub bytes: Bytes,
}

/// New quotas. An absent number leaves a quota unchanged, and 0 restores its default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct QuotaChange {
    /// Whether `bytes`, `shards` and `runs` apply to the request's tenant, or to every tenant that has none of its own.
    pub is_for_tenant: bool,
    pub cluster_bytes: Option<u64>,
    pub bytes: Option<u64>,
    pub shards: Option<u64>,
    pub runs: Option<u64>,
}

/// A mutation request. A retry is equal to the original.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    pub tenant: Id,
    pub run: Id,
    pub op_id: Id,
    pub mutation: Mutation,
}

/// The operation of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Mutation {
    CreateRun { metadata: Bytes },
    Register { shards: Vec<Root>, start: bool },
    StartRun,
    CompleteRun,
    FailRun { reason: Id },
    CancelRun { reason: Id },
    DeleteRun,
    Acquire { shard: Id, worker: Id, lease_ms: u64 },
    Claim { worker: Id, lease_ms: u64 },
    Unpark { shard: Id },
    SetRunLimit { limit: Option<u64> },
    Skip { shard: Id },
    Write(LeaseId, Write),
    SetRunRetention { retention_ms: Option<u64> },
    SetQuotas(QuotaChange),
    Tick { default_quota: u64, is_disk_low: bool },
    CreatePool { metadata: Bytes, items: Vec<Item> },
    AddItems { items: Vec<Item> },
    RemoveItems { items: Vec<Item> },
    JoinPool { worker: Id, lease_ms: u64, capacity: Option<u64> },
    LeavePool { worker: Id },
    Lock { name: Item, worker: Id, lease_ms: u64 },
}

/// An operation under a lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Write {
    Renew { lease_ms: u64 },
    Checkpoint(Cursor),
    Release,
    Complete(Option<Cursor>),
    Park { reason: Id },
    SplitReplace { cuts: Vec<Bytes> },
    SplitResidual { at: Bytes },
    ReportItem { reason: Id },
}

/// The status of a run or a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    /// The run accepts new shards. Runs only.
    Open,
    Active,
    /// The shard is set aside until it is unparked. Shards only.
    Parked,
    Done,
    /// The shard was replaced by its children. Shards only.
    Split,
    /// The run ended as failed. Runs only.
    Failed,
    Cancelled,
}

/// The result of a successful mutation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The run after the mutation.
    Run(RunView),
    Deleted,
    Granted(Grant),
    Renewed {
        granted: u64,
        deadline: u64,
    },
    /// A success without data.
    Done,
    Unparked {
        fence: u64,
    },
    Replaced(Vec<NewShard>),
    Split(NewShard),
}

/// A run's status, and its number of active, parked, done, split and cancelled shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunView {
    pub status: Status,
    pub roots: u64,
    pub counts: [u64; 5],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub shard: Id,
    pub worker: Id,
    pub fence: u64,
    /// The grant time, in milliseconds on the lease clock, like all times in the model.
    pub granted: u64,
    pub deadline: u64,
    pub range: Range,
    pub cursor: Option<Cursor>,
    pub metadata: Bytes,
}

/// A shard created by a split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewShard {
    pub shard: Id,
    pub range: Range,
}

/// Why a mutation is rejected: a reason from the service's error table, in lower case with dashes.
pub type Refusal = &'static str;

/// The outcome that a mutation must have.
#[derive(Clone, Debug)]
pub enum Expected {
    /// The mutation is rejected for one of these reasons. Their order is unspecified.
    Refused(Vec<Refusal>),
    /// The mutation is a retry, and gets the original response from the given log entry.
    Repeated(Answer, u64),
    /// The mutation takes effect.
    New,
}

impl From<Option<Refusal>> for Expected {
    fn from(refused: Option<Refusal>) -> Self {
        refused.map_or(Expected::New, |why| Expected::Refused(vec![why]))
    }
}

impl From<Vec<Refusal>> for Expected {
    fn from(refused: Vec<Refusal>) -> Self {
        if refused.is_empty() { Expected::New } else { Expected::Refused(refused) }
    }
}

impl Cursor {
    /// The size of the key and the token.
    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.token.len()
    }
}

impl Item {
    /// The shard that stands for the item.
    pub(super) fn root(&self) -> Root {
        let bound = |last: u8| [self.shard.as_bytes(), &[last]].concat().into();
        Root {
            shard: self.shard.clone(),
            range: Range { start: bound(0), end: bound(1) },
            metadata: self.bytes.clone(),
        }
    }
}

impl Range {
    /// The size of both keys.
    pub(super) fn bytes(&self) -> usize {
        self.start.len() + self.end.len()
    }

    pub fn owns(&self, key: &[u8]) -> bool {
        *self.start <= *key && (self.end.is_empty() || *key < *self.end)
    }

    /// Whether a split at this key leaves keys on both sides.
    pub fn is_cut_at(&self, at: &[u8]) -> bool {
        *self.start < *at && self.owns(at)
    }
}

impl Status {
    pub const ALL: [Status; 7] =
        [Status::Open, Status::Active, Status::Parked, Status::Done, Status::Split, Status::Failed, Status::Cancelled];

    /// The shard statuses, in the order of [`RunView::counts`].
    pub const OF_SHARDS: [Status; 5] = [Status::Active, Status::Parked, Status::Done, Status::Split, Status::Cancelled];

    /// Whether this status is final.
    pub fn is_over(self) -> bool {
        !matches!(self, Status::Open | Status::Active | Status::Parked)
    }

    pub fn name(self) -> &'static str {
        match self {
            Status::Open => "open",
            Status::Active => "active",
            Status::Parked => "parked",
            Status::Done => "done",
            Status::Split => "split",
            Status::Failed => "failed",
            Status::Cancelled => "cancelled",
        }
    }
}

impl Mutation {
    /// The name used in histories.
    pub fn name(&self) -> &'static str {
        match self {
            Mutation::CreateRun { .. } => "create-run",
            Mutation::Register { .. } => "register",
            Mutation::StartRun => "start-run",
            Mutation::CompleteRun => "complete-run",
            Mutation::FailRun { .. } => "fail-run",
            Mutation::CancelRun { .. } => "cancel-run",
            Mutation::DeleteRun => "delete-run",
            Mutation::Acquire { .. } => "acquire",
            Mutation::Claim { .. } => "claim",
            Mutation::Unpark { .. } => "unpark",
            Mutation::SetRunLimit { .. } => "set-run-limit",
            Mutation::Skip { .. } => "skip",
            Mutation::Write(_, write) => match write {
                Write::Renew { .. } => "renew",
                Write::Checkpoint(_) => "checkpoint",
                Write::Release => "release",
                Write::Complete(_) => "complete",
                Write::Park { .. } => "park",
                Write::SplitReplace { .. } => "split-replace",
                Write::SplitResidual { .. } => "split-residual",
                Write::ReportItem { .. } => "report-item",
            },
            Mutation::SetRunRetention { .. } => "set-run-retention",
            Mutation::SetQuotas(_) => "set-quotas",
            Mutation::Tick { .. } => "tick",
            Mutation::CreatePool { .. } => "create-pool",
            Mutation::AddItems { .. } => "add-items",
            Mutation::RemoveItems { .. } => "remove-items",
            Mutation::JoinPool { .. } => "join-pool",
            Mutation::LeavePool { .. } => "leave-pool",
            Mutation::Lock { .. } => "lock",
        }
    }

    /// The target shard, if the mutation has one.
    pub fn shard(&self) -> Option<&Id> {
        match self {
            Mutation::Acquire { shard, .. } | Mutation::Unpark { shard } | Mutation::Skip { shard } => Some(shard),
            Mutation::Write(held, _) => Some(&held.shard),
            Mutation::CreateRun { .. }
            | Mutation::Register { .. }
            | Mutation::StartRun
            | Mutation::CompleteRun
            | Mutation::FailRun { .. }
            | Mutation::CancelRun { .. }
            | Mutation::DeleteRun
            | Mutation::Claim { .. }
            | Mutation::SetRunLimit { .. }
            | Mutation::SetRunRetention { .. }
            | Mutation::SetQuotas(_)
            | Mutation::Tick { .. }
            | Mutation::CreatePool { .. }
            | Mutation::AddItems { .. }
            | Mutation::RemoveItems { .. }
            | Mutation::JoinPool { .. }
            | Mutation::LeavePool { .. }
            | Mutation::Lock { .. } => None,
        }
    }
}
