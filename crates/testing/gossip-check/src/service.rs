//! A model of the service, written from the `.proto` files and the manual alone. It predicts the response to each log
//! entry.
//!
//! The model predicts rejections too. Histories do not record the cluster level (format version), which determines the shard that
//! a claim is granted. Without the cluster level, any free shard is accepted.

mod check;
mod encoding;
pub mod request;
mod run;
mod shape;
mod shard;

use std::collections::{HashMap, VecDeque};

pub use check::{Checked, Mismatch, Response, same, wrong};
pub use encoding::{Missing, record};
pub use request::{
    Answer, Bytes, Cursor, Grant, Id, LeaseId, Mutation, NewShard, Range, Refusal, Request, Root, RunView, Status,
    Write,
};
pub use run::{Expected, Run};
pub use shard::{Lease, Moment, Shard};

pub(crate) use check::{broken_by, tested_invariants};
pub(crate) use encoding::{read_bytes, read_cursor, read_range};
pub(crate) use run::{ANSWER_BYTES, ANSWERS};

use run::Entry;

/// The number of deletions that are retained per tenant, to deduplicate retries.
const DELETIONS: usize = 1_024;

/// A tenant's quotas. The defaults are the service's.
#[derive(Clone, Copy, Debug)]
pub struct Quotas {
    pub runs: usize,
    pub shards: u64,
}

impl Default for Quotas {
    fn default() -> Self {
        Quotas { runs: 10_000, shards: 1_000_000 }
    }
}

/// All tenants.
#[derive(Clone, Debug, Default)]
pub struct Service {
    tenants: HashMap<Id, Tenant>,
    quotas: Quotas,
}

#[derive(Clone, Debug, Default)]
struct Tenant {
    runs: HashMap<Id, Run>,
    shards: u64,
    /// The highest fence of the runs that were deleted.
    floor: u64,
    deletions: VecDeque<(Request, u64)>,
}

/// A log entry with a mutation.
#[derive(Clone, Copy, Debug)]
pub struct Logged<'a> {
    pub index: u64,
    pub at: Moment,
    pub request: &'a Request,
    /// The shard that a claim was granted, if a response reports it.
    pub claimed: Option<&'a str>,
    /// Whether claims rotate through the shards. If set, the model predicts which shard a claim gets.
    pub rotates_claims: Option<bool>,
}

/// The state needed to undo an entry.
#[derive(Clone, Debug)]
pub enum UndoState {
    /// The target or granted shard, and the number of the next child.
    Shard(Id, Shard, u64),
    /// The whole run, if there was one.
    Run(Option<Box<Run>>),
}

impl Service {
    /// An empty service with these quotas.
    pub fn new(quotas: Quotas) -> Self {
        Service { quotas, ..Service::default() }
    }

    /// Every run, with its tenant name and run name.
    pub fn runs(&self) -> impl Iterator<Item = ([&Id; 2], &Run)> {
        self.tenants.iter().flat_map(|(tenant, of)| of.runs.iter().map(move |(run, of)| ([tenant, run], of)))
    }

    /// Every shard, with its tenant name, run name and shard name.
    pub fn shards(&self) -> impl Iterator<Item = ([&Id; 3], &Shard)> {
        self.runs()
            .flat_map(|([tenant, run], of)| of.shards.iter().map(move |(name, shard)| ([tenant, run, name], shard)))
    }

    /// Saves the state that an entry is about to change.
    pub fn before(&self, logged: &Logged<'_>) -> UndoState {
        let run = self.run(&logged.request.tenant, &logged.request.run);
        let named = logged.request.mutation.shard().map(|shard| &shard[..]).or(logged.claimed);
        match run.zip(named).and_then(|(run, named)| Some((run, run.shards.get_key_value(named)?))) {
            Some((run, (name, shard))) => UndoState::Shard(name.clone(), shard.clone(), run.children()),
            None => UndoState::Run(run.cloned().map(Box::new)),
        }
    }

