//! A model of the service, written from the `.proto` files and the manual alone. It predicts the response to each log
//! entry.
//!
//! The model predicts rejections too. Histories do not record the cluster level (format version),
//! which determines the shard that a claim is granted. Without the cluster level, any free shard is accepted.

mod capacity;
mod check;
mod encoding;
mod oplog;
mod pool;
mod quotas;
pub mod request;
mod run;
mod shape;
mod shard;
mod size;
mod trial;

pub use check::{Checked, Mismatch, Response, same, wrong};
pub use encoding::{Missing, record};
pub use quotas::{QuotaTable, Quotas};
pub use request::{
    Answer, Bytes, Cursor, Expected, Grant, Id, Item, LeaseId, Mutation, NewShard, QuotaChange, Range, Refusal,
    Request, Root, RunView, Status, Write,
};
pub use run::{Kind, Member, Run};
pub use shard::{Lease, Moment, Shard};

pub(crate) use check::broken_by;
pub(crate) use encoding::{read_bytes, read_cursor, read_range};
pub(crate) use oplog::{ANSWER_BYTES, ANSWERS};

use oplog::RecentChanges;
use run::Entry;

/// The model looks up several short names for each entry, and the default hash function is slow for those.
// The order of iteration is fixed, because seeded loads choose from the model.
type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::FixedState>;

/// All tenants.
#[derive(Clone, Debug, Default)]
pub struct Service {
    tenants: HashMap<Id, Tenant>,
    quotas: QuotaTable,
    has_level_4: bool,
    is_disk_low: bool,
    /// How to undo each change. `None` until [`Service::mark`] is called.
    journal: Option<Vec<trial::Undo>>,
}

#[derive(Clone, Debug, Default)]
struct Tenant {
    runs: HashMap<Id, Run>,
    shards: u64,
    /// The highest fence of the runs that were deleted.
    floor: u64,
    deletions: RecentChanges,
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

impl Service {
    /// An empty service with these quotas.
    pub fn new(quotas: Quotas) -> Self {
        Service { quotas: QuotaTable::new(quotas), ..Service::default() }
    }

    /// Sets the cluster level for the following entries. Only sizes and byte quotas depend on it.
    pub fn set_level(&mut self, level: u32) {
        self.has_level_4 = level >= 4;
        for run in self.tenants.values_mut().flat_map(|tenant| tenant.runs.values_mut()) {
            run.has_level_4 = self.has_level_4;
        }
    }

    pub fn quotas(&self) -> &QuotaTable {
        &self.quotas
    }

    /// The size of all runs.
    pub fn bytes(&self) -> u64 {
        self.runs().map(|(_, run)| run.bytes()).sum()
    }

    /// Deletes all that is due at this time.
    /// Call it before each entry, unless the log has no retention, pools or locks.
    pub fn expire(&mut self, at: Moment) {
        self.tenants.values_mut().for_each(|tenant| tenant.expire(at));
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

    /// The outcome that the mutation must have.
    pub fn expected(&self, logged: &Logged<'_>) -> Expected {
        let request = logged.request;
        let malformed = request.malformed();
        if !malformed.is_empty() {
            return Expected::Refused(malformed);
        }
        let empty = Tenant::default();
        let tenant = self.tenants.get(&request.tenant).unwrap_or(&empty);
        match &request.mutation {
            Mutation::Tick { .. } => return Expected::New,
            Mutation::SetQuotas(change) => return self.quotas.expected(request, change),
            Mutation::DeleteRun => return tenant.expected_deletion(request),
            _ => {}
        }
        let entry = self.entry(logged);
        if let Some(run) = tenant.runs.get(&request.run) {
            return match run.expected(&entry, request) {
                Expected::New => self.refuses_bytes(&entry, request, run, false).into(),
                other => other,
            };
        }
        let Some(run) = Run::created_by(&request.mutation, self.has_level_4) else {
            return Some("run-not-found").into();
        };
        let mut refused = run.refuses_in_pool(&entry, &request.mutation);
        refused.extend((tenant.runs.len() as u64 >= self.quotas.runs(&request.tenant)).then_some("limit-exceeded"));
        if refused.is_empty() { self.refuses_bytes(&entry, request, &run, true).into() } else { refused.into() }
    }

    fn entry<'a>(&self, logged: &Logged<'a>) -> Entry<'a> {
        let Logged { index, at, claimed, rotates_claims, request } = *logged;
        let tenant = self.tenants.get(&request.tenant);
        let floor = tenant.map_or(0, |tenant| tenant.floor);
        let room = self.quotas.shards(&request.tenant).saturating_sub(tenant.map_or(0, |tenant| tenant.shards));
        let is_claim = matches!(request.mutation, Mutation::Claim { .. });
        let is_claim_at_ceiling = is_claim && self.has_level_4 && self.is_at_ceiling(&request.tenant);
        Entry { index, at, claimed, rotates_claims, floor, room, is_claim_at_ceiling }
    }

