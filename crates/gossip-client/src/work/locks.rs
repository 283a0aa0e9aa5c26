//! Named locks.

use std::time::Duration;

use tokio::time::Instant;

use crate::api::shards::shard_page;
use crate::call::retry::Kind;
use crate::client::Client;
use crate::error::Error;
use crate::guard::{LeaseGuard, LeaseOptions, NoGuard, Request, Source};
use crate::options::LONGEST_TIME;
use crate::values::convert;
use crate::values::types::{Consistency, Page, Read, ShardInfo};

/// The run whose shards are a tenant's locks. Each has its lock's name as its metadata. The run
/// exists only while locks do.
pub const LOCKS: &str = "@locks";

/// A lock that is held, or was held recently.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockInfo {
    /// The lock's shard in the run [`LOCKS`].
    pub shard: ShardInfo,
    /// When the holder got the lock, in milliseconds on the lease clock. `None` without a lease, or for a grant below
    /// cluster level 1.
    pub acquired_ms: Option<u64>,
    /// The holder's [`LeaseGuard::fence`].
    pub storage_fence: u64,
}

impl Client {
    /// Lists one page of the tenant's locks.
    ///
    /// # Errors
    /// `RUN_NOT_FOUND` if there are none.
    pub async fn list_locks(
        &self,
        after: Option<&str>,
        size: u32,
        consistency: Consistency,
    ) -> Result<Read<Page<LockInfo>>, Error> {
        let request = self.list_request(LOCKS, None, after, size, consistency);
        let response = self.unary(Kind::Read, request).await?;
        self.set_fence_offset(response.fence_offset);
        let latest_offset = response.fence_offset;
        shard_page(response, |shard| {
            let storage_fence = shard.fence.saturating_add(shard.fence_offset.unwrap_or(latest_offset));
            Ok(LockInfo { acquired_ms: shard.acquired_ms, storage_fence, shard: convert::info(shard)? })
        })
    }

    /// Waits for a lock, also through outages, and keeps it until the guard is dropped. A lock needs no set-up.
    /// Waiters are served in order. Must be called inside a tokio runtime.
    ///
    /// The holder can lose the lock, for example during a long pause. So stop when [`LeaseGuard::lost`] resolves, and
    /// pass [`LeaseGuard::fence`], which rises with each holder, to whatever the lock protects.
    ///
    /// ```no_run
    /// # async fn report(fence: u64) {}
    /// # async fn example(client: gossip_client::Client) -> Result<(), gossip_client::Failure> {
    /// let guard = client.lock("nightly-report").await?;
    /// tokio::select! {
    ///     () = report(guard.fence()) => guard.release().await?,
    ///     lost = guard.lost() => return Err(lost.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `LIMIT_EXCEEDED` for a new lock at a quota; `LEVEL_TOO_LOW` below cluster level 3.
    ///
    /// # Cancellation
    /// The request leaves the queue, and a lock that was granted meanwhile is released. So the call can be used with
    /// `timeout` and `select!`. [`LeaseGuard::acquire`] has the details.
    pub async fn lock(&self, name: &str) -> Result<LeaseGuard, Error> {
        let worker = format!("process/{}", std::process::id());
        self.lock_with(name, &worker, LeaseOptions { wait: Duration::MAX, ..LeaseOptions::default() }).await
    }

    /// Like [`Client::lock`], but names the holder, and waits only for [`LeaseOptions::wait`].
    ///
    /// # Errors
    /// As for [`Client::lock`], and `LEASE_HELD` if the lock is still held after the wait. If the lock was granted
    /// despite an error, it is released.
    ///
    /// # Cancellation
    /// As for [`Client::lock`].
    pub async fn lock_with(&self, name: &str, worker: &str, options: LeaseOptions) -> Result<LeaseGuard, Error> {
        self.lock_for(name, worker, options.lease, options).await
    }

    /// Like [`Client::lock_with`], but the first lease lasts for `first`, up to a day. Renewals never shorten it. To
    /// run a scheduled job once, although machines start it at different times, end with
    /// [`LeaseGuard::leave_to_expire`].
    ///
    /// # Errors
    /// As for [`Client::lock_with`].
    ///
    /// # Cancellation
    /// As for [`Client::lock`].
    pub async fn lock_for(
        &self,
        name: &str,
        worker: &str,
        first: Duration,
        options: LeaseOptions,
    ) -> Result<LeaseGuard, Error> {
        let total_wait = options.wait.min(LONGEST_TIME);
        let end = Instant::now() + total_wait;
        let mut was_granted = false;
        loop {
            let source = Source::Lock { name: name.into(), worker: worker.into(), total_wait };
            let wait = end.saturating_duration_since(Instant::now());
            let request = Request { first, ..Request::new(LOCKS, source, LeaseOptions { wait, ..options }) };
            match LeaseGuard::obtain(self, request).await {
                // The lock was granted just before an outage, or has expired since.
                Err(NoGuard::NotRenewed(error))
                    if (error.is_lease_lost() || error.is_passing()) && Instant::now() < end =>
                {
                    was_granted = true;
                }
                outcome => return outcome.map_err(|failure| Error::from(failure).indefinite_if(was_granted)),
            }
        }
    }
}
