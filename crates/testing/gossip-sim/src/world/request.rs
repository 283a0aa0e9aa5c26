//! The requests that simulated clients send to nodes, and their responses.

use gossip_core::consensus::{Change, Decided, NodeId, Refusal};
use gossip_core::coordination::{Answer, Command, Rejection, TenantQuery, View};

use super::queue::Nanos;
use crate::history::Position;

/// A client's request.
#[derive(Clone, Debug)]
pub(super) enum Request {
    /// A mutation that may queue for up to `wait`. `unchecked` bypasses request validation, as a different build might.
    Submit { command: Command, wait: Nanos, unchecked: bool },
    /// A read.
    Query { query: TenantQuery, stale: bool },
    /// A membership change or leadership transfer.
    Change(Change),
}

/// A node's response, or a connection error.
#[derive(Clone, Debug)]
pub(super) enum Reply {
    /// The result, with its log position unless request validation rejected it.
    Applied(Result<Answer, Rejection>, Option<Decided>),
    Read {
        applied: u64,
        view: Result<View, Rejection>,
    },
    Changed,
    Refused(Refusal),
    /// The node is down, so the request was not sent.
    Unreachable,
    /// The connection broke while the request was in flight.
    Reset,
}

/// Why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    /// A reason from the error table.
    pub(super) reason: &'static str,
    /// Whether the request certainly had no effect, and never will.
    pub(super) definite: bool,
    /// Whether a retry on another node may succeed.
    pub(super) elsewhere: bool,
    pub(super) leader: Option<NodeId>,
    /// The log position at which the request was rejected.
    pub(super) place: Option<Position>,
}

impl Failure {
    /// The caller's deadline has passed.
    pub(super) const DEADLINE: Failure =
        Failure { reason: "DEADLINE", definite: false, elsewhere: true, leader: None, place: None };
}

impl Reply {
    /// The failure, unless the request succeeded.
    pub(super) fn failure(&self) -> Option<Failure> {
        let failure =
            |reason, definite, elsewhere, leader| Failure { reason, definite, elsewhere, leader, place: None };
        Some(match self {
            Reply::Applied(Ok(_), _) | Reply::Read { view: Ok(_), .. } | Reply::Changed => return None,
            Reply::Applied(Err(why), place) => {
                Failure { place: place.map(Position::Write), ..failure(why.reason(), true, false, None) }
            }
            Reply::Read { view: Err(why), applied } => {
                let place = Some(Position::Read(*applied));
                Failure { place, ..failure(why.reason(), true, false, None) }
            }
            Reply::Refused(why) => {
                let leader = if let Refusal::NotLeader { leader } = why { *leader } else { None };
                let elsewhere = !matches!(why, Refusal::Overloaded { .. } | Refusal::BadChange { .. });
                failure(why.reason(), why.is_definite(), elsewhere, leader)
            }
            Reply::Unreachable => failure("UNREACHABLE", true, true, None),
            Reply::Reset => failure("TRANSPORT", false, true, None),
        })
    }
}
