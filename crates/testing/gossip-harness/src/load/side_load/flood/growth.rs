//! A tenant whose work takes it to its ceiling. Its growth must stop there, and its run must still finish.

use std::time::Duration;

use anyhow::{Context as _, Result};
use gossip_client::{Amounts, Consistency, Cursor, Reason};
use gossip_testkit::record::finding::{Finding, LoadAllowance, LoadCheck};
use tokio::time::sleep;

use super::{GROWING_TENANT, HELD, HELD_SHARDS, LEASE, QUOTA, RETRY_DELAY, Tenant, shards};

/// The first cluster level at which tenants have ceilings.
const LEVEL: u32 = 4;
/// The tenant's ceiling, according to the contract.
const CEILING: u64 = QUOTA + (512 << 10);
/// The longest time for one shard, which the end of the load may have to wait for.
const LONGEST_WORK: Duration = Duration::from_secs(5);

impl Tenant {
    /// Returns a second tenant that is at its ceiling, or `None` if the cluster's level has none.
    pub(super) async fn grow_another(&self) -> Result<Option<Tenant>> {
        // The responding node may not have applied the entry that raised the level.
        let applied = self.until_decided(|_| self.client.get_quota(Consistency::Linearizable)).await?.applied;
        let level = loop {
            match self.until_decided(|_| self.client.status()).await? {
                status if status.applied_index >= applied => break status.level,
                _ => sleep(RETRY_DELAY).await,
            }
        };
        if level < LEVEL {
            return Ok(None);
        }
        let tenant = Tenant { client: self.client.for_tenant(GROWING_TENANT), ..self.clone() };
        let client = &tenant.client;
        let quota = || Amounts { bytes: Some(QUOTA), shards: None, runs: None };
        tenant.until_decided(|op| client.set_quotas(op, Some(GROWING_TENANT), quota(), None)).await?;
        tenant.create(HELD).await?;
        tenant.until_decided(|op| client.register_shards(op, HELD, shards(HELD_SHARDS), true)).await?;
        tenant.check_growth().await;
        Ok(Some(tenant))
    }

    pub(super) async fn check_growth(&self) {
        let rejected = |error| Some(Finding::of(LoadCheck::GrowthAllowed, format!("{error:#}")));
        if let Some(Finding { check, message }) = self.grow().await.unwrap_or_else(rejected) {
            self.violations.add(check, format!("on the way to a ceiling: {message}"));
        }
    }

    /// Begins as many shards as possible, and releases them unfinished.
    async fn grow(&self) -> Result<Option<Finding>> {
        let client = &self.client;
        let mut leases = Vec::new();
        for _ in 0..HELD_SHARDS {
            match self.until_decided(|op| client.claim(op, HELD, "holder", LEASE, Duration::ZERO)).await {
                Err(error) if error.kind() == Reason::NoShardFree => break,
                granted => leases.push(granted?.lease),
            }
        }
        if let Some(violation) = check_size(self.used().await?) {
            return Ok(Some(violation));
        }

        let first = leases.first().context("no shard was granted")?;
        let large = self.until_decided(|op| client.checkpoint(op, HELD, first, Cursor::at([0; 2_000]))).await;
        if let Some(violation) = check_large_cursor(large.err().map(|error| error.kind())) {
            return Ok(Some(violation));
        }

        for lease in &leases {
            self.until_decided(|op| client.release(op, HELD, lease)).await?;
        }
        Ok(None)
    }

    /// Finishes the run, spread over `duration`. Once the load `is_over`, it does the rest at once.
    pub(super) async fn finish_run(self, duration: Duration, is_over: impl Fn() -> bool) {
        let client = &self.client;
        let steps = async {
            for _ in 0..HELD_SHARDS {
                let lease =
                    self.until_decided(|op| client.claim(op, HELD, "holder", LEASE, Duration::ZERO)).await?.lease;
                if !is_over() {
                    sleep((duration / u32::from(HELD_SHARDS)).min(LONGEST_WORK)).await;
                }
                self.until_decided(|op| client.complete(op, HELD, &lease, None)).await?;
            }
            self.until_decided(|op| client.complete_run(op, HELD)).await
        };
        if let Err(error) = steps.await {
            let message = format!("an accepted run could not finish at its ceiling: {error}");
            self.violations.add(LoadCheck::FinishesAtCeiling, message);
        }
    }
}

pub(super) fn check_size(used: u64) -> Option<Finding> {
    let allowed = CEILING..CEILING + u64::from(LoadAllowance::GrantBytes.amount());
    let message = format!("growth ended at {used} bytes instead of {CEILING}");
    (!allowed.contains(&used)).then(|| Finding::of(LoadCheck::GrowthStops, message))
}

pub(super) fn check_large_cursor(rejection: Option<Reason>) -> Option<Finding> {
    let is_refused = rejection == Some(Reason::LimitExceeded);
    (!is_refused).then(|| Finding::of(LoadCheck::CursorAtCeiling, "a large cursor was not refused".into()))
}
