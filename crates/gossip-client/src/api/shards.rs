//! RPCs of the shard service.

use std::time::Duration;

use gossip_proto::v1;

use crate::call::retry::Kind;
use crate::client::Client;
use crate::clock::believed_until;
use crate::error::Error;
use crate::values::convert::{self, millis, need};
use crate::values::opid::OpId;
use crate::values::types::{
    Child, Consistency, Cursor, Grant, LeaseRef, Page, Read, Renewal, ShardInfo, ShardProgress, ShardStatus,
    ShardSummary,
};

impl Client {
    /// Acquires the lease on one shard. If the shard is leased, the call queues for up to `wait`.
    ///
    /// # Errors
    /// `LEASE_HELD` with the time left, `SHARD_TERMINAL`, `SHARD_PARKED`, `RUN_NOT_STARTED`, `RUN_ENDED`.
    ///
    /// # Cancellation
    /// The request leaves the queue, but may have been granted. The client does not release that lease, because you can
    /// still get it by repeating `op`. [`LeaseGuard::acquire`](crate::LeaseGuard::acquire) does release it.
    pub async fn acquire(
        &self,
        op: OpId,
        run: &str,
        shard: &str,
        worker: &str,
        lease: Duration,
        wait: Duration,
    ) -> Result<Grant, Error> {
        let request = v1::AcquireRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            shard: shard.into(),
            worker: worker.into(),
            lease_ms: millis(lease),
            // Each attempt sets the remaining wait.
            wait_ms: 0,
        };
        let response = self.unary_waiting(Kind::Mutation, wait, request).await?;
        self.grant(op, lease, response)
    }

    /// Acquires the lease on the next free shard. If none is free, the call queues for up to `wait`.
    ///
    /// # Errors
    /// `NO_SHARD_FREE`, with a retry delay if a lease will expire. Also `RUN_NOT_STARTED` and `RUN_ENDED`.
    ///
    /// # Cancellation
    /// As for [`Client::acquire`].
    pub async fn claim(
        &self,
        op: OpId,
        run: &str,
        worker: &str,
        lease: Duration,
        wait: Duration,
    ) -> Result<Grant, Error> {
        let request = v1::ClaimRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            worker: worker.into(),
            lease_ms: millis(lease),
            // Each attempt sets the remaining wait.
            wait_ms: 0,
        };
        let response = self.unary_waiting(Kind::Mutation, wait, request).await?;
        self.grant(op, lease, response)
    }

    /// The fence to pass to your own storage. It equals
    /// [`LeaseGuard::fence`](crate::LeaseGuard::fence) and a command's `GOSSIP_FENCE`.
    pub fn storage_fence(&self, grant: &Grant) -> u64 {
        grant.lease.fence.saturating_add(grant.fence_offset)
    }

    pub(crate) fn grant(&self, op: OpId, lease: Duration, response: v1::GrantResponse) -> Result<Grant, Error> {
        self.set_fence_offset(response.fence_offset);
        Ok(Grant {
            lease: need(response.lease, "lease")?.into(),
            fence_offset: response.fence_offset,
            granted_ms: response.granted_ms,
            deadline_ms: response.deadline_ms,
            believed_until: believed_until(op.since(), lease, self.options().drift_margin),
            range: need(response.range, "range")?.into(),
            cursor: response.cursor.map(Cursor::from),
            metadata: response.metadata,
        })
    }

    /// Extends the lease to `length` from now. It never shortens a lease.
    ///
    /// # Errors
    /// `FENCE_MISMATCH`, `LEASE_EXPIRED` or a similar error if the lease is lost ([`Error::is_lease_lost`]).
    pub async fn renew(&self, op: OpId, run: &str, lease: &LeaseRef, length: Duration) -> Result<Renewal, Error> {
        let request = v1::RenewRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            lease: Some(lease.into()),
            lease_ms: millis(length),
        };
        let response = self.unary(Kind::Mutation, request).await?;
        Ok(Renewal {
            granted_ms: response.granted_ms,
            deadline_ms: response.deadline_ms,
            believed_until: believed_until(op.since(), length, self.options().drift_margin),
        })
    }

    /// Moves the cursor forward and returns the stored cursor.
    ///
    /// # Errors
    /// `CURSOR_REGRESSION`, `CURSOR_OUT_OF_RANGE`, or the lease is lost.
    pub async fn checkpoint(&self, op: OpId, run: &str, lease: &LeaseRef, cursor: Cursor) -> Result<Cursor, Error> {
        let request = v1::CheckpointRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            lease: Some(lease.into()),
            cursor: Some(cursor.into()),
        };
        let response = self.unary(Kind::Mutation, request).await?;
        Ok(need(response.cursor, "cursor")?.into())
    }

    /// Releases the lease. The shard keeps its cursor.
    ///
    /// # Errors
    /// The lease is already lost.
    pub async fn release(&self, op: OpId, run: &str, lease: &LeaseRef) -> Result<(), Error> {
        let request = v1::ReleaseRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            lease: Some(lease.into()),
        };
        self.unary(Kind::Mutation, request).await?;
        Ok(())
    }

    /// Marks the shard as done, optionally with a final cursor.
    ///
    /// # Errors
    /// As for [`Client::checkpoint`].
    pub async fn complete(&self, op: OpId, run: &str, lease: &LeaseRef, cursor: Option<Cursor>) -> Result<(), Error> {
        let request = v1::CompleteRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            lease: Some(lease.into()),
            cursor: cursor.map(v1::Cursor::from),
        };
        self.unary(Kind::Mutation, request).await?;
        Ok(())
    }

    /// Parks the shard until an operator unparks or skips it.
    ///
    /// # Errors
    /// The lease is lost; `LIMIT_EXCEEDED` for a reason over 1 KiB.
    pub async fn park(&self, op: OpId, run: &str, lease: &LeaseRef, reason: &str) -> Result<(), Error> {
        let request = v1::ParkRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            lease: Some(lease.into()),
            reason: reason.into(),
        };
        self.unary(Kind::Mutation, request).await?;
        Ok(())
    }

    /// Makes a parked shard active again, and returns its new fence.
    ///
    /// # Errors
    /// `SHARD_NOT_PARKED`, `SHARD_TERMINAL`.
    pub async fn unpark(&self, op: OpId, run: &str, shard: &str) -> Result<u64, Error> {
        let request =
            v1::UnparkRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string(), shard: shard.into() };
        let response = self.unary(Kind::Mutation, request).await?;
        Ok(response.fence)
    }

    /// Marks a parked shard as done, although its keys beyond the cursor were not processed. It
    /// keeps its cursor and reason.
    ///
    /// # Errors
    /// `SHARD_NOT_PARKED`, `SHARD_TERMINAL`; `LEVEL_TOO_LOW` below cluster level 2.
    pub async fn skip(&self, op: OpId, run: &str, shard: &str) -> Result<(), Error> {
        let request =
            v1::SkipShardRequest { tenant: self.tenant(), run: run.into(), op_id: op.to_string(), shard: shard.into() };
        self.unary(Kind::Mutation, request).await?;
        Ok(())
    }

    /// Splits the shard at these keys and replaces it with the parts. The first part inherits the cursor.
    ///
    /// # Errors
    /// `SPLIT_POINT_INVALID`, `LIMIT_EXCEEDED`, or the lease is lost.
    pub async fn split_replace(
        &self,
        op: OpId,
        run: &str,
        lease: &LeaseRef,
        cuts: Vec<Vec<u8>>,
    ) -> Result<Vec<Child>, Error> {
        let request = v1::SplitReplaceRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            lease: Some(lease.into()),
            cuts,
        };
        let response = self.unary(Kind::Mutation, request).await?;
        response.children.into_iter().map(convert::child).collect()
    }

    /// Moves the keys from `at` onwards to a new shard. The lease continues on the keys before `at`.
    ///
    /// # Errors
    /// `SPLIT_POINT_INVALID`, or the lease is lost.
    pub async fn split_residual(&self, op: OpId, run: &str, lease: &LeaseRef, at: Vec<u8>) -> Result<Child, Error> {
        let request = v1::SplitResidualRequest {
            tenant: self.tenant(),
            run: run.into(),
            op_id: op.to_string(),
            lease: Some(lease.into()),
            at,
        };
        let response = self.unary(Kind::Mutation, request).await?;
        convert::child(need(response.residual, "residual")?)
    }

    /// Reads a shard.
    ///
    /// # Errors
    /// `RUN_NOT_FOUND`, `SHARD_NOT_FOUND`; `READ_UNCONFIRMED` while no majority can be reached.
    pub async fn get_shard(&self, run: &str, shard: &str, consistency: Consistency) -> Result<Read<ShardInfo>, Error> {
        Ok(self.get_progress(run, shard, consistency).await?.map(|progress| progress.shard))
    }

    /// As [`Client::get_shard`], with the time of the shard's last progress.
    ///
    /// # Errors
    /// As for [`Client::get_shard`].
    pub async fn get_progress(
        &self,
        run: &str,
        shard: &str,
        consistency: Consistency,
    ) -> Result<Read<ShardProgress>, Error> {
        let (consistency, at_least) = self.fresh(consistency);
        let request =
            v1::GetShardRequest { tenant: self.tenant(), run: run.into(), shard: shard.into(), consistency, at_least };
        let response = self.unary(Kind::Read, request).await?;
        convert::read(convert::progress(response.shard)?, response.read)
    }

    /// Returns up to `size` of a run's shards, sorted by name and starting after `after`. A `size` of 0 selects the
    /// default. `status` optionally filters them.
    ///
    /// # Errors
    /// `RUN_NOT_FOUND`; `READ_UNCONFIRMED` while no majority can be reached.
    pub async fn list_shards(
        &self,
        run: &str,
        status: Option<ShardStatus>,
        after: Option<&str>,
        size: u32,
        consistency: Consistency,
    ) -> Result<Read<Page<ShardInfo>>, Error> {
        let read = self.list_progress(run, status, after, size, consistency).await?;
        Ok(read.map(|Page { items, next }| Page { items: items.into_iter().map(|item| item.shard).collect(), next }))
    }

    /// As [`Client::list_shards`], with the time of each shard's last progress.
    ///
    /// # Errors
    /// As for [`Client::list_shards`].
    pub async fn list_progress(
        &self,
        run: &str,
        status: Option<ShardStatus>,
        after: Option<&str>,
        size: u32,
        consistency: Consistency,
    ) -> Result<Read<Page<ShardProgress>>, Error> {
        let request = self.list_request(run, status, after, size, consistency);
        let response = self.unary(Kind::Read, request).await?;
        self.set_fence_offset(response.fence_offset);
        shard_page(response, |shard| convert::progress(Some(shard)))
    }

    /// As [`Client::list_progress`], but omits each shard's metadata and reports whether it was skipped.
    ///
    /// # Errors
    /// As for [`Client::list_shards`].
    pub async fn list_summaries(
        &self,
        run: &str,
        status: Option<ShardStatus>,
        after: Option<&str>,
        size: u32,
        consistency: Consistency,
    ) -> Result<Read<Page<ShardSummary>>, Error> {
        let request = self.list_request(run, status, after, size, consistency);
        let response = self.unary(Kind::Read, v1::ListShardsRequest { omit_metadata: true, ..request }).await?;
        self.set_fence_offset(response.fence_offset);
        shard_page(response, convert::summary)
    }

    pub(crate) fn list_request(
        &self,
        run: &str,
        status: Option<ShardStatus>,
        after: Option<&str>,
        size: u32,
        consistency: Consistency,
    ) -> v1::ListShardsRequest {
        let (consistency, at_least) = self.fresh(consistency);
        v1::ListShardsRequest {
            tenant: self.tenant(),
            run: run.into(),
            consistency,
            page_size: size,
            after: after.unwrap_or_default().into(),
            status: status.map_or(v1::ShardStatus::Unspecified, v1::ShardStatus::from).into(),
            at_least,
            omit_metadata: false,
        }
    }
}

pub(crate) fn shard_page<T>(
    response: v1::ListShardsResponse,
    item: impl Fn(v1::Shard) -> Result<T, Error>,
) -> Result<Read<Page<T>>, Error> {
    let items = response.shards.into_iter().map(item).collect::<Result<_, _>>()?;
    let next = Some(response.next).filter(|next| !next.is_empty());
    convert::read(Page { items, next }, response.read)
}
