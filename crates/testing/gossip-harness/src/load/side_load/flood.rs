//! `--flood`: one tenant fills its byte quota, and floods the cluster with requests that must be rejected.
//!
//! The quota is filled before the first grant, so nothing that the tenant's holder does can make room again.
//! Every later request that adds data must therefore fail, and every request of the holder must succeed.
//!
//! The run is unknown if the quota was not reached, the holder completed no shard, or fewer claims or creations were
//! rejected than there are callers. The workload, the faults and all checks, including A1 to A5, stay the same.

mod growth;
#[cfg(test)]
pub(super) mod table;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use gossip_check::judge::Diagnostics;
use gossip_client::{Amounts, Client, Consistency, Cursor, Error, OpId, Options, Reason, ShardSpec, Tls};
use gossip_testkit::record::finding::LoadCheck;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{RETRY_DELAY, Violations, join_all, until_load_ends};

/// The flooding tenant.
pub const TENANT: &str = "flood";
/// The tenant that works at its ceiling.
pub const GROWING_TENANT: &str = "flood-growth";
/// The run in which the tenant's holder works. Deleting it makes room for all delayed requests, and for one more run.
pub const HELD: &str = "held";
/// A run that may have no leases.
const PAUSED: &str = "paused";
/// A run that is never started, so only the quota keeps it from getting shards.
const OPEN: &str = "open";
/// The run that every caller tries to create.
const EXCESS: &str = "excess";

/// The tenant's byte quota.
const QUOTA: u64 = 96 << 10;
/// The size of an empty run, according to the contract.
const RUN_BYTES: u64 = 4_096;
/// The number of shards that are together larger than an empty run.
const EXCESS_SHARDS: u8 = 7;
const HELD_SHARDS: u8 = 64;
/// Long enough not to expire during any run.
const LEASE: Duration = Duration::from_secs(12 * 3600);

/// A caller's pause after each response.
const INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for a caller's attempt. A flood's requests are slow, and each timeout adds a retry to those in flight.
const ATTEMPT: Duration = Duration::from_secs(5);
/// A node limits the calls in flight on each pipeline, so a large flood needs several clients.
const CALLERS_PER_CLIENT: usize = 500;
/// The time limit for filling the quota, and for making room again.
const LIMIT: Duration = Duration::from_secs(60);

/// A tenant at its quota, and its running tasks.
#[derive(Debug)]
pub struct Flood {
    tenant: Tenant,
    callers: usize,
    tasks: JoinSet<Result<()>>,
    /// The work of the tenant at its ceiling, which continues after the load.
    growing: JoinSet<()>,
}

#[derive(Clone, Debug)]
struct Tenant {
    client: Client,
    violations: Violations,
    counts: Arc<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    rejected_claims: AtomicU64,
    rejected_creations: AtomicU64,
    /// Calls that ended with a temporary error, such as `OVERLOADED`.
    failed_calls: AtomicU64,
    completed_shards: AtomicU64,
}

