//! Workers that rely on `LeaseGuard` and `Client::work`.
//! There are more workers than shards, so one always waits for a lease.
//!
//! The time during which a guard reports its lease as valid is recorded as a `section`,
//! and sections must not overlap (invariant S1). Some holders are disconnected in the middle of their work,
//! and continue for as long as their guard allows.
//! Finally, every key of a completed shard must have been processed.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use gossip_check::history::Value;
use gossip_client::clock::Moment;
use gossip_client::{
    Client, Consistency, Cursor, Error, Failure, Finish, LeaseGuard, LeaseOptions, Lost, Options, RunStatus, Shard,
    ShardSpec, ShardStatus,
};
use gossip_programs::link::{Link, LinkState, Rule};
use gossip_testkit::record::events::Event;
use gossip_testkit::record::finding::{Finding, LoadAllowance, LoadCheck};
use gossip_testkit::record::recorder::{Call, FirstProcess};
use gossip_testkit::rng::Stream;
use tokio::time::{Instant, sleep, timeout};

use super::{Context, RETRY_DELAY, Violations, ensure_run};

pub(super) const WORKERS: usize = 3;
const TENANT: &str = "guards";
const SHARDS: u8 = 2;
/// The keys of one shard. Processing them takes longer than the shortest lease.
const KEYS: u8 = 8;
const TIME_PER_KEY: Duration = Duration::from_millis(150);
/// How often a holder checks its guard.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// The extreme value of a client's timeout. It expires under any fault, and sometimes without one.
const SHORT_TIMEOUT: Duration = Duration::from_millis(25);

/// The processed keys, as (run, key) pairs.
type Processed = BTreeSet<(String, [u8; 2])>;

/// The state that the workers share.
#[derive(Clone, Debug)]
pub(super) struct Guards {
    context: Context,
    violations: Violations,
    processed: Arc<Mutex<Processed>>,
}

/// One use of the client library by one worker.
struct Attempt<'a> {
    guards: &'a Guards,
    process: i64,
    options: LeaseOptions,
    /// The client's only connection, and the fault to inject into it after the first key is processed.
    disconnect: Option<(&'a Link, Rule)>,
}

impl Guards {
    pub(super) fn new(context: Context, violations: Violations) -> Self {
        Guards { context, violations, processed: Arc::default() }
    }

