//! The clients' calls and observations.

use std::fmt::Debug;

use gossip_check::model::{Answer, Request};
use gossip_client::{Error, LeaseRef, LogPlace, Lost, ShardInfo};
use gossip_core::coordination::OpId;
use gossip_proto::errors::ErrorDetail;

use crate::world::hosts::Host;
pub(crate) use crate::world::log::RECORDED_TENANT;
use crate::world::time::Millis;

/// The time limit of a call, including its retries.
pub(crate) const DEADLINE: Millis = 5_000;

/// The tenant that exhausts the memory for requests.
pub(crate) const FLOODING_TENANT: &str = "flood";

/// Ends the name of each guard in the history.
pub(crate) const SHARD_GUARD: &str = "-shard";

/// The start of the names under which a worker holds leases that the client library manages.
pub(crate) fn guard_name(worker: usize) -> String {
    format!("w{worker}-guard")
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    pub(crate) calls: Vec<Call>,
    pub(crate) holds: Vec<Hold>,
    pub(crate) watches: Vec<Watch>,
    pub(crate) lock_calls: Vec<LockCall>,
    pub(crate) key_work: Vec<KeyWork>,
    pub(crate) denials: Vec<Denial>,
    pub(crate) stub_writes: Vec<StubWrite>,
    pub(crate) stub_watches: Vec<StubWatch>,
    pub(crate) overloads: Vec<Overload>,
    pub(crate) reads: Vec<Read>,
    pub(crate) slow_streams: Vec<SlowStream>,
}

/// An element of the record.
pub(crate) trait Event: Debug {
    fn start(&self) -> Millis;
    fn host(&self) -> Host;
}

macro_rules! events {
    ($host:path, $field:ident: $($name:ident),*) => {$(
        impl Event for $name {
            fn start(&self) -> Millis {
                self.from
            }

            fn host(&self) -> Host {
                $host(self.$field)
            }
        }
    )*};
}

events!(Host::Worker, worker: Call, Hold, Watch, LockCall, KeyWork);
events!(Host::Node, node: StubWrite, StubWatch, Overload, SlowStream);

/// A mutation, with all the attempts that the client makes for it.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) worker: usize,
    pub(crate) op_id: OpId,
    pub(crate) request: Request,
    pub(crate) wait: Millis,
    pub(crate) from: Millis,
    /// `None` if the worker cancelled the call.
    pub(crate) end: Option<CallEnd>,
}

#[derive(Clone, Debug)]
pub(crate) struct CallEnd {
    pub(crate) at: Millis,
    pub(crate) outcome: Result<Answer, Error>,
    pub(crate) place: Option<LogPlace>,
    /// The true time until which the response lets the worker rely on its lease.
    pub(crate) believed_until: Option<Millis>,
}

