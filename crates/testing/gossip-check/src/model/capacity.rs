//! The model of byte quotas, ceilings and spare responses. It recomputes every size from the records.

use super::request::{Id, Mutation, Refusal, Request, Status};
use super::run::{Entry, Kind, Run};
use super::size::{RESPONSE, of_cursor};
use super::{Service, Tenant};

/// The largest cursor that is unaffected by a ceiling.
const SMALL_CURSOR: usize = 1_024;
const LEAST_HEADROOM: u64 = 512 << 10;
const ALLOWANCE: usize = 32 << 10;
const ALLOWANCE_PER_SHARD: usize = 640;
const RUN_OPERATIONS: usize = 32;

/// The sizes of a tenant and of the cluster, with their spare responses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    tenant: u64,
    cluster: u64,
}

impl Service {
    fn sum(&self, tenant: &str, size: fn(&Run) -> u64) -> u64 {
        self.tenants.get(tenant).map_or(0, |tenant| tenant.runs.values().map(size).sum())
    }

    /// The size of all runs, with their spare responses.
    pub fn stored_bytes(&self) -> u64 {
        self.runs().map(|(_, run)| run.stored_bytes()).sum()
    }

    /// `None` if the tenant has no byte quota, and below cluster level 4.
    fn share(&self, tenant: &str) -> Option<u64> {
        let quota = self.quotas.bytes(tenant).filter(|_| self.has_level_4)?;
        Some(quota.max(self.sum(tenant, Run::base_bytes)))
    }

    fn tenant_ceiling(&self, tenant: &str) -> Option<u64> {
        self.share(tenant).map(|share| share.saturating_add((share / 2).max(LEAST_HEADROOM)))
    }

    pub(super) fn is_at_ceiling(&self, tenant: &str) -> bool {
        let counted = |tenant: &Id| self.sum(tenant, Run::bytes).min(self.tenant_ceiling(tenant).unwrap_or(u64::MAX));
        self.tenant_ceiling(tenant).is_some_and(|ceiling| self.sum(tenant, Run::bytes) >= ceiling)
            || self.quotas.ceiling().is_some_and(|ceiling| self.tenants.keys().map(counted).sum::<u64>() >= ceiling)
    }

    fn has_room_for(&self, tenant: &str, added: u64) -> bool {
        let counted = |tenant: &Id| self.sum(tenant, Run::bytes).min(self.share(tenant).unwrap_or(u64::MAX));
        let of_cluster = || self.tenants.keys().map(counted).sum::<u64>();
        !self.is_disk_low
            && self.quotas.bytes(tenant).is_none_or(|max| self.sum(tenant, Run::bytes) + added <= max)
            && self.quotas.cluster_bytes().is_none_or(|max| of_cluster() + added <= max)
    }

    /// Checks an otherwise valid request against the byte quotas and the ceilings. If `is_new`, it creates `run`.
    pub(super) fn refuses_bytes(
        &self,
        entry: &Entry<'_>,
        request: &Request,
        run: &Run,
        is_new: bool,
    ) -> Option<Refusal> {
        // A tenant has a byte quota whenever the cluster has one.
        if self.quotas.bytes(&request.tenant).is_none() && !self.is_disk_low {
            return None;
        }
        let added = run.added_bytes(&request.mutation, is_new);
        if added > 0 && !self.has_room_for(&request.tenant, added) {
            return Some("limit-exceeded");
        }
        run.refuses_at_ceiling(entry, &request.mutation).filter(|_| self.is_at_ceiling(&request.tenant))
    }

    /// `None` if no request of this tenant can drop responses.
    pub(super) fn stored(&self, tenant: &str) -> Option<Stored> {
        self.quotas.bytes(tenant).filter(|_| self.has_level_4)?;
        Some(Stored { tenant: self.sum(tenant, Run::stored_bytes), cluster: self.stored_bytes() })
    }

