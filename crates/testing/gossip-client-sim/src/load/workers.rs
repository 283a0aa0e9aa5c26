//! The workers. Each holds guards and locks, makes plain calls and watches the run, all at once.

use std::rc::Rc;

use gossip_check::model::{Mutation, Root, Write};
use gossip_client::{Client, Cursor, Finish, Grant, LeaseGuard, LeaseOptions, Options, ShardSpec};
use gossip_testkit::calls::answers::{cursor, range};
use gossip_testkit::schedule::Action;
use tokio::time::timeout;

use super::calls::{Caller, NEVER, call_timeout, write};
use super::shared::Shared;
use super::{keys, locks, pool, reads};
use crate::record::{DEADLINE, Effect, HoldEnd, SHARD_GUARD, Watch, guard_name};
use crate::scenario::{Extra, START};
use crate::world::hosts::Host;
use crate::world::random::{chance, index, pick, within};
use crate::world::time::{DriftingClock, Millis, duration, now, sleep, sleep_until, wait_for};

const SHARDS: usize = 3;
const LEASES: [Millis; 4] = [1_500, 3_000, 6_000, 30_000];
const WAITS: [Millis; 3] = [0, 500, 2_500];
const LONGEST_HOLD: Millis = 12_000;

struct Worker {
    caller: Caller,
}

/// Runs one worker, with a new client for each cluster.
pub(crate) async fn work(worker: usize, clusters: Vec<Rc<Shared>>) -> turmoil::Result {
    Host::Worker(worker).boot();
    for shared in clusters {
        wait_for(Millis::MAX, || shared.endpoints.get().is_some()).await;
        work_in_cluster(worker, shared).await?;
    }
    std::future::pending().await
}

/// The first worker also creates and cancels the runs.
async fn work_in_cluster(worker: usize, shared: Rc<Shared>) -> turmoil::Result {
    // The drift margin allows 10 % between a worker's clock and a node's.
    let drift = if shared.scenario.schedule.has(|action| matches!(action, Action::Skew(_))) { 40_000 } else { 80_000 };
    let clock = DriftingClock { nanos_per_milli: pick(&[1_000_000 - drift, 1_000_000, 1_000_000 + drift]) };
    let mut endpoints = shared.endpoints.get().expect("the cluster was founded").clone();
    let first = index(endpoints.len());
    endpoints.rotate_left(first);
    let client = Client::lazy(endpoints, Options { deadline: duration(DEADLINE), ..Options::default() }.clock(clock))?;
    // The record already has each lost lease.
    let client = client.on_warning(|_| {});
    let this = Worker { caller: Caller { worker, client, clock, shared: Rc::clone(&shared) } };
    let operate = async {
        if worker == 0 {
            this.operate().await;
        }
    };
    sleep_until(START).await;
    // A client learns the members after its first call. A paused load could make that call too late.
    while shared.scenario.extra == Extra::Lifecycle && this.caller.client.status().await.is_err() {}

    futures::join!(
        operate,
        this.repeat(Worker::hold_guard),
        this.repeat(Worker::use_plain_lease),
        this.repeat(Worker::watch),
        this.repeat(Worker::read),
        locks::run(&this.caller),
        pool::run(&this.caller),
        keys::run(&this.caller),
    );
    shared.busy_workers.update(|busy| busy - 1);
    // The client still releases leases in the background.
    wait_for(Millis::MAX, || shared.is_complete.get()).await;
    Ok(())
}

/// Names are unique across runs, because the checker compares the holders of a name.
fn shard_name(run: &str, number: usize) -> String {
    format!("{run}-{number}")
}

/// A cursor in the shard's range that rises with time.
fn next_cursor(grant: &Grant) -> Cursor {
    Cursor::at([&grant.range.start[..], &now().to_be_bytes()].concat())
}

impl Worker {
    async fn repeat(&self, task: impl AsyncFn(&Self, &str)) {
        while !self.caller.shared.is_over() {
            let current = self.caller.shared.current_run.borrow().clone();
            if let Some(run) = current {
                task(self, &run).await;
            }
            self.caller.shared.rest(within(10, 400)).await;
        }
    }

