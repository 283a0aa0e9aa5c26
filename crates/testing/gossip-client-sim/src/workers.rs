//! The workload. Each worker holds guards, makes plain calls and watches the run, all at once. An operator replaces the run.

use std::cell::RefCell;
use std::rc::Rc;

use gossip_check::service::{Mutation, Root, Write};
use gossip_client::{Client, Cursor, Grant, LeaseGuard, LeaseOptions, Options, ShardSpec};
use tokio::time::timeout;

use crate::answers::{cursor, range};
use crate::calls::{Caller, write};
use crate::environment::{
    DriftingClock, Millis, NODES, chance, duration, index, node_address, now, pick, sleep, within, worker_name,
};
use crate::record::{DEADLINE, Hold, HoldEnd, Record, Watch};

/// No new work starts after this time.
const END: Millis = 22_000;
const SHARDS: usize = 3;
const LEASES: [Millis; 3] = [1_500, 3_000, 6_000];
const WAITS: [Millis; 3] = [0, 500, 2_500];

/// The run that the operator has started last.
pub(crate) type CurrentRun = Rc<RefCell<Option<String>>>;

struct Worker {
    caller: Caller,
    current: CurrentRun,
}

/// Runs one worker. The first one is also the operator.
pub(crate) async fn work(worker: usize, record: Rc<RefCell<Record>>, current: CurrentRun) -> turmoil::Result {
    // The drift margin allows 10 %.
    let clock = DriftingClock { nanos_per_milli: pick(&[920_000, 1_000_000, 1_080_000]) };
    let first = index(NODES);
    let endpoints = (0..NODES).map(|node| node_address((first + node) % NODES)).collect();
    let client = Client::lazy(endpoints, Options { deadline: duration(DEADLINE), ..Options::default() }.clock(clock))?;
    let this = Worker { caller: Caller { worker, client, clock, record }, current };
    let operate = async {
        if worker == 0 {
            this.operate().await;
        }
    };
    futures::join!(
        operate,
        this.repeat(Worker::hold_guard),
        this.repeat(Worker::use_plain_lease),
        this.repeat(Worker::watch)
    );
    // Dropped guards release their leases in the background.
    sleep(3_000).await;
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

/// How long to await a call before cancelling it. Usually the call ends first.
fn call_timeout() -> std::time::Duration {
    duration(if chance(10) { within(1, 1_500) } else { 10 * END })
}

impl Worker {
    async fn repeat(&self, task: impl AsyncFn(&Self, &str)) {
        while now() < END {
            let current = self.current.borrow().clone();
            if let Some(run) = current {
                task(self, &run).await;
            }
            sleep(within(10, 400)).await;
        }
    }

    async fn operate(&self) {
        let (caller, client) = (&self.caller, &self.caller.client);
        for run in (0..).map(|number| format!("r{number}")).take_while(|_| now() < END) {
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
            self.current.replace(Some(run.clone()));
            sleep(within(3_000, 14_000).min(END.saturating_sub(now()))).await;
            let cancel = (Mutation::CancelRun { reason: "over".into() }, 0);
            let send = async |op| client.cancel_run(op, &run, "over").await;
            while caller.call(&run, cancel.clone(), &send).await.is_err_and(|error| error.reason != "RUN_ENDED") {}
            self.current.replace(None);
        }
    }

    /// Works under a guard, and relies only on [`LeaseGuard::lost`] to stop in time.
    async fn hold_guard(&self, run: &str) {
        let Caller { worker, client, clock, record } = &self.caller;
        let (name, length) = (format!("{}-guard", worker_name(*worker)), pick(&LEASES));
        let options = LeaseOptions { wait: duration(pick(&WAITS)), ..LeaseOptions::lease(duration(length)) };
        let guard = if chance(50) {
            LeaseGuard::claim(client, run, &name, options).await
        } else {
            LeaseGuard::acquire(client, run, &shard_name(run, index(SHARDS)), &name, options).await
        };
        let Ok(guard) = guard else { return };
        let from = now();
        let checkpoints = async {
            loop {
                sleep(within(10, length / 2)).await;
                let to = next_cursor(guard.grant());
                let mutation = write(guard.lease(), Write::Checkpoint(cursor(&to)));
                let _ = self.caller.call(run, mutation, async |op| guard.checkpoint(op, to.clone()).await).await;
            }
        };
        let work = async { if chance(50) { checkpoints.await } else { std::future::pending::<()>().await } };
        let lost = tokio::select! {
            biased;
            lost = guard.lost() => Some(lost),
            _ = timeout(duration(within(10, 3 * length / 2)), work) => guard.check().err(),
        };
        let (mut to, mut end) = (now(), lost.map_or(HoldEnd::GivenUp, HoldEnd::Lost));
        if end == HoldEnd::GivenUp && chance(5) {
            end = HoldEnd::Completed;
            let mutation = write(guard.lease(), Write::Complete(None));
            let _ = self.caller.call(run, mutation, async |op| guard.complete(op, None).await).await;
        } else if end == HoldEnd::GivenUp && chance(50) {
            // Another task shares the guard, and works until it is told to stop.
            let other_task = async {
                let _ = timeout(duration(2 * length), guard.lost()).await;
                now()
            };
            (_, to) = futures::join!(timeout(call_timeout(), guard.give_back()), other_task);
        }
        let (run, lease) = (run.to_owned(), guard.lease().clone());
        let believed_until = clock.true_time(guard.believed_until());
        record.borrow_mut().holds.push(Hold { worker: *worker, run, lease, length, from, to, believed_until, end });
    }

    /// Takes a lease and writes under it without a guard, even after it has expired.
    async fn use_plain_lease(&self, run: &str) {
        let (caller, client) = (&self.caller, &self.caller.client);
        let (name, lease_ms, wait) =
            (format!("{}-plain", worker_name(caller.worker)), pick(&LEASES[..2]), pick(&WAITS));
        let (worker, length) = (name.as_str().into(), duration(lease_ms));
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
        if chance(80) {
            let send = async |op| client.release(op, run, lease).await;
            let _ = caller.call(run, write(lease, Write::Release), send).await;
        }
    }

    /// Watches the run until it ends. Some watchers also have a timer, which cancels each wait for the next change.
    async fn watch(&self, run: &str) {
        let (from, mut seen, mut error) = (now(), Vec::new(), None);
        let mut watch = self.caller.client.watch_run(run);
        let timer = duration(pick(&[300, 10 * END]));
        loop {
            match timeout(timer, watch.next()).await {
                Ok(Some(Ok(read))) => seen.push((now(), read.value.changed_at)),
                Ok(Some(Err(failure))) => error = Some(failure),
                Ok(None) => break,
                Err(_) => {}
            }
        }
        let watch = Watch { worker: self.caller.worker, run: run.to_owned(), from, to: now(), seen, error };
        self.caller.record.borrow_mut().watches.push(watch);
    }
}