    /// Drops spare responses after a request of this tenant.
    pub(super) fn drop_responses(&mut self, tenant: &str, before: Stored) {
        let most = self.tenant_ceiling(tenant).unwrap_or(u64::MAX).max(before.tenant);
        while self.sum(tenant, Run::stored_bytes) > most && self.sum(tenant, Run::spare_bytes) > 0 {
            self.tenants.get_mut(tenant).into_iter().for_each(Tenant::drop_oldest_responses);
        }
        let most = self.quotas.ceiling().unwrap_or(u64::MAX).max(before.cluster);
        while self.stored_bytes() > most {
            let by_spare_bytes = self.tenants.keys().map(|name| (self.sum(name, Run::spare_bytes), name.clone()));
            let Some((1.., name)) = by_spare_bytes.max() else { return };
            self.tenants.get_mut(&name).into_iter().for_each(Tenant::drop_oldest_responses);
        }
    }
}

impl Tenant {
    fn drop_oldest_responses(&mut self) {
        let oldest =
            |run: &Run| run.finished_shards().filter_map(|name| Some((run.op_log.newest(name)?, name.clone()))).min();
        let candidates = self.runs.values_mut().filter_map(|run| Some((oldest(run)?, run)));
        if let Some(((_, shard), run)) = candidates.min_by_key(|((index, _), _)| *index) {
            run.op_log.drop_responses(&shard);
        }
    }
}

impl Run {
    fn cursor_bytes(&self, shard: &str) -> usize {
        of_cursor(self.shards.get(shard).and_then(|shard| shard.cursor.as_ref()))
    }

    /// Whether a grant of this shard fails at a ceiling.
    pub(super) fn ceiling_stops_grant(&self, shard: &str) -> bool {
        let is_first = self.op_log.room(shard).is_none();
        let is_large = self.cursor_bytes(shard) > SMALL_CURSOR;
        if !self.has_level_4 {
            return is_first || is_large;
        }
        let mut responses = 0;
        let mut keys_and_tokens = 0;
        for (name, shard) in self.shards.iter().filter(|(_, shard)| !shard.status.is_over()) {
            let (remembered, bytes) = self.op_log.size_of(name);
            let further = self.op_log.room(name).filter(|_| shard.status == Status::Active);
            responses += remembered + further.unwrap_or(0);
            keys_and_tokens += bytes;
        }
        let allowance = ALLOWANCE + self.shards.len() * ALLOWANCE_PER_SHARD;
        (is_first && self.kind == Kind::Plain && responses * RESPONSE + keys_and_tokens >= allowance)
            || (is_large && keys_and_tokens >= allowance)
    }

    /// Why an otherwise valid mutation fails at a ceiling.
    fn refuses_at_ceiling(&self, entry: &Entry<'_>, mutation: &Mutation) -> Option<Refusal> {
        let fails = match mutation {
            Mutation::Acquire { shard, .. } => self.ceiling_stops_grant(shard),
            Mutation::Lock { name, .. } => self.ceiling_stops_grant(&name.shard),
            Mutation::Claim { .. } => self.claimed(entry).is_some_and(|name| self.ceiling_stops_grant(&name)),
            Mutation::Write(held, write) => {
                of_cursor(write.cursor()) > self.cursor_bytes(&held.shard).max(SMALL_CURSOR)
            }
            _ if !self.has_level_4 => false,
            Mutation::JoinPool { worker, .. } => {
                self.members.len() > self.shards.len() && self.members.iter().all(|member| member.worker != *worker)
            }
            Mutation::SetRunLimit { limit: None } if self.limit.is_some() => false,
            Mutation::SetRunLimit { .. } | Mutation::SetRunRetention { .. } => {
                self.op_log.run_operations >= RUN_OPERATIONS
            }
            // Repeating these cannot grow a run, or a quota limits them.
            Mutation::CreateRun { .. }
            | Mutation::StartRun
            | Mutation::CompleteRun
            | Mutation::FailRun { .. }
            | Mutation::CancelRun { .. }
            | Mutation::DeleteRun
            | Mutation::Unpark { .. }
            | Mutation::Skip { .. }
            | Mutation::SetQuotas(_)
            | Mutation::Tick { .. }
            | Mutation::RemoveItems { .. }
            | Mutation::LeavePool { .. }
            | Mutation::Register { .. }
            | Mutation::CreatePool { .. }
            | Mutation::AddItems { .. } => false,
        };

        let can_wait = || self.has_level_4 && self.kind == Kind::Plain && self.leased(entry.at) > 0;
        fails.then(|| match mutation {
            Mutation::Acquire { .. } if can_wait() => "lease-held",
            Mutation::Claim { .. } if can_wait() => "no-shard-free",
            _ => "limit-exceeded",
        })
    }
}
