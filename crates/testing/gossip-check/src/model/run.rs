//! The model of a run: its shards, and the order of checks.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::HashMap;
use super::oplog::{ANSWERS, ITEM_ANSWERS, OpLog};
use super::request::{
    Answer, Bytes, Cursor, Expected, Grant, Id, LeaseId, Mutation, NewShard, Range, Refusal, Request, RunView, Status,
    Write,
};
use super::shape::ROOTS;
use super::shard::{Moment, Shard};

/// The context in which a request is evaluated.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry<'a> {
    pub(super) index: u64,
    pub(super) at: Moment,
    /// The shard that a claim was granted. Any free shard is accepted, because the order depends on the cluster
    /// level (format version).
    pub(super) claimed: Option<&'a str>,
    /// Whether a claim takes the least recently granted shard instead of the first by range. `None`: unknown.
    pub(super) rotates_claims: Option<bool>,
    /// The initial fence of new shards.
    pub(super) floor: u64,
    /// How many more shards the tenant may have.
    pub(super) room: u64,
    /// Whether the request is a claim at a ceiling, from cluster level 4 on.
    pub(super) is_claim_at_ceiling: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Pool,
    Locks,
}

/// A member of a pool.
#[derive(Clone, Debug)]
pub struct Member {
    pub worker: Id,
    pub deadline: u64,
    pub capacity: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct Run {
    pub kind: Kind,
    pub status: Status,
    pub shards: BTreeMap<Id, Shard>,
    /// The names of all shards that have not ended, and possibly of others. Most shards of a long run have ended.
    unfinished: BTreeSet<Id>,
    /// The maximum number of live leases.
    pub limit: Option<u64>,
    pub retention_ms: Option<u64>,
    /// Why shards were parked, or why the work on items fails. Histories do not record reasons.
    pub reasons: HashMap<Id, Id>,
    /// In the order in which they joined.
    pub members: Vec<Member>,
    /// The items that are being removed.
    pub removing: BTreeSet<Id>,
    /// The time from which the retention counts, once the run has ended.
    retained_since: u64,
    /// The time of each lock's last release.
    pub(super) released: HashMap<Id, u64>,
    /// The highest fence of the deleted shards, and how many of them no new shard has replaced.
    pub(super) deleted_fence: u64,
    pub(super) deleted_shards: usize,
    pub(super) metadata_bytes: usize,
    pub(super) roots: u64,
    /// The number of the next child of a split.
    pub(crate) children: u64,
    pub(super) op_log: OpLog,
    /// The number of grants since the cluster level (format version) reached 1, and the sequence number of each
    /// shard's last grant.
    grants: u64,
    pub(super) turns: HashMap<Id, u64>,
    /// Whether the cluster has reached level 4, which changes sizes and ceilings.
    pub(super) has_level_4: bool,
}

/// The reasons whose condition holds.
pub(super) fn reasons<const N: usize>(reasons: [(bool, Refusal); N]) -> Vec<Refusal> {
    reasons.into_iter().filter(|(expected, _)| *expected).map(|(_, reason)| reason).collect()
}

impl Run {
    /// The empty run that a mutation creates if there is none.
    pub(super) fn created_by(mutation: &Mutation, has_level_4: bool) -> Option<Self> {
        let (kind, metadata_bytes) = match mutation {
            Mutation::CreateRun { metadata } => (Kind::Plain, metadata.len()),
            Mutation::CreatePool { metadata, .. } => (Kind::Pool, metadata.len()),
            Mutation::Lock { .. } => (Kind::Locks, 0),
            _ => return None,
        };

        Some(Run {
            kind,
            status: if kind == Kind::Plain { Status::Open } else { Status::Active },
            shards: BTreeMap::new(),
            unfinished: BTreeSet::new(),
            limit: None,
            retention_ms: None,
            reasons: HashMap::default(),
            members: Vec::new(),
            removing: BTreeSet::new(),
            retained_since: 0,
            released: HashMap::default(),
            deleted_fence: 0,
            deleted_shards: 0,
            metadata_bytes,
            roots: 0,
            children: 0,
            op_log: OpLog::new(if kind == Kind::Pool { ITEM_ANSWERS } else { ANSWERS }),
            grants: 0,
            turns: HashMap::default(),
            has_level_4,
        })
    }

