//! Draws the next mutation from the model's state. Most requests suit their run's status,
//! so that runs go through their whole life. The others are any request at all.

use gossip_check::model::{
    Bytes, Id, Item, Kind, LeaseId, Mutation, QuotaChange, Range, Request, Root, Run, Shard, Status, Write,
};

use super::tenant::Tenant;
use super::values::{self, LOCKS, NAME, PER_REQUEST, RETENTION_MS, any, near};
use crate::rng::Stream;

const POOL: &str = "pool";
/// The run of a request that has none.
const NO_RUN: &str = "-";

impl Tenant {
    /// A run for a request or a read. It may not exist.
    pub(super) fn any_run(&self, rng: &mut Stream) -> Id {
        // A run with a long name is drawn like the others, until it is deleted.
        let long = self.model.runs().map(|([_, name], _)| name).filter(|name| name.len() > LOCKS.len()).min();
        match (rng.below(20), long) {
            (0..=4, _) => POOL.into(),
            (5, _) => LOCKS.into(),
            (6 | 7, Some(long)) => long.clone(),
            (6, None) => format!("{:r<1$}", "", near(rng, NAME as u64) as usize).into(),
            _ => "plain".into(),
        }
    }

    pub(super) fn draw(&self, rng: &mut Stream) -> Request {
        let earlier = self.sent.iter().take(if rng.chance(50) { 3 } else { usize::MAX });
        let has_quota = self.model.quotas().bytes(&self.name).is_some() || self.has_count_quota();
        match (rng.below(400), any(rng, earlier)) {
            (0, _) => {
                let mutation = largest(rng);
                self.request(rng, "absent", mutation)
            }
            (1..=20, Some(earlier)) => earlier.clone(),
            (21..=28, Some(earlier)) if *earlier.run != *NO_RUN => {
                Request { op_id: earlier.op_id.clone(), ..self.draw_in(rng, &earlier.run) }
            }
            (29..=36, _) => {
                let change = self.tight_quota(rng);
                self.request(rng, NO_RUN, Mutation::SetQuotas(change))
            }
            (37..=60, _) if has_quota => self.request(rng, NO_RUN, Mutation::SetQuotas(quotas([Some(0); 3]))),
            _ => {
                let run = self.any_run(rng);
                self.draw_in(rng, &run)
            }
        }
    }

    fn has_count_quota(&self) -> bool {
        let of = |tenant: &str| (self.model.quotas().shards(tenant), self.model.quotas().runs(tenant));
        of(&self.name) != of("")
    }

    /// A quota near the current use, or near the use with one more shard or run.
    fn tight_quota(&self, rng: &mut Stream) -> QuotaChange {
        let more_bytes = *rng.pick(&[0, 644, 650, 4_096]);
        let mut change = [None; 3];
        let used =
            [self.model.bytes() + more_bytes, self.model.shards().count() as u64 + 1, self.model.runs().count() as u64];
        let which = rng.below(3) as usize;
        change[which] = Some(near(rng, used[which]));
        quotas(change)
    }

    pub(super) fn draw_in(&self, rng: &mut Stream, name: &str) -> Request {
        let run = self.run(name);
        let mutation = match run {
            _ if rng.chance(12) => self.anything(rng, run),
            _ if name == LOCKS => match run.filter(|_| rng.chance(50)).and_then(|run| leased(rng, run)) {
                Some(shard) => write(rng, shard, Kind::Locks),
                None => Mutation::Lock {
                    name: values::item(rng),
                    worker: values::worker(rng),
                    lease_ms: values::lease_ms(rng),
                },
            },
            None => create(rng, name == POOL),
            Some(run) if run.status.is_over() => {
                if rng.chance(80) {
                    Mutation::DeleteRun
                } else {
                    retention(rng)
                }
            }
            Some(run) if run.status == Status::Open => {
                if rng.chance(30) && !run.shards.is_empty() {
                    Mutation::StartRun
                } else {
                    register(rng, Some(run))
                }
            }
            Some(run) => self.work(rng, run),
        };

        self.request(rng, name, mutation)
    }

    /// A request for an Active run.
    fn work(&self, rng: &mut Stream, run: &Run) -> Mutation {
        let with = |status| run.shards.iter().filter(move |(_, shard)| shard.status == status).map(|(name, _)| name);
        if run.kind == Kind::Pool && (run.shards.is_empty() || rng.chance(40)) {
            return change_pool(rng, Some(run));
        }
        if run.shards.values().all(|shard| shard.status.is_over()) {
            return Mutation::CompleteRun;
        }
        let parked = any(rng, with(Status::Parked));
        match (rng.below(100), leased(rng, run), parked) {
            (0..=3, ..) => end(rng),
            (4..=11, ..) => self.limit(rng, Some(run)),
            (12..=19, _, Some(shard)) => grant(rng, Some(shard.clone())),
            (20..=35, _, Some(shard)) => unpark(rng, shard.clone()),
            // Only a grant tests a lease limit.
            (draw @ 36.., Some(shard), _) if draw >= 60 || run.limit.is_none() => write(rng, shard, run.kind),
            _ => {
                let shard = any(rng, with(Status::Active));
                grant(rng, shard.cloned())
            }
        }
    }

    fn limit(&self, rng: &mut Stream, run: Option<&Run>) -> Mutation {
        let leased = run.map_or(0, |run| run.leased(self.moment()));
        let is_removed = run.is_some_and(|run| run.limit.is_some()) && rng.chance(70);
        Mutation::SetRunLimit { limit: (!is_removed).then(|| near(rng, leased)) }
    }

