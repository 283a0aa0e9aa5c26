//! A pool's worker. It reads the members several times a second, and claims or releases items until it has its share.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, sleep};

use super::item::Item;
use super::share::shares;
use crate::client::Client;
use crate::error::Error;
use crate::guard::{LeaseGuard, LeaseOptions};
use crate::reason::Reason;
use crate::types::{Consistency, PoolInfo, RunStatus};

/// How often the pool is read, and how long a claim queues. A claim is never cancelled, because its grant could be lost.
const POLL: Duration = Duration::from_millis(250);

/// In a large pool, each member adds this to the time between reads.
const POLL_PER_MEMBER: Duration = Duration::from_micros(1_500);

/// A membership is shorter than a long lease, so that no items are released for a worker that has crashed.
const LONGEST_MEMBERSHIP: Duration = Duration::from_secs(5);

/// Workers often start together. A new one claims once the members have not changed for this long.
const CLAIM_DELAY: Duration = Duration::from_secs(1);

/// The others release a little later, when the new worker's claims are already queued.
const RELEASE_DELAY: Duration = Duration::from_millis(1_500);

/// Neither waits longer than this, even if the members keep changing.
const LONGEST_DELAY: Duration = Duration::from_secs(5);

const MOST_CLAIMS: usize = 32;

/// The pause after an error, and before an item whose work has returned by itself is offered again.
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
    /// Joins a pool, and calls `each` for every item of this worker's share. The calls run concurrently on the caller's task,
    /// and must not block it. `worker` must be unique among the pool's workers.
    ///
    /// `each` works until [`Item::stopping`] resolves, saves its cursor and returns. The item is then released, and its next
    /// owner starts at once. If the lease is lost, the future of `each` is dropped before another worker can get the item.
    ///
    /// The call returns after `shutdown` has resolved or the pool has ended, once all items are released. It waits out outages.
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
    pub async fn work_pool<W: Future<Output = ()>>(
        &self,
        run: &str,
        worker: &str,
        options: PoolOptions,
        shutdown: impl Future<Output = ()>,
        each: impl Fn(Item) -> W,
    ) -> Result<(), Error> {
        let member = Member { client: self, run, worker, options };
        let outcome = match member.join().await {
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
}

/// The pool, the shards that this worker must release, and when it last extended its membership.
type Observation = (PoolInfo, Vec<String>, Instant);

impl Member<'_> {
    fn membership(self) -> Duration {
        self.options.lease.lease.min(LONGEST_MEMBERSHIP)
    }

    async fn join(self) -> Result<(), Error> {
        self.client.join_pool(self.run, self.worker, self.membership(), self.options.capacity).await
    }

    async fn work<W: Future<Output = ()>>(
        self,
        shutdown: impl Future<Output = ()>,
        each: impl Fn(Item) -> W,
    ) -> Result<(), Error> {
        let mut shutdown = pin!(shutdown);
        let mut observation = pin!(self.observe(Duration::ZERO, Some(Instant::now())));
        let mut claims = FuturesUnordered::new();
        let mut running = FuturesUnordered::new();
        let mut balance = Balance::new();
        let mut parallel_claims = 1;
        let outcome = loop {
            while claims.len() < parallel_claims.min(balance.missing(self.options.capacity)) {
                claims.push(self.claim());
            }
            tokio::select! {
                () = &mut shutdown => break Ok(()),
                observed = &mut observation => {
                    let (pool, removing, joined) = match observed {
                        Ok(observed) if observed.0.status == RunStatus::Active => observed,
                        ended => break ended.map(drop),
                    };
                    let is_member = balance.update(&pool, &removing, self.worker);
                    let delay = POLL.max(POLL_PER_MEMBER * pool.members.len() as u32).min(self.membership() / 4);
                    observation.set(self.observe(delay, is_member.then_some(joined)));
                }
                Some(claimed) = claims.next() => match claimed {
                    Ok(Some(guard)) => {
                        parallel_claims = MOST_CLAIMS.min(parallel_claims + 1);
                        let item = Item::new(guard);
                        running.push(own(balance.add(&item), item, &each));
                    }
                    Ok(None) => parallel_claims = 1,
                    Err(error) => break Err(error),
                },
                Some(number) = running.next() => drop(balance.items.remove(&number)),
            }
        };
        balance.items.values().for_each(Item::stop);
        let late_grants = claims.for_each_concurrent(None, release_unused);
        // If leaving fails, the membership expires.
        let _ = tokio::join!(self.client.leave_pool(self.run, self.worker), running.count(), late_grants);
        outcome
    }

    /// Reads the pool after `delay`, and extends the membership first if that is due.
    async fn observe(self, delay: Duration, joined: Option<Instant>) -> Result<Observation, Error> {
        sleep(delay).await;
        let mut rejected_since = None;
        loop {
            let attempt = async {
                let joined = match joined.filter(|joined| joined.elapsed() < self.membership() / 4) {
                    Some(joined) => joined,
                    None => self.join().await.map(|()| Instant::now())?,
                };
                let (pool, removing) =
                    self.client.read_pool(self.run, self.worker, Consistency::Linearizable).await?.value;
                Ok::<_, Error>((pool, removing, joined))
            };
            match attempt.await {
                Err(error) if error.is_passing() => {}
                // Credentials that worked before may be about to be renewed.
                Err(error)
                    if error.kind() == Reason::Unauthenticated
                        && rejected_since.get_or_insert_with(Instant::now).elapsed() < self.options.lease.lease => {}
                outcome => return outcome,
            }
            sleep(POLL).await;
        }
    }

    /// Claims one item. `None` if none is free at the moment.
    async fn claim(self) -> Result<Option<LeaseGuard>, Error> {
        let Member { client, run, worker, options } = self;
        let (op, started) = (client.op_id(), Instant::now());
        let error = loop {
            match client.claim(op, run, worker, options.lease.lease, POLL).await {
                Ok(grant) => return Ok(LeaseGuard::keep(client, run, grant, options.lease).await.ok()),
                Err(error) if error.kind() == Reason::NoShardFree => return Ok(None),
                // Keep the op id: if the claim took effect, the retry gets its response.
                Err(error) if !error.definite && started.elapsed() < options.lease.lease => sleep(POLL).await,
                Err(error) => break error,
            }
        };
        // These must not stop the items that are running.
        if error.is_passing() || matches!(error.kind(), Reason::LimitExceeded | Reason::Unauthenticated) {
            sleep(PAUSE).await;
            return Ok(None);
        }
        Err(error)
    }
}

