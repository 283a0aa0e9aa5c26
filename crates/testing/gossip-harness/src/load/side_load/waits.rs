//! Times what applications wait for, with a client that has the default options.
//! The checker judges the times (invariant A3).

use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use gossip_check::history::Value;
use gossip_client::{Client, Consistency, Error, Grant, Options, Reason, ShardSpec};
use gossip_programs::link::Link;
use gossip_testkit::record::finding::{Finding, LoadCheck};
use gossip_testkit::record::recorder::{FirstProcess, Recorder};
use gossip_testkit::rng::Stream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Context, RETRY_DELAY, Violations, ensure_run};

const TENANT: &str = "waits";
const SHARD: &str = "only";
/// Each kind uses this many runs in turn, so that the leases of a round have expired before its run is used again.
const RUNS: usize = 32;

const SHORT_LEASE: Duration = Duration::from_millis(300);
const LONG_LEASE: Duration = Duration::from_secs(10);
/// How long a caller waits for an event that does not come.
const MAX_WAIT: Duration = Duration::from_secs(8);
/// The time that a caller gets to enter the queue.
const QUEUEING: Duration = Duration::from_millis(100);
/// A watch's round ends with the first change that may have missed the bound.
const SLOW: Duration = Duration::from_secs(3);

/// The awaited event.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// A shard whose lease is released or expires.
    Shard,
    /// A change of the run that it watches.
    Change,
    /// The end of its wait for a shard that stays leased.
    Timeout,
}

impl Kind {
    pub(super) const ALL: [Kind; 3] = [Kind::Shard, Kind::Change, Kind::Timeout];

    fn name(self) -> &'static str {
        match self {
            Kind::Shard => "shard",
            Kind::Change => "change",
            Kind::Timeout => "timeout",
        }
    }
}

/// When the event was due on the recorder's clock, and whether it happened.
type Outcome = Result<(i64, bool), Error>;

/// One wait, in a run with one shard.
struct Round<'a> {
    /// Causes the event.
    holder: &'a Client,
    /// Waits for it, on connections of its own.
    waiter: Client,
    /// A watcher's own links to the nodes. Other waiters have none.
    links: &'a [Link],
    recorder: &'a Recorder,
    violations: &'a Violations,
    run: String,
    /// Claims and acquires have separate queues.
    claims: bool,
}

/// Records one wait after another, forever.
pub(super) async fn run(context: Context, kind: Kind, violations: Violations) -> Result<()> {
    let mut endpoints: Vec<String> = context.nodes.iter().map(|node| node.address.clone()).collect();
    let connect = |endpoints| Client::lazy_tls(endpoints, Options::tenant(TENANT), context.tls.clone());
    let holder = connect(endpoints.clone())?;
    let mut links = Vec::new();
    if matches!(kind, Kind::Change) {
        links = context.open_links().await?;
        endpoints = links.iter().map(|link| link.address().to_string()).collect();
    }

    let mut rng = Stream::new(context.seed, &format!("wait-{}", kind.name()));
    for number in (0..RUNS).cycle() {
        // A watch stays at the first node that serves it.
        endpoints.rotate_left(1);
        let round = Round {
            holder: &holder,
            waiter: connect(endpoints.clone())?,
            links: &links,
            recorder: &context.recorder,
            violations: &violations,
            run: format!("{}-{number}", kind.name()),
            claims: rng.chance(50),
        };

        let value = Value::map([("for", Value::keyword(kind.name()))]);
        let call = context.recorder.invoke(FirstProcess::Waits as i64 + kind as i64, "wait", value);
        match round.play(kind, &mut rng).await {
            Ok((due, happened)) => call.ok(|sent| sent.with("due", due).with("happened?", happened)),
            Err(error) => _ = call.failed(&Error { definite: true, ..error }),
        }
        sleep(RETRY_DELAY).await;
    }
    Ok(())
}

/// Checks the log indexes of two consecutive changes from one watch.
pub(super) fn check_order(previous: u64, change: u64) -> Option<Finding> {
    let message = format!("a watch returned the change of entry {change} after that of {previous}");
    (change <= previous).then(|| Finding::of(LoadCheck::WatchOrder, message))
}