    /// Any request, whatever the run's kind and status.
    fn anything(&self, rng: &mut Stream, run: Option<&Run>) -> Mutation {
        let shard = any(rng, run.into_iter().flat_map(|run| &run.shards)).filter(|_| rng.chance(85));
        let name = shard.map_or_else(|| "absent".into(), |(name, _)| name.clone());
        match (rng.below(14), shard) {
            (0, _) => {
                let is_pool = rng.chance(50) && run.is_some();
                create(rng, is_pool)
            }
            (1, _) => register(rng, run),
            (2, _) => Mutation::StartRun,
            (3, _) => Mutation::CompleteRun,
            (4, _) => Mutation::DeleteRun,
            (5, _) => end(rng),
            (6, _) => retention(rng),
            (7, _) => self.limit(rng, run),
            (8, _) => change_pool(rng, run),
            (9, _) => unpark(rng, name),
            (10 | 11, Some(shard)) => {
                let kind = *rng.pick(&[Kind::Plain, Kind::Pool]);
                write(rng, shard, kind)
            }
            _ => grant(rng, Some(name)),
        }
    }
}

fn quotas([bytes, shards, runs]: [Option<u64>; 3]) -> QuotaChange {
    QuotaChange { is_for_tenant: true, cluster_bytes: None, bytes, shards, runs }
}

/// A request with about the most shards or items.
/// Its run does not exist, so the reason shows whether its size was accepted.
fn largest(rng: &mut Stream) -> Mutation {
    let names = (0..near(rng, PER_REQUEST)).map(|number| format!("{number:x}"));
    if rng.chance(50) {
        return Mutation::AddItems { items: names.map(|name| values::item_of(&name)).collect() };
    }
    let all = Range { start: Bytes::default(), end: Bytes::default() };
    let root = |name: String| Root { shard: name.into(), range: all.clone(), metadata: Bytes::default() };
    Mutation::Register { shards: names.map(root).collect(), start: false }
}

fn create(rng: &mut Stream, is_pool: bool) -> Mutation {
    let metadata = values::metadata(rng);
    if is_pool {
        Mutation::CreatePool { metadata, items: values::items(rng) }
    } else {
        Mutation::CreateRun { metadata }
    }
}

fn register(rng: &mut Stream, run: Option<&Run>) -> Mutation {
    Mutation::Register { shards: values::roots(rng, run), start: rng.chance(50) }
}

fn end(rng: &mut Stream) -> Mutation {
    let reason = values::reason(rng);
    if rng.chance(50) { Mutation::FailRun { reason } } else { Mutation::CancelRun { reason } }
}

fn retention(rng: &mut Stream) -> Mutation {
    Mutation::SetRunRetention { retention_ms: rng.chance(80).then(|| near(rng, RETENTION_MS)) }
}

fn unpark(rng: &mut Stream, shard: Id) -> Mutation {
    if rng.chance(50) { Mutation::Unpark { shard } } else { Mutation::Skip { shard } }
}

/// Half of the changes concern an item that has an owner, which may already be leaving.
fn change_pool(rng: &mut Stream, run: Option<&Run>) -> Mutation {
    let worker = values::worker(rng);
    let items = match run.filter(|run| run.kind == Kind::Pool && rng.chance(50)).and_then(|run| leased(rng, run)) {
        Some((name, shard)) => vec![Item { shard: name.clone(), bytes: shard.metadata.clone() }],
        None => values::items(rng),
    };
    match rng.below(8) {
        0..=2 => Mutation::AddItems { items },
        3 | 4 => Mutation::RemoveItems { items },
        5 => Mutation::LeavePool { worker },
        _ => Mutation::JoinPool {
            worker,
            lease_ms: values::lease_ms(rng),
            capacity: rng.chance(50).then(|| rng.below(3)),
        },
    }
}

fn grant(rng: &mut Stream, shard: Option<Id>) -> Mutation {
    let (worker, lease_ms) = (values::worker(rng), values::lease_ms(rng));
    match shard.filter(|_| rng.chance(60)) {
        Some(shard) => Mutation::Acquire { shard, worker, lease_ms },
        None => Mutation::Claim { worker, lease_ms },
    }
}

/// A shard with a recorded lease, which may have expired.
fn leased<'a>(rng: &mut Stream, run: &'a Run) -> Option<(&'a Id, &'a Shard)> {
    any(rng, run.shards.iter().filter(|(_, shard)| shard.lease.is_some()))
}

/// A write that suits this kind of run, mostly under the recorded lease.
fn write(rng: &mut Stream, (name, shard): (&Id, &Shard), kind: Kind) -> Mutation {
    let holder = shard.lease.as_ref().filter(|_| rng.chance(94)).map(|lease| lease.worker.clone());
    let worker = holder.unwrap_or_else(|| values::worker(rng));
    let fence = if rng.chance(10) { near(rng, shard.fence) } else { shard.fence };
    let write = match (rng.below(20), kind) {
        (0..=3, _) | (12.., Kind::Locks) => Write::Renew { lease_ms: values::lease_ms(rng) },
        (4, _) | (_, Kind::Locks) | (17.., Kind::Pool) => Write::Release,
        (5..=10, _) => Write::Checkpoint(values::cursor(rng, shard)),
        (_, Kind::Pool) => Write::ReportItem { reason: values::reason(rng) },
        (11 | 12, _) => Write::Complete(rng.chance(40).then(|| values::cursor(rng, shard))),
        (13 | 14, _) => Write::Park { reason: values::reason(rng) },
        (15 | 16, _) => Write::SplitReplace { cuts: values::cuts(rng, shard) },
        _ => Write::SplitResidual { at: values::cut(rng, shard) },
    };
    Mutation::Write(LeaseId { shard: name.clone(), worker, fence }, write)
}
