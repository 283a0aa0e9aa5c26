//! Splits off part of a shard for idle workers.
//!
//! Only the lease holder can split a shard. Holders therefore keep one shard of the run free: when
//! no shard is free, each holder splits off part of its remaining work. An idle worker claims that
//! part at once, and the next split follows.

use std::time::Duration;

use super::LeaseGuard;
use crate::call::flow::Class;
use crate::call::retry::ExtraRetries;
use crate::error::Error;
use crate::values::convert::need;
use crate::values::types::Consistency;

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The polling interval grows by this much for each live lease of the run, so all holders together send about 200 reads
/// per second.
const POLL_PER_LEASE: Duration = Duration::from_millis(5);
const MIN_POLL: Duration = Duration::from_millis(50);
const MAX_POLL: Duration = Duration::from_secs(5);

/// The service's hints to a lease holder: split the shard, or release it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Demand {
    /// No shard is free. Split the remaining work with [`LeaseGuard::split_off`].
    pub split: bool,
    /// The run has more leases than its limit allows. Release the shard after the current item.
    pub release: bool,
    /// When to check again.
    pub poll_after: Duration,
}

impl LeaseGuard {
    /// Checks whether this holder should split or release its shard. Both are optional, so if the
    /// read fails, neither is requested.
    pub async fn demand(&self) -> Demand {
        self.read_demand().await.unwrap_or(Demand { split: false, release: false, poll_after: RETRY_DELAY })
    }

    async fn read_demand(&self) -> Result<Demand, Error> {
        let client = self.client.managed(Class::Read, ExtraRetries::NONE);
        let load = client.run_load(&self.run, Consistency::Stale).await?.value;
        let leased = need(load.leased, "leased")?;
        let release = load.limit.is_some_and(|limit| leased > u64::from(limit));
        let poll_after = POLL_PER_LEASE.saturating_mul(u32::try_from(leased).unwrap_or(u32::MAX));
        Ok(Demand {
            split: !release && leased >= load.run.counts.active,
            release,
            poll_after: poll_after.clamp(MIN_POLL, MAX_POLL),
        })
    }

    /// Moves the keys from `at` onwards to a new shard, and retries until the outcome is known. Returns
    /// `false` if the service rejects the split, for example at the tenant's shard quota. Do not start work
    /// on those keys until it returns.
    ///
    /// # Errors
    /// The lease is lost, or the outcome is still unknown. Stop working on the shard.
    ///
    /// # Cancellation
    /// The split may still take effect without the guard's knowledge. Release the shard.
    pub async fn split_off(&self, at: Vec<u8>) -> Result<bool, Error> {
        match self.split_with(&self.while_held(Class::Write)?, self.client.op_id(), at).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_passing() || error.is_lease_lost() => Err(self.explain_loss(error)),
            Err(_) => Ok(false),
        }
    }
}