    /// Whether the service deletes the run without a request.
    pub(super) fn is_due(&self, at: Moment) -> bool {
        let is_past = |retention_ms: u64| self.retained_since.saturating_add(retention_ms) <= at.now;
        (self.status.is_over() && self.retention_ms.is_some_and(is_past))
            || (self.kind == Kind::Locks && self.shards.is_empty())
    }

    /// The run as responses report it.
    fn view(&self) -> RunView {
        let count = |status| self.shards.values().filter(|shard| shard.status == status).count() as u64;
        RunView { status: self.status, roots: self.roots, counts: Status::OF_SHARDS.map(count) }
    }

    /// The number of live leases.
    pub fn leased(&self, at: Moment) -> u64 {
        self.unfinished().filter(|(_, shard)| shard.live(at).is_some()).count() as u64
    }

    fn is_at_limit(&self, at: Moment) -> bool {
        self.limit.is_some_and(|limit| self.leased(at) >= limit)
    }

    /// The shards that have not ended, by name.
    pub fn unfinished(&self) -> impl Iterator<Item = (&Id, &Shard)> {
        let shards = self.unfinished.iter().filter_map(|name| self.shards.get_key_value(name));
        shards.filter(|(_, shard)| !shard.status.is_over())
    }

    pub(super) fn insert_shard(&mut self, name: Id, shard: Shard) -> Option<Shard> {
        if shard.status.is_over() {
            self.unfinished.remove(&name);
        } else {
            self.unfinished.insert(name.clone());
        }
        self.shards.insert(name, shard)
    }

    pub(super) fn remove_shard(&mut self, name: &str) -> Option<Shard> {
        self.unfinished.remove(name);
        self.shards.remove(name)
    }

    /// Runs the checks in the order documented in `docs/reference/errors.md`.
    pub(super) fn expected(&self, entry: &Entry<'_>, request: &Request) -> Expected {
        let named = request.mutation.shard().map(|name| self.shards.get(name));
        if let Some(None) = named {
            return Expected::Refused(vec!["shard-not-found"]);
        }
        if let Some(retry) = self.op_log.expected(request) {
            return retry;
        }
        if !self.kind.accepts(&request.mutation) {
            return Expected::Refused(vec!["wrong-run-kind"]);
        }

        match (&request.mutation, named.flatten()) {
            (Mutation::Acquire { .. }, Some(shard)) => {
                let refused = self.status.refuses(&request.mutation).or_else(|| shard.refuses_grant(entry.at));
                refused.or_else(|| self.is_at_limit(entry.at).then_some("lease-held")).into()
            }
            (Mutation::Claim { .. }, _) => {
                self.status.refuses(&request.mutation).or_else(|| self.refuses_claim(entry)).into()
            }
            (Mutation::Unpark { .. } | Mutation::Skip { .. }, Some(shard)) => shard.refuses_unless_parked().into(),
            (Mutation::Write(held, write), Some(shard)) => match shard.refuses_write(entry.at, held) {
                None => refuses_own(entry, shard, write).into(),
                refused => refused.into(),
            },
            (mutation, _) => match self.refuses_on_run(mutation) {
                None if self.kind == Kind::Plain => self.refuses_roots(entry, mutation).into(),
                None => self.refuses_in_pool(entry, mutation).into(),
                refused => refused.into(),
            },
        }
    }

    /// Applies a mutation whose outcome is [`Expected::New`].
    pub(super) fn execute(&mut self, entry: &Entry<'_>, request: &Request) -> Answer {
        let answer = match &request.mutation {
            Mutation::Acquire { shard, worker, lease_ms } => self.grant(entry, shard, worker, *lease_ms),
            Mutation::Claim { worker, lease_ms } => {
                let shard = self.claimed(entry).unwrap_or_default();
                self.grant(entry, &shard, worker, *lease_ms)
            }
            Mutation::Unpark { shard } => {
                self.reasons.remove(shard);
                let shard = self.shards.get_mut(shard);
                Answer::Unparked { fence: shard.map_or(0, Shard::unpark) }
            }
            Mutation::Skip { shard } => {
                self.shards.get_mut(shard).into_iter().for_each(Shard::skip);
                Answer::Done
            }
            Mutation::Write(held, write) => self.write(entry, held, write),
            mutation @ (Mutation::CreatePool { .. }
            | Mutation::AddItems { .. }
            | Mutation::RemoveItems { .. }
            | Mutation::JoinPool { .. }
            | Mutation::LeavePool { .. }
            | Mutation::Lock { .. }) => self.change_pool(entry, mutation),
            mutation => self.on_run(entry, mutation),
        };

        self.op_log.remember(request, &answer, entry.index);
        if let Some(name) = request.mutation.shard()
            && self.shards.get(name).is_some_and(|shard| shard.status.is_over())
        {
            self.unfinished.remove(name);
        }
        self.expire(entry.at);
        answer
    }