    /// Applies a mutation whose outcome is [`Expected::New`].
    pub fn execute(&mut self, logged: &Logged<'_>) -> Answer {
        let request = logged.request;
        match &request.mutation {
            Mutation::Tick { default_quota, is_disk_low } => {
                self.quotas.set_default_cluster_bytes(*default_quota);
                self.is_disk_low = *is_disk_low;
            }
            Mutation::SetQuotas(change) => self.quotas.change(logged.index, request, change),
            _ => return self.execute_in_tenant(logged),
        }
        Answer::Done
    }

    fn execute_in_tenant(&mut self, logged: &Logged<'_>) -> Answer {
        let request = logged.request;
        let entry = self.entry(logged);
        let before = self.stored(&request.tenant);
        self.record_entry(logged);
        let tenant = self.tenants.entry(request.tenant.clone()).or_default();
        if let Some(created) = Run::created_by(&request.mutation, self.has_level_4) {
            tenant.runs.entry(request.run.clone()).or_insert(created);
        }
        let answer = tenant.execute(&entry, request);
        self.record_evictions();
        if let Some(before) = before {
            self.drop_responses(&request.tenant, before);
        }
        answer
    }

    pub fn run(&self, tenant: &str, run: &str) -> Option<&Run> {
        self.tenants.get(tenant)?.runs.get(run)
    }

    pub(crate) fn run_mut(&mut self, tenant: &str, run: &str) -> Option<&mut Run> {
        self.tenants.get_mut(tenant)?.runs.get_mut(run)
    }
}

impl Tenant {
    fn execute(&mut self, entry: &Entry<'_>, request: &Request) -> Answer {
        if request.mutation == Mutation::DeleteRun {
            self.delete(entry.index, request);
            return Answer::Deleted;
        }
        let Some(run) = self.runs.get_mut(&request.run) else { return Answer::Done };
        self.shards -= run.shards.len() as u64;
        let answer = run.execute(entry, request);
        self.shards += run.shards.len() as u64;
        answer
    }

    fn expire(&mut self, at: Moment) {
        self.runs.retain(|_, run| {
            run.expire(at);
            let is_due = run.is_due(at);
            if is_due {
                self.floor = self.floor.max(run.highest_fence());
            }
            !is_due
        });
        self.shards = self.runs.values().map(|run| run.shards.len() as u64).sum();
    }

    fn expected_deletion(&self, request: &Request) -> Expected {
        // Check this first, because a run with the same name may have been created since.
        if let Some(retry) = self.deletions.expected(request, &Answer::Deleted) {
            return retry;
        }
        match self.runs.get(&request.run) {
            None => Some("run-not-found"),
            Some(run) if run.op_log.expected(request).is_some() => Some("op-id-conflict"),
            Some(run) => run.status.refuses(&request.mutation),
        }
        .into()
    }

    fn delete(&mut self, index: u64, request: &Request) {
        let Some(run) = self.runs.remove(&request.run) else { return };
        self.floor = self.floor.max(run.highest_fence());
        self.shards -= run.shards.len() as u64;
        self.deletions.remember(request, index);
    }
}