async fn release_unused(claimed: Result<Option<LeaseGuard>, Error>) {
    if let Ok(Some(guard)) = claimed {
        let _ = guard.release().await;
    }
}

/// Runs the work on an item, releases the item, and returns `number`.
async fn own<W: Future<Output = ()>>(number: u64, item: Item, each: impl Fn(Item) -> W) -> u64 {
    let guard = item.guard();
    let expiry = async {
        guard.lost().await;
        sleep(guard.believed_until().since(guard.client().now())).await;
    };
    tokio::select! {
        biased;
        () = expiry => {}
        () = each(item.clone()) => drop(tokio::time::timeout(PAUSE, item.stopping()).await),
    }
    item.stop();
    // If the release fails, the lease is left to expire.
    let _ = guard.give_back().await;
    number
}

/// This worker's items, and how many it should have.
#[derive(Debug)]
struct Balance {
    /// In the order in which they were claimed.
    items: BTreeMap<u64, Item>,
    claimed: u64,
    /// The number of items to claim in addition to those that are not stopping.
    wanted: usize,
    members: Vec<String>,
    members_changed: Instant,
    /// When this worker started, until it begins to claim.
    new_since: Option<Instant>,
    /// Since when this worker has had too many items.
    excess_since: Option<Instant>,
}

impl Balance {
    fn new() -> Balance {
        let now = Instant::now();
        Balance {
            items: BTreeMap::new(),
            claimed: 0,
            wanted: 0,
            members: Vec::new(),
            members_changed: now,
            new_since: Some(now),
            excess_since: None,
        }
    }

    fn add(&mut self, item: &Item) -> u64 {
        self.claimed += 1;
        self.wanted = self.wanted.saturating_sub(1);
        self.items.insert(self.claimed, item.clone());
        self.claimed
    }

    /// The number of items to claim now. Items that are still stopping count against the capacity.
    fn missing(&self, capacity: Option<u32>) -> usize {
        self.wanted.min(capacity.map_or(usize::MAX, |capacity| (capacity as usize).saturating_sub(self.items.len())))
    }

    /// Stops the items that this worker should not have. Returns whether it is a member.
    fn update(&mut self, pool: &PoolInfo, removing: &[String], worker: &str) -> bool {
        if !removing.is_empty() {
            let removing: std::collections::HashSet<&String> = removing.iter().collect();
            self.items.values().filter(|item| removing.contains(&item.guard().lease().shard)).for_each(Item::stop);
        }
        let names = pool.members.iter().map(|member| &member.worker);
        if !names.clone().eq(&self.members) {
            (self.members, self.members_changed) = (names.cloned().collect(), Instant::now());
        }
        let Some(position) = self.members.iter().position(|member| member == worker) else {
            self.wanted = 0;
            return false;
        };
        let share = usize::try_from(shares(pool.items, &pool.members)[position]).unwrap_or(usize::MAX);
        let kept: Vec<&Item> = self.items.values().filter(|item| !item.is_stopping()).collect();
        let stable_for = self.members_changed.elapsed();
        let is_over = |since: &Instant, delay| stable_for >= delay || since.elapsed() >= LONGEST_DELAY;
        self.new_since.take_if(|since| is_over(since, CLAIM_DELAY));
        self.wanted = if self.new_since.is_some() { 0 } else { share.saturating_sub(kept.len()) };
        self.excess_since = (kept.len() > share).then(|| self.excess_since.unwrap_or_else(Instant::now));
        if self.excess_since.take_if(|since| is_over(since, RELEASE_DELAY)).is_some() {
            // The newest items go first. After a worker's restart these are the ones that it had, so no others move.
            kept[share..].iter().for_each(|item| item.stop());
        }
        true
    }
}