    /// Checks the shard that the claim was granted, if known, because that yields a more precise rejection reason.
    fn refuses_claim(&self, entry: &Entry<'_>) -> Option<Refusal> {
        if self.is_at_limit(entry.at) {
            return Some("no-shard-free");
        }
        match entry.claimed.and_then(|name| self.shards.get(name)) {
            Some(shard) => shard.refuses_grant(entry.at),
            None => self.claimed(entry).is_none().then_some("no-shard-free"),
        }
    }

    pub(super) fn claimed(&self, entry: &Entry<'_>) -> Option<Id> {
        let free = |(_, shard): &(&Id, &Shard)| shard.refuses_grant(entry.at).is_none();
        if entry.rotates_claims.is_some() {
            let turn = |(name, shard): &(&Id, &Shard)| (self.turns.get(*name).copied(), shard.range.start.clone());
            let (next, _) = self.shards.iter().filter(free).min_by_key(turn)?;
            if entry.is_claim_at_ceiling && self.ceiling_stops_grant(next) {
                let begun = self.shards.iter().filter(free).filter(|(name, _)| self.turns.contains_key(*name));
                return Some(begun.min_by_key(turn).map_or(next, |(name, _)| name).clone());
            }
            return Some(next.clone());
        }
        let given = entry.claimed.and_then(|name| self.shards.get_key_value(name));
        given.or_else(|| self.unfinished().find(free)).map(|(name, _)| name.clone())
    }

    pub(super) fn grant(&mut self, entry: &Entry<'_>, name: &Id, worker: &Id, lease_ms: u64) -> Answer {
        let Some(shard) = self.shards.get_mut(name) else { return Answer::Done };
        if entry.rotates_claims == Some(true) {
            self.grants += 1;
            self.turns.insert(name.clone(), self.grants);
        }
        if self.kind == Kind::Pool {
            self.reasons.remove(name);
        }
        shard.grant(entry.at, worker, lease_ms);
        Answer::Granted(Grant {
            shard: name.clone(),
            worker: worker.clone(),
            fence: shard.fence,
            granted: entry.at.now,
            deadline: entry.at.now.saturating_add(lease_ms),
            range: shard.range.clone(),
            cursor: shard.cursor.clone(),
            metadata: shard.metadata.clone(),
        })
    }

    fn write(&mut self, entry: &Entry<'_>, held: &LeaseId, write: &Write) -> Answer {
        let Some(shard) = self.shards.get_mut(&held.shard) else { return Answer::Done };
        let ranges = shard.write(entry.at, write);
        if let Write::Park { reason } | Write::ReportItem { reason } = write {
            self.reasons.insert(held.shard.clone(), reason.clone());
        }
        if self.kind == Kind::Locks && *write == Write::Release {
            self.released.insert(held.shard.clone(), entry.at.now);
        }
        if let (Write::Renew { .. }, Some(lease)) = (write, &shard.lease) {
            return Answer::Renewed { granted: entry.at.now, deadline: lease.deadline };
        }
        let replaced = shard.status == Status::Split;
        // The first child inherits its parent's cursor.
        let mut cursor = shard.cursor.clone().filter(|_| replaced);
        let metadata = shard.metadata.clone();
        let mut parts =
            ranges.into_iter().map(|range| self.add_child(entry, &held.shard, range, cursor.take(), &metadata));
        if replaced { Answer::Replaced(parts.collect()) } else { parts.next().map_or(Answer::Done, Answer::Split) }
    }

