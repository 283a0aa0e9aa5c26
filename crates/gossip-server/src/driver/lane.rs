//! The unit of fairness between requests.

use std::cell::Cell;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;

use gossip_core::coordination::{Command, Op, TenantId};

/// One tenant's requests of one kind. Each lane gets its own share of a node's limits and of its time,
/// so a flood delays only its own lane. The lanes of lease holders sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane(Kind, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Holder,
    Mutation,
    Read,
    Undecoded,
}

tokio::task_local! {
    /// The lane that pays for the response of the current call.
    static CURRENT: Cell<Lane>;
}

/// Whether an operation continues work that was already granted.
fn is_holder(op: &Op) -> bool {
    op.lease().is_some() || matches!(op, Op::JoinPool { .. } | Op::LeavePool { .. })
}

impl Lane {
    /// Membership changes.
    pub(crate) const CLUSTER: Lane = Lane(Kind::Holder, 0);

    /// Requests that are invalid, or that name no tenant of their caller.
    pub(crate) const UNKNOWN: Lane = Lane(Kind::Undecoded, 0);

    fn new(kind: Kind, name: impl Hash) -> Self {
        // The key is random, so a caller cannot choose a name that collides with another tenant's.
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        Lane(kind, HASHER.hash_one(name))
    }

    pub(crate) fn of_command(command: &Command) -> Self {
        Lane::new(if is_holder(&command.op) { Kind::Holder } else { Kind::Mutation }, &command.tenant)
    }

    pub(crate) fn of_read(tenant: &TenantId) -> Self {
        Lane::new(Kind::Read, tenant)
    }

    /// The lane of a request that this node has not decoded.
    /// Each RPC has its own, which keeps renewals apart from claims.
    pub(crate) fn of_rpc(tenant: &str, path: &str) -> Self {
        Lane::new(Kind::Undecoded, (tenant, path))
    }

    /// Runs one call. Its response is charged to the lane of its request to consensus.
    pub(crate) fn scope<F: Future>(call: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(Cell::new(Lane::UNKNOWN), call)
    }

    pub(super) fn make_current(self) {
        // The node's own requests have no scope, and no response to charge.
        let _ = CURRENT.try_with(|current| current.set(self));
    }

    pub(super) fn current() -> Self {
        CURRENT.try_with(Cell::get).unwrap_or(Lane::UNKNOWN)
    }
}