    /// Undoes the last entry, unless it was a deletion.
    pub fn undo(&mut self, logged: &Logged<'_>, before: UndoState) {
        let Some(tenant) = self.tenants.get_mut(&logged.request.tenant) else { return };
        let run = tenant.runs.remove(&logged.request.run);
        let after = run.as_ref().map_or(0, |run| run.shards.len() as u64);
        let run = match (before, run) {
            (UndoState::Run(run), _) => run.map(|run| *run),
            (UndoState::Shard(name, shard, children), Some(mut run)) => {
                run.undo(&logged.request.op_id, name, shard, children);
                Some(run)
            }
            (UndoState::Shard(..), None) => None,
        };
        tenant.shards -= after;
        if let Some(run) = run {
            tenant.shards += run.shards.len() as u64;
            tenant.runs.insert(logged.request.run.clone(), run);
        }
    }

    /// The outcome that the mutation must have.
    pub fn expected(&self, logged: &Logged<'_>) -> Expected {
        let request = logged.request;
        let malformed = request.mutation.malformed();
        if !malformed.is_empty() {
            return Expected::Refused(malformed);
        }
        let Some(tenant) = self.tenants.get(&request.tenant) else { return expected_without_run(request) };
        if request.mutation == Mutation::DeleteRun {
            return tenant.expected_deletion(request);
        }
        match (tenant.runs.get(&request.run), &request.mutation) {
            (Some(run), _) => run.expected(&tenant.entry(logged, self.quotas), request),
            (None, Mutation::CreateRun { .. }) if tenant.runs.len() >= self.quotas.runs => {
                Expected::Refused(vec!["limit-exceeded"])
            }
            _ => expected_without_run(request),
        }
    }

    /// Applies a mutation whose outcome is [`Expected::New`].
    pub fn execute(&mut self, logged: &Logged<'_>) -> Answer {
        let request = logged.request;
        let tenant = self.tenants.entry(request.tenant.clone()).or_default();
        if request.mutation == Mutation::DeleteRun {
            tenant.delete(logged.index, request);
            return Answer::Deleted;
        }
        let entry = tenant.entry(logged, self.quotas);
        let Some(run) = tenant.runs.get_mut(&request.run) else {
            let run = Run::created(logged.index, request);
            let view = run.view();
            tenant.runs.insert(request.run.clone(), run);
            return Answer::Run(view);
        };
        let before = run.shards.len();
        let answer = run.execute(&entry, request);
        tenant.shards += (run.shards.len() - before) as u64;
        answer
    }

    pub fn run(&self, tenant: &str, run: &str) -> Option<&Run> {
        self.tenants.get(tenant)?.runs.get(run)
    }

    pub fn run_mut(&mut self, tenant: &str, run: &str) -> Option<&mut Run> {
        self.tenants.get_mut(tenant)?.runs.get_mut(run)
    }
}

fn expected_without_run(request: &Request) -> Expected {
    let creates = matches!(request.mutation, Mutation::CreateRun { .. });
    (!creates).then_some("run-not-found").into()
}

impl Tenant {
    fn entry<'a>(&self, logged: &Logged<'a>, quotas: Quotas) -> Entry<'a> {
        let Logged { index, at, claimed, rotates_claims, .. } = *logged;
        let room = quotas.shards.saturating_sub(self.shards);
        Entry { index, at, claimed, rotates_claims, floor: self.floor, room }
    }

    fn expected_deletion(&self, request: &Request) -> Expected {
        // Check this first, because a run with the same name may have been created since.
        if let Some((first, at)) = self.deletions.iter().find(|(first, _)| first.op_id == request.op_id) {
            let same = first == request;
            return if same {
                Expected::Repeated(Answer::Deleted, *at)
            } else {
                Expected::Refused(vec!["op-id-conflict"])
            };
        }
        match self.runs.get(&request.run) {
            None => Some("run-not-found"),
            Some(run) if run.knows(&request.op_id) => Some("op-id-conflict"),
            Some(run) => run.status.refuses(&request.mutation),
        }
        .into()
    }

    fn delete(&mut self, index: u64, request: &Request) {
        let Some(run) = self.runs.remove(&request.run) else { return };
        self.floor = run.shards.values().map(|shard| shard.fence).chain([self.floor]).max().unwrap_or(0);
        self.shards -= run.shards.len() as u64;
        self.deletions.push_back((request.clone(), index));
        if self.deletions.len() > DELETIONS {
            self.deletions.pop_front();
        }
    }
}