    async fn operate(&self) {
        let caller = &self.caller;
        let Caller { client, shared, .. } = caller;
        // A restored cluster still has the earlier runs.
        let numbers = shared.cluster * 1_000..;
        for run in numbers.map(|number| format!("r{number}")).take_while(|_| !shared.is_over()) {
            sleep(within(10, 300)).await;
            let create = (Mutation::CreateRun { metadata: [].into() }, 0);
            if caller.call(&run, create, async |op| client.create_run(op, &run, Vec::new()).await).await.is_err() {
                continue;
            }
            let spec = |n: usize| ShardSpec::new(shard_name(&run, n), [n as u8 + 1], [n as u8 + 2]);
            let specs: Vec<ShardSpec> = (0..SHARDS).map(spec).collect();
            let root =
                |of: &ShardSpec| Root { shard: of.shard[..].into(), range: range(&of.range), metadata: [].into() };
            let register = (Mutation::Register { shards: specs.iter().map(root).collect(), start: true }, 0);
            let send = async |op| client.register_shards(op, &run, specs.clone(), true).await;
            if caller.call(&run, register, send).await.is_err() {
                continue;
            }
            shared.current_run.replace(Some(run.clone()));
            shared.until_over(sleep(within(3_000, 14_000))).await;
            let cancel = (Mutation::CancelRun { reason: "over".into() }, 0);
            let send = async |op| client.cancel_run(op, &run, "over").await;
            while caller.call(&run, cancel.clone(), &send).await.is_err_and(|error| error.reason != "RUN_ENDED") {}
            shared.current_run.replace(None);
        }
    }

    async fn hold_guard(&self, run: &str) {
        let Caller { worker, client, shared, .. } = &self.caller;
        let name = format!("{}-{}{SHARD_GUARD}", guard_name(*worker), now());
        let length = pick(&LEASES);
        let options = LeaseOptions { wait: duration(pick(&WAITS)), ..LeaseOptions::lease(duration(length)) };

        let take = async {
            if chance(50) {
                LeaseGuard::claim(client, run, &name, options).await
            } else {
                LeaseGuard::acquire(client, run, &shard_name(run, index(SHARDS)), &name, options).await
            }
        };
        let Ok(outcome) = timeout(call_timeout(), take).await else { return };
        shared.record_error(&outcome, Effect::Grant(name));
        let Ok(guard) = outcome else { return };

        let from = now();
        let checkpoints = async {
            loop {
                self.caller.shared.rest(within(10, length / 2)).await;
                let to = next_cursor(guard.grant());
                let mutation = write(guard.lease(), Write::Checkpoint(cursor(&to)));
                let _ = self.caller.call(run, mutation, async |op| guard.checkpoint(op, to.clone()).await).await;
            }
        };
        let work = async { if chance(50) { checkpoints.await } else { std::future::pending::<()>().await } };
        let planned = duration(within(10, LONGEST_HOLD.min(3 * length / 2)));
        let lost = self.caller.work_under(&guard, timeout(planned, work)).await;

        let mut to = now();
        let mut end = lost.map_or(HoldEnd::GivenUp, HoldEnd::Lost);
        if end == HoldEnd::GivenUp && chance(5) {
            end = HoldEnd::Completed;
            if chance(50) {
                shared.record_finish(&guard, &guard.finish(Finish::Complete).await);
            } else {
                let mutation = write(guard.lease(), Write::Complete(None));
                let _ = self.caller.call(run, mutation, async |op| guard.complete(op, None).await).await;
            }
        } else if end == HoldEnd::GivenUp && chance(50) {
            // Another task shares the guard, and works until it is told to stop.
            let other_task = async {
                let _ = timeout(duration(2 * length), guard.lost()).await;
                now()
            };
            (_, to) = futures::join!(timeout(call_timeout(), guard.give_back()), other_task);
        }
        self.caller.record_hold(&guard, length, from..to, end);
    }

