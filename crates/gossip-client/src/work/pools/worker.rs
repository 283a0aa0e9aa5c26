//! A pool's worker. It reads the members several times a second, and claims or releases items until it has its share.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{Fuse, FusedFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, sleep};

use super::balance::Balance;
use super::failover::{Failover, Survey};
use super::item::Item;
use crate::call::flow::Class;
use crate::call::retry::ExtraRetries;
use crate::client::Client;
use crate::error::Error;
use crate::guard::{LeaseGuard, LeaseOptions, NoGuard, Request};
use crate::reason::Reason;
use crate::values::types::{Consistency, PoolInfo, RunStatus};

/// How often the pool is read, and how long a claim queues.
const POLL: Duration = Duration::from_millis(250);

/// In a large pool, each member adds this to the time between reads.
const POLL_PER_MEMBER: Duration = Duration::from_micros(1_500);

/// A membership is shorter than a long lease, so that no items are released for a worker that has crashed.
const LONGEST_MEMBERSHIP: Duration = Duration::from_secs(5);

const MOST_CLAIMS: usize = 32;

/// The pause at a quota, and before an item whose work has returned by itself is offered again.
const PAUSE: Duration = Duration::from_secs(1);

/// The settings of [`Client::work_pool`].
#[derive(Clone, Copy, Debug, Default)]
pub struct PoolOptions {
    /// The lease on each item. [`LeaseOptions::wait`] is ignored.
    pub lease: LeaseOptions,
    /// The most items that this worker takes. Default: no limit.
    pub capacity: Option<u32>,
}

impl Client {
    /// Joins a pool, and calls `each` for every item of this worker's share. The calls run concurrently on the
    /// caller's task, and must not block it. `worker` must be unique among the pool's workers.
    ///
    /// `each` works until [`Item::stopping`] resolves, saves its cursor and returns. The item is then
    /// released, and its next owner starts at once. If the lease is lost, the future of `each` is dropped
    /// before another worker can get the item.
    ///
    /// The call returns after `shutdown` has resolved or the pool has ended, once all items are
    /// released. It waits out outages.
    ///
    /// ```no_run
    /// # async fn poll(feed: &[u8], after: &[u8]) -> Vec<u8> { Vec::new() }
    /// # async fn example(client: gossip_client::Client) -> Result<(), gossip_client::Error> {
    /// let each = async |item: gossip_client::Item| {
    ///     let mut cursor = item.cursor().unwrap_or_default().to_vec();
    ///     loop {
    ///         cursor = tokio::select! {
    ///             next = poll(item.bytes(), &cursor) => next,
    ///             () = item.stopping() => return,
    ///         };
    ///         let _ = item.save(cursor.clone()).await;
    ///     }
    /// };
    /// client.work_pool("feeds", "host-a", Default::default(), std::future::pending(), each).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// `RUN_NOT_FOUND`, `WRONG_RUN_KIND`, `INVALID_ARGUMENT`, `FORBIDDEN`, or any error of the first request.
    ///
    /// # Cancellation
    /// The futures of `each` are dropped without notice, and the membership expires. An item is released once every
    /// clone of it is dropped. Use `shutdown` to let the work save its cursors.
    pub async fn work_pool<W: Future<Output = ()>>(
        &self,
        run: &str,
        worker: &str,
        options: PoolOptions,
        shutdown: impl Future<Output = ()>,
        each: impl Fn(Item) -> W,
    ) -> Result<(), Error> {
        let is_leaving = Arc::default();
        let member = Member { client: self, run, worker, options, is_leaving: &is_leaving };
        let outcome = match member.join(self, options.capacity).await {
            Ok(()) => member.work(shutdown, each).await,
            Err(error) => Err(error),
        };
        outcome.or_else(|error| if error.kind() == Reason::RunEnded { Ok(()) } else { Err(error) })
    }
}

#[derive(Clone, Copy, Debug)]
struct Member<'a> {
    client: &'a Client,
    run: &'a str,
    worker: &'a str,
    options: PoolOptions,
    /// A worker that is leaving does not wait for the end of an outage.
    is_leaving: &'a Arc<AtomicBool>,
}

/// The pool, the shards that this worker must release, and when it last extended its membership.
type Observation = (PoolInfo, Vec<String>, Instant);