/// The time in which a worker relied on a guard.
#[derive(Clone, Debug)]
pub(crate) struct Hold {
    pub(crate) worker: usize,
    pub(crate) run: String,
    pub(crate) lease: LeaseRef,
    /// The fence that the holder gives to its own storage.
    pub(crate) storage_fence: u64,
    pub(crate) length: Millis,
    pub(crate) from: Millis,
    pub(crate) to: Millis,
    /// The true time until which the guard finally relied on its lease.
    pub(crate) believed_until: Millis,
    pub(crate) end: HoldEnd,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HoldEnd {
    Lost(Lost),
    /// The worker released the lease, or dropped the guard.
    GivenUp,
    Completed,
    /// The worker left the lease to expire. It had asked for a first lease of this length.
    LeftToExpire(Millis),
}

#[derive(Clone, Debug)]
pub(crate) struct Watch {
    pub(crate) worker: usize,
    pub(crate) run: String,
    pub(crate) from: Millis,
    pub(crate) to: Millis,
    /// The time and the log index of each change.
    pub(crate) seen: Vec<(Millis, u64)>,
    pub(crate) error: Option<Error>,
}

/// The time in which a worker waited for a lock.
#[derive(Clone, Debug)]
pub(crate) struct LockCall {
    pub(crate) worker: usize,
    pub(crate) lock: String,
    /// No other call uses this name.
    pub(crate) holder: String,
    pub(crate) from: Millis,
    pub(crate) to: Millis,
    pub(crate) error: Option<Error>,
}

/// The time in which a worker processed one key for `for_each`.
#[derive(Clone, Debug)]
pub(crate) struct KeyWork {
    pub(crate) worker: usize,
    pub(crate) run: String,
    pub(crate) key: &'static str,
    pub(crate) from: Millis,
    pub(crate) to: Millis,
    /// `false` if the work was dropped.
    pub(crate) is_finished: bool,
}

/// A call of the library has reported that it had no effect. Its op ids are not known to its caller.
#[derive(Clone, Debug)]
pub(crate) struct Denial {
    pub(crate) host: Host,
    pub(crate) at: Millis,
    pub(crate) effect: Effect,
    #[expect(dead_code, reason = "a violation prints it")]
    pub(crate) result: String,
}

/// The effect of a call, which no other call has.
#[derive(Clone, Debug)]
pub(crate) enum Effect {
    /// A lease for the holder with this name.
    Grant(String),
    /// A cursor with this token.
    Save(LeaseRef, Vec<u8>),
    Complete(LeaseRef),
}

impl Event for Denial {
    fn start(&self) -> Millis {
        self.at
    }

    fn host(&self) -> Host {
        self.host
    }
}

/// A write of a plain gRPC stub, which one node must serve or forward.
#[derive(Clone, Debug)]
pub(crate) struct StubWrite {
    pub(crate) node: usize,
    pub(crate) op_id: OpId,
    pub(crate) from: Millis,
    pub(crate) end: Option<(Millis, Result<(), ErrorDetail>)>,
}

/// A watch of a plain gRPC stub at one node.
#[derive(Clone, Debug)]
pub(crate) struct StubWatch {
    pub(crate) node: usize,
    pub(crate) run: String,
    pub(crate) from: Millis,
    pub(crate) to: Option<Millis>,
}

/// A node has rejected a request of the flooding tenant, for lack of memory.
#[derive(Clone, Debug)]
pub(crate) struct Overload {
    pub(crate) node: usize,
    pub(crate) from: Millis,
    pub(crate) retry_after: Millis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadKind {
    Backup,
    Run,
    Load,
    Runs,
    Shard,
    Shards,
    Summaries,
    Locks,
    Quota,
    Tenants,
}

#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) host: Host,
    /// `None` if the client chooses the nodes.
    pub(crate) node: Option<usize>,
    pub(crate) kind: ReadKind,
    /// The run of the recorded tenant that it asks about.
    pub(crate) run: String,
    pub(crate) from: Millis,
    pub(crate) to: Millis,
    /// The entry that the response must include. A linearizable read needs the newest one that any node had applied.
    pub(crate) required: u64,
    pub(crate) outcome: Result<Observed, String>,
}

impl Event for Read {
    fn start(&self) -> Millis {
        self.from
    }

    fn host(&self) -> Host {
        self.node.map_or(self.host, Host::Node)
    }
}

/// The parts of a read's response that are checked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observed {
    /// The newest entry that it includes.
    pub(crate) applied: u64,
    /// The index of the run's last change, which is 0 before its creation.
    pub(crate) changed_at: Option<u64>,
    pub(crate) shard: Option<ShardInfo>,
    /// Why a backup cannot be decoded.
    pub(crate) corruption: Option<String>,
}

/// A stream that its client has read late, and that ended without an error.
#[derive(Clone, Debug)]
pub(crate) struct SlowStream {
    pub(crate) node: usize,
    pub(crate) from: Millis,
    pub(crate) content: Content,
}

#[derive(Clone, Debug)]
pub(crate) enum Content {
    /// The log index of each change, and whether the last one ended the run.
    Watch { changes: Vec<u64>, has_end: bool, node_may_have_stopped: bool },
    /// The number of requests, and the ids of the responses.
    Pipeline { requests: u64, responses: Vec<u64> },
}
