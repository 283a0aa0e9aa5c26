//! The workers' calls and observations, made through the client's public API.

use gossip_check::service::{Answer, Request};
use gossip_client::{Error, LeaseRef, LogPlace, Lost};

use crate::environment::Millis;

/// The time limit of a call, including its retries.
pub(crate) const DEADLINE: Millis = 5_000;

#[derive(Debug, Default)]
pub(crate) struct Record {
    pub(crate) calls: Vec<Call>,
    pub(crate) holds: Vec<Hold>,
    pub(crate) watches: Vec<Watch>,
}

/// A mutation, with all the attempts that the client makes for it.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) worker: usize,
    pub(crate) op_id: u128,
    pub(crate) request: Request,
    pub(crate) wait: Millis,
    pub(crate) from: Millis,
    /// `None` if the worker cancelled the call.
    pub(crate) end: Option<CallEnd>,
}

#[derive(Debug)]
pub(crate) struct CallEnd {
    pub(crate) at: Millis,
    pub(crate) outcome: Result<Answer, Error>,
    pub(crate) place: Option<LogPlace>,
    /// The true time until which the response lets the worker rely on its lease.
    pub(crate) believed_until: Option<Millis>,
}

/// The time in which a worker relied on a guard.
#[derive(Debug)]
pub(crate) struct Hold {
    pub(crate) worker: usize,
    pub(crate) run: String,
    pub(crate) lease: LeaseRef,
    pub(crate) length: Millis,
    pub(crate) from: Millis,
    pub(crate) to: Millis,
    /// The true time until which the guard finally relied on its lease.
    pub(crate) believed_until: Millis,
    pub(crate) end: HoldEnd,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HoldEnd {
    Lost(Lost),
    /// The worker released the lease, or dropped the guard.
    GivenUp,
    Completed,
}

#[derive(Debug)]
pub(crate) struct Watch {
    pub(crate) worker: usize,
    pub(crate) run: String,
    pub(crate) from: Millis,
    pub(crate) to: Millis,
    /// The time and the log index of each change.
    pub(crate) seen: Vec<(Millis, u64)>,
    pub(crate) error: Option<Error>,
}