    fn add_child(
        &mut self,
        entry: &Entry<'_>,
        parent: &str,
        range: Range,
        cursor: Option<Cursor>,
        metadata: &Bytes,
    ) -> NewShard {
        let root = parent.split('~').next().unwrap_or_default();
        let name: Id = format!("{root}~{}", self.children).into();
        self.children += 1;
        let child = Shard { cursor, ..Shard::new(range.clone(), entry.floor, metadata.clone()) };
        self.insert_shard(name.clone(), child);
        NewShard { shard: name, range }
    }

    fn refuses_on_run(&self, mutation: &Mutation) -> Option<Refusal> {
        let unfinished = || self.unfinished().next().is_some();
        self.status
            .refuses(mutation)
            .or_else(|| (*mutation == Mutation::CompleteRun && unfinished()).then_some("run-unfinished"))
    }

    fn on_run(&mut self, entry: &Entry<'_>, mutation: &Mutation) -> Answer {
        match mutation {
            Mutation::Register { shards, .. } => {
                self.roots += shards.len() as u64;
                for root in shards {
                    let shard = Shard::new(root.range.clone(), entry.floor, root.metadata.clone());
                    self.insert_shard(root.shard.clone(), shard);
                }
            }
            Mutation::FailRun { .. } | Mutation::CancelRun { .. } => {
                self.shards.values_mut().for_each(Shard::cancel);
                self.members.clear();
                self.removing.clear();
            }
            Mutation::SetRunLimit { limit } => self.limit = *limit,
            Mutation::SetRunRetention { retention_ms } => self.retention_ms = *retention_ms,
            _ => {}
        }
        // The only mutations that leave a run ended are the one that ends it and a change of its retention.
        self.retained_since = entry.at.now;
        self.status = self.status.after(mutation);
        Answer::Run(self.view())
    }

    /// Checks a registration. All shards of an open run are root shards, and they must not overlap.
    fn refuses_roots(&self, entry: &Entry<'_>, mutation: &Mutation) -> Vec<Refusal> {
        let Mutation::Register { shards: roots, .. } = mutation else { return Vec::new() };
        let many = self.roots as usize + roots.len() > ROOTS || roots.len() as u64 > entry.room;
        let mut names = HashSet::new();
        let twice = roots.iter().any(|root| self.shards.contains_key(&root.shard) || !names.insert(&root.shard));
        let there = self.shards.values().map(|shard| &shard.range);
        let mut ranges: Vec<&Range> = there.chain(roots.iter().map(|root| &root.range)).collect();
        ranges.sort_by_key(|range| &range.start);
        let meet = |two: &[&Range]| two[0].end.is_empty() || two[1].start < two[0].end;
        reasons([(many, "limit-exceeded"), (twice, "shard-exists"), (ranges.windows(2).any(meet), "shard-overlap")])
    }
}

impl Status {
    /// The reason why a run with this status rejects a mutation, regardless of its shards.
    pub(crate) fn refuses(self, mutation: &Mutation) -> Option<Refusal> {
        match mutation {
            Mutation::CreateRun { .. } | Mutation::CreatePool { .. } => Some("run-exists"),
            Mutation::SetRunRetention { .. } => None,
            Mutation::DeleteRun => (!self.is_over()).then_some("run-not-ended"),
            _ if self.is_over() => Some("run-ended"),
            Mutation::Register { .. } | Mutation::StartRun => (self != Status::Open).then_some("run-not-open"),
            Mutation::FailRun { .. } | Mutation::CancelRun { .. } | Mutation::SetRunLimit { .. } => None,
            _ => (self == Status::Open).then_some("run-not-started"),
        }
    }

    /// A run's status after a mutation.
    pub(crate) fn after(self, mutation: &Mutation) -> Status {
        match mutation {
            Mutation::Register { start: true, .. } | Mutation::StartRun => Status::Active,
            Mutation::CompleteRun => Status::Done,
            Mutation::FailRun { .. } => Status::Failed,
            Mutation::CancelRun { .. } => Status::Cancelled,
            _ => self,
        }
    }
}

/// The reasons to reject a write even though its lease is valid.
fn refuses_own(entry: &Entry<'_>, shard: &Shard, write: &Write) -> Vec<Refusal> {
    let more = write.cuts().len() as u64 + u64::from(matches!(write, Write::SplitReplace { .. }));
    let mut refused = shard.refuses_content(write);
    refused.extend((more > entry.room).then_some("limit-exceeded"));
    refused
}