    /// Works on one run after another, forever.
    pub(super) async fn work(self, number: usize) -> Result<()> {
        let client = self.context.client.for_tenant(TENANT);
        let defaults = Options::tenant(TENANT);
        let impatient = Options { attempt: SHORT_TIMEOUT, deadline: 2 * SHORT_TIMEOUT, ..defaults.clone() };
        let connect = |options| Client::lazy_tls(client.endpoints().to_vec(), options, self.context.tls.clone());
        let clients = [client.clone(), connect(defaults)?, connect(impatient)?];

        let name = format!("g{number}");
        let names = self.context.nodes.iter().map(|node| &node.name);
        let links: Vec<_> = names.zip(self.context.open_links().await?).collect();
        let mut rng = Stream::new(self.context.seed, &format!("guard-{number}"));
        let mut generation = 0;

        loop {
            let run = format!("guarded-{generation}");
            match ensure_run(&client, &run, shards(&run)).await {
                Ok(RunStatus::Active) => {}
                Ok(_) => {
                    generation += 1;
                    continue;
                }
                Err(_) => {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            }

            let lease = Duration::from_millis(rng.between(600, 1_500));
            let uses_work = rng.chance(50);
            let fault = Rule {
                forward: *rng.pick(&[LinkState::Drop, LinkState::Drop, LinkState::Pass]),
                backward: LinkState::Drop,
            };

            let unpinned = rng.pick(&clients);
            // A client that follows redirects would bypass the link, so this one is pinned to the leader.
            let leader = if rng.chance(40) { client.status().await.ok().map(|status| status.leader) } else { None };
            let link = links.iter().find(|(node, _)| Some(*node) == leader.as_ref()).map(|(_, link)| link);
            let client = link.map_or_else(|| unpinned.clone(), |link| client.pinned(&link.address().to_string()));
            // This load loses leases on purpose.
            let client = client.on_warning(|_| {});

            let attempt = Attempt {
                guards: &self,
                process: FirstProcess::Guards as i64 + number as i64,
                options: LeaseOptions { wait: lease, ..LeaseOptions::lease(lease) },
                disconnect: link.map(|link| (link, fault)),
            };
            let work = async {
                if uses_work {
                    attempt.with_work(&client, &run, &name).await
                } else {
                    attempt.with_guard(&client, &run, &name).await
                }
            };

            // Real applications may also cancel these futures.
            if !matches!(timeout(4 * lease, work).await, Ok(Ok(()))) {
                sleep(RETRY_DELAY).await;
            }
            if let Some(link) = link {
                link.set(Rule::default());
            }
        }
    }

    /// Checks that no shard was parked, or completed before all its keys were processed.
    pub(super) async fn check_runs(&self, client: &Client) -> Result<()> {
        let client = client.for_tenant(TENANT);
        let processed = self.processed.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for run in client.list_runs(None, 1000, Consistency::Linearizable).await?.value.items {
            for shard in client.list_shards(&run.run, None, None, 0, Consistency::Linearizable).await?.value.items {
                let missing = keys(&shard.range.start).find(|key| !processed.contains(&(run.run.clone(), *key)));
                self.violations.extend(check_shard(&shard.shard, shard.status, missing));
            }
        }
        Ok(())
    }
}

/// `missing` is a key of the shard that no worker has processed.
pub(super) fn check_shard(name: &str, status: ShardStatus, missing: Option<[u8; 2]>) -> Option<Finding> {
    match (status, missing) {
        (ShardStatus::Done, Some(key)) => {
            let message = format!("shard {name} was completed, but key {key:?} was never processed");
            Some(Finding::of(LoadCheck::KeysProcessed, message))
        }
        (ShardStatus::Parked, _) => {
            Some(Finding::of(LoadCheck::NotParked, format!("shard {name} was parked without cause")))
        }
        _ => None,
    }
}

/// If the lease is lost, `Client::work` must drop this future at its next poll.
pub(super) async fn check_work_stops(shard: &str, lease: Result<(), Lost>) -> Option<Finding> {
    lease.err().filter(|lost| *lost != Lost::Finished)?;
    for _ in 0..10 {
        sleep(CHECK_INTERVAL).await;
    }

    let message = format!("Client::work kept running on shard {shard} after its lease was lost");
    Some(Finding::of(LoadCheck::WorkStops, message))
}

/// `status` is that of the run after `Client::work` has returned.
pub(super) fn check_work_continues(run: &str, status: RunStatus) -> Option<Finding> {
    let message = format!("Client::work returned before run {run} had ended");
    (status == RunStatus::Active).then(|| Finding::of(LoadCheck::WorkContinues, message))
}

/// A guard must keep trying to renew its lease until its notice is due. A delay can only make it seem later.
pub(super) fn check_loss(lease: Duration, time_left: Duration) -> Option<Finding> {
    let notice = lease * LoadAllowance::Notice.amount() / 100;
    let early = time_left.saturating_sub(notice);

    let message = format!("a guard gave up its lease {early:?} before its notice was due");
    (!early.is_zero()).then(|| Finding::of(LoadCheck::GuardPersists, message))
}

fn shards(run: &str) -> Vec<ShardSpec> {
    (0..SHARDS).map(|shard| ShardSpec::new(format!("{run}-{shard}"), [shard], [shard + 1])).collect()
}

/// The keys of the shard that begins at `start`.
fn keys(start: &[u8]) -> impl Iterator<Item = [u8; 2]> + use<> {
    let shard = start.first().copied().unwrap_or_default();
    (0..KEYS).map(move |key| [shard, key])
}

impl Attempt<'_> {
    /// Processes one shard under a `LeaseGuard`. An early return drops the guard, which releases the lease.
    async fn with_guard(&self, client: &Client, run: &str, name: &str) -> Result<(), Failure> {
        let guard = LeaseGuard::claim(client, run, name, self.options).await?;
        let done = guard.grant().cursor.as_ref().map(|cursor| cursor.key.clone()).unwrap_or_default();
        let checkpoint = |key: [u8; 2]| guard.checkpoint(client.op_id(), Cursor::at(key));
        self.process(&guard, |key| key[..] > done[..], checkpoint).await?;
        guard.finish(Finish::Complete).await?;
        Ok(())
    }