impl Flood {
    /// Fills the tenant's quota. Then starts its callers, and a holder whose work lasts for `duration`.
    /// They stop when `load_ended` becomes true.
    ///
    /// # Errors
    /// The quota could not be reached.
    pub async fn start(
        endpoints: &[String],
        tls: Option<&Tls>,
        callers: usize,
        duration: Duration,
        load_ended: &watch::Receiver<bool>,
    ) -> Result<Flood> {
        let client = Client::lazy_tls(endpoints.to_vec(), Options::tenant(TENANT), tls.cloned())?;
        let tenant = Tenant { client, violations: Violations::default(), counts: Arc::default() };
        timeout(LIMIT, tenant.fill()).await.context("timed out; every node must support cluster level 3")??;
        let mut growing = JoinSet::new();
        if let Some(other) = timeout(LIMIT, tenant.grow_another()).await.context("reaching a ceiling")?? {
            let load_ended = load_ended.clone();
            growing.spawn(other.finish_run(duration, move || *load_ended.borrow()));
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(until_load_ends(load_ended.clone(), tenant.clone().hold(duration)));
        let (flooder, endpoints, tls, load_ended) =
            (tenant.clone(), endpoints.to_vec(), tls.cloned(), load_ended.clone());
        // On a shared runtime, thousands of callers would delay the workload, which would look like an outage.
        tasks.spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(until_load_ends(load_ended, flooder.flood(endpoints, tls, callers)))
        });
        Ok(Flood { tenant, callers, tasks, growing })
    }

    /// Waits for the tasks, makes room again if the cluster `serves`, and reports the results.
    pub async fn finish(self, serves: bool, diagnostics: &mut Diagnostics) {
        let Flood { tenant, callers, tasks, growing } = self;
        let mut errors = join_all(tasks).await;
        if serves {
            errors.extend(timeout(LIMIT, growing.join_all()).await.context("finishing the run at a ceiling").err());
            let ended = timeout(LIMIT, tenant.make_room()).await.context("making room");
            errors.extend(ended.unwrap_or_else(Err).err());
        }
        let Counts { rejected_claims, rejected_creations, failed_calls, completed_shards } = &*tenant.counts;
        let [claims, creations, failed, completed] =
            [rejected_claims, rejected_creations, failed_calls, completed_shards].map(|count| count.load(Relaxed));
        if claims.min(creations) < callers as u64 {
            let gap = "the flood: fewer claims or creations were rejected than there are callers";
            diagnostics.missing_evidence.push(gap.into());
        }
        if completed == 0 {
            diagnostics.missing_evidence.push("the flood: its holder completed no shard".into());
        }
        diagnostics.notes.push(format!(
            "flood: {claims} claims and {creations} creations rejected, {failed} calls failed temporarily, \
             {completed} shards completed at the quota"
        ));
        diagnostics.system.extend(tenant.violations.take().iter().map(|found| format!("the flood: {}", found.message)));
        diagnostics.harness.extend(errors.iter().map(|error| format!("the flood: {error:#}")));
    }
}

impl Tenant {
    /// Creates the tenant's runs, and then empty ones until the quota has no room for another.
    async fn fill(&self) -> Result<()> {
        let client = &self.client;
        let quota = || Amounts { bytes: Some(QUOTA), shards: None, runs: None };
        // A new cluster raises its level shortly after it starts.
        while let Err(error) = self.until_decided(|op| client.set_quotas(op, Some(TENANT), quota(), None)).await {
            ensure!(error.kind() == Reason::LevelTooLow, error);
            sleep(RETRY_DELAY).await;
        }
        self.create(OPEN).await?;
        for (run, count) in [(HELD, HELD_SHARDS), (PAUSED, 1)] {
            self.create(run).await?;
            self.until_decided(|op| client.register_shards(op, run, shards(count), true)).await?;
        }
        self.until_decided(|op| client.set_run_limit(op, PAUSED, Some(0))).await?;
        self.add_empty_runs().await
    }

    async fn add_empty_runs(&self) -> Result<()> {
        // The number of runs is bounded, in case the service counts no bytes.
        for number in 0..QUOTA / RUN_BYTES {
            let used = self.used().await?;
            let fits = used + RUN_BYTES <= QUOTA;
            match self.create(&format!("filler-{number}")).await {
                Ok(()) if fits => {}
                Ok(()) => break,
                Err(error) if !fits && error.kind() == Reason::LimitExceeded => return Ok(()),
                Err(error) => bail!("a run was rejected at {used} of {QUOTA} bytes: {error}"),
            }
        }
        self.violations.add(LoadCheck::QuotaFills, format!("runs were created beyond the quota of {QUOTA} bytes"));
        Ok(())
    }

    /// Runs the callers. It returns only with an error.
    async fn flood(self, endpoints: Vec<String>, tls: Option<Tls>, callers: usize) -> Result<()> {
        let mut tasks = JoinSet::new();
        for first in (0..callers).step_by(CALLERS_PER_CLIENT) {
            let options = Options { attempt: ATTEMPT, ..Options::tenant(TENANT) };
            let caller = Tenant { client: Client::lazy_tls(endpoints.clone(), options, tls.clone())?, ..self.clone() };
            for number in (first..callers).take(CALLERS_PER_CLIENT) {
                tasks.spawn(caller.clone().call(number));
            }
        }
        Ok(tasks.join_next().await.context("there is no caller")??)
    }

    /// Alternates claims and creations. Each caller starts at a different point of the cycle.
    async fn call(self, number: usize) {
        for turn in number..usize::MAX {
            self.send(turn).await;
            sleep(INTERVAL).await;
        }
    }