impl Member<'_> {
    fn membership(self) -> Duration {
        self.options.lease.lease.min(LONGEST_MEMBERSHIP)
    }

    /// Waits out outages until the worker leaves, and rejected credentials for one lease.
    fn retries(self) -> ExtraRetries {
        let is_leaving = Arc::clone(self.is_leaving);
        let stays = move |_| !is_leaving.load(Ordering::Relaxed);
        let lease = self.options.lease.lease;
        ExtraRetries::NONE.transient_while(stays.clone()).credentials_while(move |time| stays(time) && time < lease)
    }

    async fn join(self, client: &Client, capacity: Option<u32>) -> Result<(), Error> {
        client.join_pool(self.run, self.worker, self.membership(), capacity).await
    }

    async fn work<W: Future<Output = ()>>(
        self,
        shutdown: impl Future<Output = ()>,
        each: impl Fn(Item) -> W,
    ) -> Result<(), Error> {
        let mut shutdown = pin!(shutdown);
        let mut observation = pin!(self.observe(Duration::ZERO, Some(Instant::now()), self.options.capacity));
        let surveyor = self.client.managed(Class::Read, ExtraRetries::NONE);
        let mut survey = pin!(Fuse::terminated());
        let mut failover = Failover::new(self.worker, self.options.capacity);
        let mut claims = FuturesUnordered::new();
        let mut running = FuturesUnordered::new();
        let mut balance = Balance::new();
        let mut parallel_claims = 1;

        let outcome = loop {
            while claims.len() < parallel_claims.min(balance.missing(failover.capacity())) {
                claims.push(self.claim());
            }

            tokio::select! {
                () = &mut shutdown => break Ok(()),
                observed = &mut observation => {
                    let (pool, removing, joined) = match observed {
                        Ok(observed) if observed.0.status == RunStatus::Active => observed,
                        ended => break ended.map(drop),
                    };

                    balance.update(&pool, &removing, self.worker);
                    let is_announced = failover.observe(&pool);
                    for item in balance.items.values().filter(|item| item.take_recovery()) {
                        failover.forget(item.shard());
                    }

                    if survey.is_terminated() && failover.needs_survey(balance.failing()) {
                        survey.set(Survey::take(&surveyor, self.run).fuse());
                    }
                    let delay = POLL.max(POLL_PER_MEMBER * pool.members.len() as u32).min(self.membership() / 4);
                    observation.set(self.observe(delay, is_announced.then_some(joined), failover.capacity()));
                }
                surveyed = &mut survey, if !survey.is_terminated() => if let Ok(surveyed) = surveyed {
                    let offered = failover.decide(&surveyed, balance.failing(), balance.kept().count());
                    balance.kept().filter(|item| offered.contains(item.shard())).for_each(Item::stop);
                },
                Some(claimed) = claims.next() => match claimed {
                    Ok(Some(guard)) => {
                        parallel_claims = MOST_CLAIMS.min(parallel_claims + 1);
                        let item = Item::new(guard);
                        running.push(self.own(balance.add(&item), item, &each));
                    }
                    Ok(None) => parallel_claims = 1,
                    Err(error) => break Err(error),
                },
                Some(number) = running.next() => drop(balance.items.remove(&number)),
            }
        };

        self.is_leaving.store(true, Ordering::Relaxed);
        balance.items.values().for_each(Item::stop);
        // A claim that is in flight may still be granted.
        let late_grants = claims.for_each_concurrent(None, release_unused);
        // If leaving fails, the membership expires.
        let _ = tokio::join!(self.client.leave_pool(self.run, self.worker), running.count(), late_grants);
        outcome
    }

    /// Reads the pool after `delay`, and extends the membership first if that is due.
    async fn observe(
        self,
        delay: Duration,
        joined: Option<Instant>,
        capacity: Option<u32>,
    ) -> Result<Observation, Error> {
        sleep(delay).await;
        let joined = match joined.filter(|joined| joined.elapsed() < self.membership() / 4) {
            Some(joined) => joined,
            None => {
                self.join(&self.client.managed(Class::Write, self.retries()), capacity).await?;
                Instant::now()
            }
        };

        let reader = self.client.managed(Class::Read, self.retries());
        let (pool, removing) = reader.read_pool(self.run, self.worker, Consistency::Linearizable).await?.value;
        Ok((pool, removing, joined))
    }

    /// Claims one item. `None` if none is free at the moment.
    async fn claim(self) -> Result<Option<LeaseGuard>, Error> {
        let Member { client, run, worker, options, .. } = self;
        let request = Request::claim(run, worker, LeaseOptions { wait: POLL, ..options.lease });
        let error = match LeaseGuard::obtain(client, Request { retries: self.retries(), ..request }).await {
            Ok(guard) => return Ok(Some(guard)),
            Err(NoGuard::NotGranted(error)) => error,
            Err(NoGuard::NotRenewed(_)) => return Ok(None),
        };
        match error.kind() {
            Reason::NoShardFree => Ok(None),
            // A quota must not stop the items that are running.
            Reason::LimitExceeded => {
                sleep(PAUSE).await;
                Ok(None)
            }
            _ => Err(error),
        }
    }

    /// Runs the work on an item, releases the item, and returns `number`.
    async fn own<W: Future<Output = ()>>(self, number: u64, item: Item, each: impl Fn(Item) -> W) -> u64 {
        let guard = item.guard();
        let expiry = async {
            guard.lost().await;
            sleep(guard.believed_until().since(guard.client().now())).await;
        };
        let work = async { each(item.clone()).await };
        let has_expired = |_| guard.client().now() >= guard.believed_until();
        tokio::select! {
            biased;
            () = expiry => {}
            _ = guard.run_checked(work, has_expired) => drop(tokio::time::timeout(PAUSE, item.stopping()).await),
        }
        item.stop();
        if let Some(cursor) = item.take_unsaved() {
            // Leases do not age during an outage, so one that this worker has given up may be live afterwards.
            let client = self.client.managed(Class::Write, self.retries());
            let _ = client.checkpoint(client.op_id(), self.run, guard.lease(), cursor).await;
        }
        let _ = guard.give_back().await;
        number
    }
}

async fn release_unused(claimed: Result<Option<LeaseGuard>, Error>) {
    if let Ok(Some(guard)) = claimed {
        let _ = guard.release().await;
    }
}