    /// Takes a lease and writes under it without a guard, even after it has expired.
    async fn use_plain_lease(&self, run: &str) {
        let caller = &self.caller;
        let client = &caller.client;
        let name = format!("w{}-plain", caller.worker);
        let lease_ms = pick(&LEASES[..2]);
        let wait = pick(&WAITS);
        let worker = name.as_str().into();
        let length = duration(lease_ms);

        let take = async {
            if chance(50) {
                let send = async |op| client.claim(op, run, &name, length, duration(wait)).await;
                return caller.call(run, (Mutation::Claim { worker, lease_ms }, wait), send).await;
            }
            let shard = shard_name(run, index(SHARDS));
            let send = async |op| client.acquire(op, run, &shard, &name, length, duration(wait)).await;
            caller.call(run, (Mutation::Acquire { shard: shard[..].into(), worker, lease_ms }, wait), send).await
        };
        let Ok(Ok(grant)) = timeout(call_timeout(), take).await else { return };

        let lease = &grant.lease;
        let one_write = async || {
            sleep(within(0, 60)).await;
            if chance(40) {
                let send = async |op| client.renew(op, run, lease, length).await;
                let _ = timeout(call_timeout(), caller.call(run, write(lease, Write::Renew { lease_ms }), send)).await;
            } else {
                let to = next_cursor(&grant);
                let send = async |op| client.checkpoint(op, run, lease, to.clone()).await;
                let _ =
                    timeout(call_timeout(), caller.call(run, write(lease, Write::Checkpoint(cursor(&to))), send)).await;
            }
        };
        for _ in 0..within(0, 4) {
            futures::join!(one_write(), one_write());
        }

        self.end_plain_lease(run, &grant).await;
    }

    /// Most leases are released. Some end with a change of their shard, and some expire.
    async fn end_plain_lease(&self, run: &str, Grant { lease, range, .. }: &Grant) {
        let caller = &self.caller;
        let client = &caller.client;
        // Every cursor is below this key.
        let cut = [&range.start[..], &[0x80]].concat();

        match index(20) {
            0 => {
                let send = async |op| client.split_replace(op, run, lease, vec![cut.clone()]).await;
                let _ = caller.call(run, write(lease, Write::SplitReplace { cuts: vec![cut[..].into()] }), send).await;
            }
            1 => {
                let send = async |op| client.split_residual(op, run, lease, cut.clone()).await;
                let _ = caller.call(run, write(lease, Write::SplitResidual { at: cut[..].into() }), send).await;
            }
            2 => {
                let park = async |op| client.park(op, run, lease, "later").await;
                let _ = caller.call(run, write(lease, Write::Park { reason: "later".into() }), park).await;

                let unpark = async |op| client.unpark(op, run, &lease.shard).await;
                let _ = caller.call(run, (Mutation::Unpark { shard: lease.shard[..].into() }, 0), unpark).await;
            }
            3..=5 => {}
            _ => {
                let send = async |op| client.release(op, run, lease).await;
                let _ = caller.call(run, write(lease, Write::Release), send).await;
            }
        }
    }

    async fn read(&self, run: &str) {
        reads::read(&self.caller, run, &shard_name(run, index(SHARDS))).await;
    }

    /// Watches the run until it ends. Some watchers also have a timer, which cancels each wait for the next change.
    async fn watch(&self, run: &str) {
        let from = now();
        let mut seen = Vec::new();
        let mut error = None;
        let mut watch = self.caller.client.watch_run(run);
        let timer = duration(pick(&[300, NEVER]));
        loop {
            match timeout(timer, watch.next()).await {
                Ok(Some(Ok(read))) => seen.push((now(), read.value.changed_at)),
                Ok(Some(Err(failure))) => error = Some(failure),
                Ok(None) => break,
                Err(_) => {}
            }
        }
        let watch = Watch { worker: self.caller.worker, run: run.to_owned(), from, to: now(), seen, error };
        self.caller.shared.record.borrow_mut().watches.push(watch);
    }
}