    async fn send(&self, turn: usize) {
        let Tenant { client, counts, .. } = self;
        let op = client.op_id();
        let (what, outcome) = match turn % 4 {
            1 => ("a new run beyond the quota", client.create_run(op, EXCESS, Vec::new()).await.map(drop)),
            3 => {
                let outcome = client.register_shards(op, OPEN, shards(EXCESS_SHARDS), false).await;
                ("new shards beyond the quota", outcome.map(drop))
            }
            _ => {
                let outcome = client.claim(op, PAUSED, "flooder", LEASE, Duration::ZERO).await;
                ("a claim in a paused run", outcome.map(drop))
            }
        };
        let (expected, rejected) = match turn % 2 {
            0 => (Reason::NoShardFree, &counts.rejected_claims),
            _ => (Reason::LimitExceeded, &counts.rejected_creations),
        };
        match outcome {
            Err(error) if error.kind() == expected => _ = rejected.fetch_add(1, Relaxed),
            Err(error) if error.is_passing() => _ = counts.failed_calls.fetch_add(1, Relaxed),
            // `RUN_EXISTS`, for example, shows that a call without a response has succeeded.
            Err(error) => {
                self.violations.add(LoadCheck::FloodRejected, format!("the request for {what} returned {error}"))
            }
            Ok(()) => self.violations.add(LoadCheck::FloodRejected, format!("the request for {what} succeeded")),
        }
    }

    /// Finishes the shards of the holder's run, spread over `duration`.
    async fn hold(self, duration: Duration) -> Result<()> {
        for shard in 0..HELD_SHARDS {
            if let Err(error) = self.finish_shard(shard, duration / u32::from(HELD_SHARDS)).await {
                self.violations.add(LoadCheck::HolderAtQuota, format!("at the quota, the holder's {error:#}"));
                break;
            }
            self.counts.completed_shards.fetch_add(1, Relaxed);
        }
        Ok(())
    }

    async fn finish_shard(&self, shard: u8, work: Duration) -> Result<()> {
        let client = &self.client;
        let name = shard.to_string();
        let acquire = |op| client.acquire(op, HELD, &name, "holder", LEASE, Duration::ZERO);
        let lease = self.until_decided(acquire).await.context("acquisition was rejected")?.lease;
        sleep(work).await;
        self.until_decided(|op| client.renew(op, HELD, &lease, LEASE)).await.context("renewal was rejected")?;
        let checkpoint = |op| client.checkpoint(op, HELD, &lease, Cursor::at([shard, 1]));
        self.until_decided(checkpoint).await.context("checkpoint was rejected")?;
        self.until_decided(|op| client.complete(op, HELD, &lease, None)).await.context("completion was rejected")
    }

    /// Checks that the quota is still full, and that deleting a run makes room for a new one.
    async fn make_room(&self) -> Result<()> {
        let client = &self.client;
        match self.create("before-deletion").await {
            Err(error) if error.kind() == Reason::LimitExceeded => {}
            Err(error) => return Err(error.into()),
            Ok(()) => {
                self.violations.add(LoadCheck::QuotaStays, "after the load, a run was created beyond the quota".into())
            }
        }
        let steps = async {
            self.until_decided(|op| client.cancel_run(op, HELD, "to make room")).await.context("cancelling a run")?;
            match self.until_decided(|op| client.delete_run(op, HELD)).await {
                // An earlier attempt may have deleted it.
                Err(error) if error.kind() == Reason::RunNotFound => {}
                deleted => deleted.context("deleting a run")?,
            }
            self.create("after-deletion").await.context("creating a run after a deletion")
        };
        if let Err(error) = steps.await {
            self.violations.add(LoadCheck::DeletionMakesRoom, format!("no room was made: {error:#}"));
        }
        Ok(())
    }

    async fn create(&self, run: &str) -> Result<(), Error> {
        self.until_decided(|op| self.client.create_run(op, run, Vec::new())).await.map(drop)
    }

    async fn used(&self) -> Result<u64> {
        let quotas = self.until_decided(|_| self.client.get_quota(Consistency::Linearizable)).await?.value;
        quotas.tenants.first().and_then(|tenant| tenant.used.bytes).context("the service reports no bytes in use")
    }

    /// Repeats a call with one op id while it fails temporarily.
    async fn until_decided<T, F>(&self, call: impl Fn(OpId) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let op = self.client.op_id();
        loop {
            match call(op).await {
                Err(error) if error.is_passing() => sleep(RETRY_DELAY).await,
                decided => return decided,
            }
        }
    }
}

fn shards(count: u8) -> Vec<ShardSpec> {
    (0..count).map(|shard| ShardSpec::new(shard.to_string(), [shard], [shard + 1])).collect()
}
