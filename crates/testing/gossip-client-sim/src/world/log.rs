//! Records the entries that the nodes apply, and the requests that reach them.

use std::cell::RefCell;
use std::collections::BTreeMap;

use gossip_core::coordination::{Answer, Command, Op, OpId, Rejection, Stamp};
use gossip_proto::errors::ErrorDetail;
use gossip_testkit::contract::difference;
use tonic::Status;

use super::findings::Finding;
use super::hosts::{self, Host};
use super::rules::Rule;
use super::time::{Millis, now};

pub(crate) type Outcome = Result<Answer, Rejection>;

/// The tenant whose calls are in the history.
pub(crate) const RECORDED_TENANT: &str = "default";

thread_local! {
    pub(crate) static LOG: RefCell<Log> = RefCell::default();
}

/// An applied log entry.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// When the first node applied it.
    pub(crate) at: Millis,
    pub(crate) by: Host,
    pub(crate) stamp: Stamp,
    pub(crate) command: Command,
    pub(crate) outcome: Outcome,
    /// Whether it changed the state. A rejection or a retry does not.
    pub(crate) took_effect: bool,
}

impl Entry {
    /// When the lease from this grant or renewal expires, unless it is renewed or the leader changes.
    pub(crate) fn expiry(&self) -> Option<Millis> {
        match self.command.op {
            Op::Acquire { lease_ms, .. }
            | Op::Claim { lease_ms, .. }
            | Op::Lock { lease_ms, .. }
            | Op::Renew { lease_ms, .. } => Some(self.at + lease_ms),
            _ => None,
        }
    }
}

/// The requests with one op id that reached a node.
#[derive(Clone, Debug)]
pub(crate) struct Attempts {
    pub(crate) command: Command,
    pub(crate) received: Vec<Millis>,
    /// When a node sent a definite error.
    pub(crate) rejected: Vec<Millis>,
}

/// An attempt of a guard's renewal, whether or not it arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SentRenewal {
    pub(crate) at: Millis,
    pub(crate) from: Host,
    pub(crate) to: Host,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    pub(crate) entries: BTreeMap<u64, Entry>,
    pub(crate) attempts: BTreeMap<OpId, Attempts>,
    pub(crate) renewals: Vec<SentRenewal>,
    /// Describes the first entry that two nodes applied differently.
    pub(crate) difference: Option<Finding>,
}

impl Log {
    /// The highest index that any node has applied.
    pub(crate) fn newest(&self) -> u64 {
        self.entries.keys().next_back().copied().unwrap_or(0)
    }

    /// The entries that changed this run of the recorded tenant.
    pub(crate) fn changes_of(&self, run: &str) -> impl Iterator<Item = (u64, &Entry)> {
        let is_change = move |entry: &Entry| {
            entry.took_effect && entry.command.tenant.as_str() == RECORDED_TENANT && entry.command.run.as_str() == run
        };
        self.entries.iter().filter(move |(_, entry)| is_change(entry)).map(|(index, entry)| (*index, entry))
    }

    /// The number of mutations that reached any node after `from`, including retries.
    pub(crate) fn requests_since(&self, from: Millis) -> usize {
        self.attempts.values().flat_map(|attempts| &attempts.received).filter(|at| **at > from).count()
    }
}

pub(super) fn record_entry(index: u64, stamp: Stamp, command: &Command, outcome: &Outcome, effect: u64) {
    LOG.with_borrow_mut(|log| {
        let took_effect = effect == index;
        let (by, _) = hosts::current().expect("a node is running");
        let entry = || Entry { at: now(), by, stamp, command: command.clone(), outcome: outcome.clone(), took_effect };
        let first = log.entries.entry(index).or_insert_with(entry);
        if first.command.op_id != command.op_id || first.stamp != stamp {
            let describe = || format!("the committed entry {index} of {} was replaced by {command:?}", first.by.name());
            log.difference.get_or_insert_with(|| Finding::new(Rule::EntryReplaced, describe()));
        } else if first.outcome != *outcome {
            let describe =
                || format!("for entry {index}, {}, as on {}", difference(outcome, &first.outcome), first.by.name());
            log.difference.get_or_insert_with(|| Finding::new(Rule::OutcomesDiffer, describe()));
        }
    });
}

pub(super) fn record_request(command: &Command) {
    let first = || Attempts { command: command.clone(), received: Vec::new(), rejected: Vec::new() };
    LOG.with_borrow_mut(|log| log.attempts.entry(command.op_id).or_insert_with(first).received.push(now()));
}

pub(crate) fn record_renewal(address: &str) {
    let (from, _) = hosts::current().expect("a client is running");
    let name = address.split(':').next().unwrap_or_default();
    let to = Host::at(turmoil::lookup(name));
    LOG.with_borrow_mut(|log| log.renewals.push(SentRenewal { at: now(), from, to }));
}

pub(super) fn record_error(op_id: &str, error: &Status) {
    LOG.with_borrow_mut(|log| {
        if let Ok(op_id) = u128::from_str_radix(op_id, 16)
            && let Some(attempts) = log.attempts.get_mut(&OpId(op_id))
            && ErrorDetail::from_status(error).definite
        {
            attempts.rejected.push(now());
        }
    });
}