impl Round<'_> {
    async fn play(&self, kind: Kind, rng: &mut Stream) -> Outcome {
        ensure_run(self.holder, &self.run, vec![ShardSpec::new(SHARD, [], [])]).await?;
        match kind {
            Kind::Shard if rng.chance(25) => self.expiry().await,
            Kind::Shard => self.release(rng).await,
            Kind::Change => self.changes(rng.between(1, 16), rng).await,
            Kind::Timeout => self.timeout(Duration::from_millis(rng.between(200, 6_000))).await,
        }
    }

    async fn take(&self, client: &Client, worker: &str, lease: Duration, wait: Duration) -> Result<Grant, Error> {
        if self.claims {
            client.claim(client.op_id(), &self.run, worker, lease, wait).await
        } else {
            client.acquire(client.op_id(), &self.run, SHARD, worker, lease, wait).await
        }
    }

    /// `None` if the call hangs long after its wait.
    async fn queue(&self, worker: &str, wait: Duration) -> Option<Result<Grant, Error>> {
        timeout(wait + MAX_WAIT, self.take(&self.waiter, worker, SHORT_LEASE, wait)).await.ok()
    }

    async fn is_granted(&self) -> bool {
        matches!(self.queue("waiter", MAX_WAIT).await, Some(Ok(_)))
    }

    async fn hold(&self, lease: Duration) -> Result<Grant, Error> {
        self.take(self.holder, "holder", lease, SHORT_LEASE).await
    }

    fn after(&self, time: Duration) -> i64 {
        self.recorder.now().saturating_add(i64::try_from(time.as_nanos()).unwrap_or(i64::MAX))
    }

    async fn expiry(&self) -> Outcome {
        self.hold(SHORT_LEASE).await?;
        let due = self.after(SHORT_LEASE);
        Ok((due, self.is_granted().await))
    }

    /// The first of two callers in the queue is cancelled at about the time of the release. It may still get the lease.
    async fn release(&self, rng: &mut Stream) -> Outcome {
        let held = self.hold(LONG_LEASE).await?;
        let delay = Duration::from_millis(rng.below(3));
        let release = async {
            let mut cancelled = pin!(self.queue("cancelled", MAX_WAIT));
            let mut release = pin!(async {
                sleep(2 * QUEUEING).await;
                self.holder.release(self.holder.op_id(), &self.run, &held.lease).await?;
                if !delay.is_zero() {
                    sleep(delay).await;
                }
                Ok::<_, Error>(())
            });
            let released = tokio::select! {
                released = &mut release => released,
                _ = &mut cancelled => release.await,
            };
            released.map(|()| self.after(SHORT_LEASE))
        };
        let waiter = async {
            sleep(QUEUEING).await;
            Ok(self.is_granted().await)
        };
        tokio::try_join!(release, waiter)
    }

    async fn timeout(&self, wait: Duration) -> Outcome {
        self.hold(LONG_LEASE).await?;
        let due = self.after(wait);
        let refusal = self.queue("waiter", wait).await.and_then(Result::err).map(|error| error.kind());
        Ok((due, matches!(refusal, Some(Reason::LeaseHeld | Reason::NoShardFree))))
    }

    /// Makes one change, or two in quick succession, which a watch may combine.
    async fn change_run(&self, rng: &mut Stream) -> Result<(), Error> {
        let held = self.hold(SHORT_LEASE).await?;
        if rng.chance(50) {
            sleep(Duration::from_millis(*rng.pick(&[0, 5, 25]))).await;
            // The lease may have expired.
            let _ = self.holder.release(self.holder.op_id(), &self.run, &held.lease).await;
        }
        Ok(())
    }

    /// Keeps one watch open for up to `count` changes, and times the last one.
    async fn changes(&self, count: u64, rng: &mut Stream) -> Outcome {
        let (sender, mut seen) = watch::channel(0);
        let mut watch = self.waiter.watch_run(&self.run);
        let watching = async {
            while let Some(Ok(run)) = watch.next().await {
                let change = run.value.changed_at;
                let previous = sender.send_replace(change);
                self.violations.extend(check_order(previous, change));
            }
            drop(sender);
            std::future::pending().await
        };

        let changing = async {
            let mut last = (0, false);
            for number in 1..=count {
                // The watch resumes only for its last change, so that one stream carries all the others.
                if number == count {
                    self.links.iter().for_each(Link::close_connections);
                }
                sleep(2 * SHORT_LEASE).await;
                self.change_run(rng).await?;
                let change = self.holder.get_run(&self.run, Consistency::Linearizable).await?.value.changed_at;

                let (due, slow) = (self.recorder.now(), self.after(SLOW));
                last = (due, matches!(timeout(MAX_WAIT, seen.wait_for(|seen| *seen >= change)).await, Ok(Ok(_))));
                if !last.1 || self.recorder.now() > slow {
                    break;
                }
            }
            Ok(last)
        };

        tokio::select! {
            outcome = changing => outcome,
            never = watching => never,
        }
    }
}