    /// Processes shards with `Client::work`, until the run ends.
    async fn with_work(&self, client: &Client, run: &str, name: &str) -> Result<(), Failure> {
        let Guards { context, violations, .. } = self.guards;
        let each = |shard: Shard| async move {
            let result = self.process(shard.guard(), |key| shard.needs(key), |key| shard.checkpoint(key)).await;
            violations.extend(check_work_stops(shard.name(), shard.guard().check()).await);
            result
        };
        client.work_with(run, name, self.options, each).await?;

        let status = client.get_run(run, Consistency::Linearizable).await?.value.status;
        match check_work_continues(run, status) {
            None => context.events.add(Event::WorkFinished),
            violation => violations.extend(violation),
        }
        Ok(())
    }

    async fn process<T, F: Future<Output = Result<T, Error>>>(
        &self,
        guard: &LeaseGuard,
        is_needed: impl Fn([u8; 2]) -> bool,
        checkpoint: impl Fn([u8; 2]) -> F,
    ) -> Result<(), Failure> {
        let mut section = Section::enter(self, guard);
        let needed: Vec<[u8; 2]> = keys(&guard.range().start).filter(|key| is_needed(*key)).collect();
        for key in needed {
            section.work_for(TIME_PER_KEY).await?;
            self.guards.processed.lock().unwrap_or_else(PoisonError::into_inner).insert((guard.run().into(), key));
            checkpoint(key).await?;
            if let Some((link, fault)) = self.disconnect {
                link.set(fault);
                section.is_disconnected = true;
                section.work_for(2 * self.options.lease).await?;
            }
        }
        Ok(())
    }
}

/// Work under a guard. Dropping it records the time from its start to the last successful check.
struct Section<'a> {
    guards: &'a Guards,
    guard: &'a LeaseGuard,
    lease_length: Duration,
    call: Option<Call>,
    entered: i64,
    last_valid: i64,
    first_belief: Moment,
    is_disconnected: bool,
}

impl<'a> Section<'a> {
    fn enter(attempt: &Attempt<'a>, guard: &'a LeaseGuard) -> Self {
        let guards = attempt.guards;
        let recorder = &guards.context.recorder;
        let lease = guard.lease();
        let value = Value::map([("run", guard.run()), ("shard", &lease.shard), ("worker", &lease.worker)]);
        let value = value.with("fence", i64::try_from(lease.fence).unwrap_or(i64::MAX));
        let call = Some(recorder.invoke(attempt.process, "section", value));
        let entered = recorder.now();
        let first_belief = guard.believed_until();
        let lease_length = attempt.options.lease;
        Section {
            guards,
            guard,
            lease_length,
            call,
            entered,
            last_valid: entered,
            first_belief,
            is_disconnected: false,
        }
    }

    async fn work_for(&mut self, time: Duration) -> Result<(), Lost> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            sleep(CHECK_INTERVAL).await;
            // Read before the check, so that a stall between the two cannot lengthen the section.
            let now = self.guards.context.recorder.now();
            self.guard.check()?;
            self.last_valid = now;
        }
        Ok(())
    }
}

impl Drop for Section<'_> {
    fn drop(&mut self) {
        let Context { recorder, events, .. } = &self.guards.context;
        if self.guard.check() == Err(Lost::Unconfirmed) {
            let time_left = self.guard.believed_until().since(Moment::now());
            self.guards.violations.extend(check_loss(self.lease_length, time_left));
        }

        let belief = self.guard.believed_until();
        if belief > self.first_belief {
            events.add(Event::GuardRenewed);
        }
        if self.is_disconnected && self.guard.check() == Err(Lost::Unconfirmed) {
            events.add(Event::GuardLost);
        }
        if let Some(call) = self.call.take() {
            // The checker ignores work after `believed-until`. Here the guard itself has allowed that work, so it must
            // be checked.
            let until = recorder.clock().place(belief.as_nanos());
            call.ok(|sent| sent.with("entered", self.entered).with("left", self.last_valid).with("guard-until", until));
        }
    }
}
