//! Tests of the task that owns a lease, against a scripted node.

use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use gossip_client::clock::{Clock, Moment, SystemClock};
use gossip_client::{Client, LeaseGuard, LeaseOptions, Lost, Options, Reason};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{self, Instant, sleep, timeout};

use crate::guard::Set;
use crate::support::{Node, Reply, refuse};

const LONG: Duration = Duration::from_secs(60);
const LEASE: Duration = Duration::from_secs(10_000);
const OPTIONS: LeaseOptions = LeaseOptions { lease: LEASE, wait: Duration::ZERO, every: None, notice: None };

/// Each call makes one attempt, so any repetition comes from the task.
fn client(node: &Node, clock: impl Clock + 'static) -> Client {
    let options = Options { retries: 0, attempt: LONG, connect: LONG, deadline: LONG, ..Options::default() };
    Client::lazy(vec![node.address.clone()], options.clock(clock)).unwrap()
}

async fn acquire(client: &Client) -> LeaseGuard {
    LeaseGuard::acquire(client, "r", "s", "w", OPTIONS).await.unwrap()
}

/// Blocks the test's runtime, so only the background thread can make the condition true.
#[track_caller]
fn block_until(holds: impl Fn() -> bool) {
    let started = std::time::Instant::now();
    while !holds() {
        assert!(started.elapsed() < LONG, "timed out");
        thread::sleep(Duration::from_millis(5));
    }
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[tokio::test]
async fn a_cancelled_request_is_repeated_until_its_outcome_is_known_and_then_released() {
    let node = Node::start(vec![Reply::Never, Reply::Lose, refuse("NO_SHARD_FREE")]).await;
    let client = client(&node, Set::default());
    tokio::select! {
        outcome = LeaseGuard::next(&client, "r", "w", OPTIONS) => panic!("{outcome:?}"),
        () = node.asked("claim") => {}
    }
    block_until(|| node.methods() == ["claim", "claim", "claim", "claim", "release"]);
    let seen = node.seen();
    assert!(seen[..4].iter().all(|claim| claim.op_id == seen[0].op_id));
}

#[test]
fn a_failed_request_is_repeated_before_the_exit_only_if_it_may_have_taken_effect() {
    for (reply, expected) in
        [(Reply::Lose, &["acquire", "acquire", "release"][..]), (refuse("NOT_LEADER"), &["acquire"])]
    {
        let runtime = runtime();
        let node = runtime.block_on(Node::start(vec![reply]));
        let client = client(&node, Set::default());
        runtime.block_on(LeaseGuard::acquire(&client, "r", "s", "w", OPTIONS)).unwrap_err();
        drop(runtime);
        assert_eq!(node.methods(), expected);
    }
}

#[tokio::test]
async fn a_failed_release_is_retried_until_it_is_answered() {
    let node = Node::start(vec![Reply::Good, Reply::Lose, refuse("NOT_LEADER"), Reply::Lose]).await;
    let guard = acquire(&client(&node, Set::default())).await;
    guard.give_back().await.unwrap_err();
    block_until(|| node.methods() == ["acquire", "release", "release", "release", "release"]);
}

#[tokio::test]
async fn a_lost_lease_is_released_only_after_both_its_drop_and_its_notice_period() {
    let options = LeaseOptions { every: Some(LEASE), notice: Some(Duration::from_millis(10)), ..OPTIONS };
    for is_dropped_first in [false, true] {
        let node = Node::start(vec![]).await;
        let clock = Set::default();
        let guard = LeaseGuard::acquire(&client(&node, clock.clone()), "r", "s", "w", options).await.unwrap();
        let end = guard.believed_until();
        clock.to(if is_dropped_first { end.before(Duration::from_millis(1)) } else { end });
        assert_eq!(guard.lost().await, Lost::Unconfirmed);
        let guard = (!is_dropped_first).then_some(guard);
        sleep(Duration::from_millis(200)).await;
        assert_eq!(node.methods(), ["acquire"]);
        clock.to(end);
        drop(guard);
        block_until(|| node.methods() == ["acquire", "release"]);
    }
}

#[test]
fn a_lease_that_is_left_to_expire_is_not_released() {
    let runtime = runtime();
    let node = runtime.block_on(Node::start(vec![]));
    let guard = runtime.block_on(acquire(&client(&node, Set::default())));
    guard.leave_to_expire();
    runtime.block_on(guard.release()).unwrap();
    drop(runtime);
    assert_eq!(node.methods(), ["acquire"]);
}

#[derive(Debug)]
struct TokioClock(Instant);

impl Clock for TokioClock {
    fn now(&self) -> Moment {
        Moment::from_nanos(0).after(self.0.elapsed())
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_and_the_warning_follow_paused_time() {
    let node = Node::start(vec![]).await;
    let client = client(&node, TokioClock(Instant::now()));
    let guard = acquire(&client).await;
    for _ in 0..4 {
        let before = guard.believed_until();
        tokio::task::yield_now().await;
        time::advance(LEASE / 2).await;
        tokio::task::yield_now().await;
        block_until(|| guard.believed_until() > before);
    }
    node.then(Reply::Never);
    assert_eq!(timeout(LEASE, guard.lost()).await, Ok(Lost::Unconfirmed));
    assert!(client.now() < guard.believed_until());
}

/// Advances by a whole lease during each request.
#[derive(Debug)]
struct SlowResponses(Node);

impl Clock for SlowResponses {
    fn now(&self) -> Moment {
        Moment::from_nanos(0).after(LEASE * self.0.seen().len() as u32)
    }
}

#[tokio::test]
async fn an_expired_guard_is_never_returned() {
    let node = Node::start(vec![]).await;
    let slow = client(&node, SlowResponses(node.clone()));
    let error = LeaseGuard::claim(&slow, "r", "w", OPTIONS).await.unwrap_err();
    assert!(error.is_passing() && error.message.contains("too slowly"), "{error}");
    block_until(|| node.methods() == ["claim", "renew", "renew", "renew", "release"]);

    let options = LeaseOptions { notice: Some(LEASE), ..OPTIONS };
    let error = LeaseGuard::next(&client(&node, Set::default()), "r", "w", options).await.unwrap_err();
    assert_eq!(error.kind(), Reason::InvalidArgument);
}

#[tokio::test]
async fn work_is_not_polled_after_its_lease_has_expired_and_repeated_losses_are_reported() {
    let node = Node::start(vec![]).await;
    let clock = Set::default();
    let warnings = Arc::new(Mutex::new(Vec::new()));
    let printed = warnings.clone();
    let ending = node.clone();
    let client = client(&node, clock.clone()).on_warning(move |text| {
        printed.lock().unwrap().push(text.to_owned());
        ending.then(refuse("RUN_ENDED"));
    });
    let late_steps = Mutex::new(0);
    let each = async |shard: gossip_client::Shard| {
        clock.to(shard.guard().believed_until());
        tokio::task::yield_now().await;
        *late_steps.lock().unwrap() += 1;
        Ok(())
    };
    let worked = timeout(LONG, client.work_with("r", "w", OPTIONS, each)).await.unwrap().unwrap();
    assert_eq!((worked.left, *late_steps.lock().unwrap()), (3, 0));
    assert!(warnings.lock().unwrap()[0].starts_with("lost 3 leases in a row"));
}

#[tokio::test]
async fn leases_that_are_lost_together_cause_no_warning() {
    let node = Node::start(vec![]).await;
    let clock = Set::default();
    let client = client(&node, clock.clone()).on_warning(|text| panic!("{text}"));
    let guards = [acquire(&client).await, acquire(&client).await, acquire(&client).await];
    clock.to(guards[0].believed_until());
    assert!(guards.iter().all(|guard| guard.check().is_err()));
}

#[test]
fn many_clients_share_one_thread_and_one_wait_for_an_unresponsive_cluster() {
    const CLIENTS: u32 = 100;
    let runtime = runtime();
    let node = runtime.block_on(Node::start(vec![]));
    for _ in 0..CLIENTS {
        let guard = runtime.block_on(acquire(&client(&node, Set::default())));
        runtime.spawn(async move {
            let _guard = guard;
            pending::<()>().await;
        });
    }
    let threads = std::fs::read_dir("/proc/self/task").unwrap().flatten();
    let names = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
    assert_eq!(names.filter(|name| name.trim() == "gossip-leases").count(), 1);

    node.then(Reply::Never);
    let started = std::time::Instant::now();
    drop(runtime);
    assert!(started.elapsed() < gossip_client::LAST_WAIT * CLIENTS / 2);
}

#[test]
fn a_resumed_lease_is_not_released_by_its_earlier_guard() {
    for is_lost in [false, true] {
        let runtime = runtime();
        let node = runtime.block_on(Node::start(vec![]));
        let clock = Set::default();
        let earlier = runtime.block_on(acquire(&client(&node, clock.clone())));
        if is_lost {
            clock.to(earlier.believed_until());
        }

        let other_client = client(&node, clock);
        let resumed = runtime.block_on(LeaseGuard::keep(&other_client, "r", earlier.grant().clone(), OPTIONS)).unwrap();
        assert!(earlier.check().is_err() && resumed.check().is_ok());
        runtime.block_on(earlier.release()).unwrap();

        resumed.leave_to_expire();
        drop(runtime);
        assert_eq!(node.methods(), ["acquire", "renew"]);
    }
}

#[tokio::test]
async fn a_lease_whose_release_may_still_arrive_is_not_resumed() {
    let node = Node::start(vec![Reply::Good, Reply::Never]).await;
    let client = client(&node, Set::default());
    let grant = acquire(&client).await.grant().clone();
    node.asked("release").await;

    let error = LeaseGuard::keep(&client, "r", grant, OPTIONS).await.unwrap_err();
    assert_eq!(error.reason, gossip_client::LEASE_LOST);
    block_until(|| node.methods() == ["acquire", "release", "release"]);
}

#[tokio::test]
async fn a_recent_grant_is_kept_through_an_outage_but_not_without_a_renewal() {
    let node = Node::start(vec![Reply::Good, Reply::Good, Reply::Lose, refuse("NOT_LEADER")]).await;
    let clock = Set::default();
    let client = client(&node, clock.clone());
    let first = client.acquire(client.op_id(), "r", "a", "w", LEASE, Duration::ZERO).await.unwrap();
    let second = client.acquire(client.op_id(), "r", "b", "w", LEASE, Duration::ZERO).await.unwrap();

    LeaseGuard::keep(&client, "r", first, PROMPT).await.unwrap().leave_to_expire();
    assert_eq!(node.methods()[2..], ["renew"; 3]);

    node.then(refuse("NOT_LEADER"));
    let expire = async {
        while node.seen().len() == 5 {
            sleep(Duration::from_millis(5)).await;
        }
        clock.to(clock.now().after(LEASE));
    };
    let (outcome, ()) = tokio::join!(LeaseGuard::keep(&client, "r", second, PROMPT), expire);
    assert_eq!(outcome.unwrap_err().reason, "DEADLINE");
}

/// Returns a client, and a receiver for its warnings.
fn with_warnings(client: &Client) -> (Client, mpsc::Receiver<String>) {
    let (sender, warnings) = mpsc::channel();
    (client.on_warning(move |text| drop(sender.send(text.to_owned()))), warnings)
}

/// With a short notice, the background thread reads the clock often.
const PROMPT: LeaseOptions = LeaseOptions { notice: Some(Duration::from_millis(10)), ..OPTIONS };

#[test]
fn a_stalled_holder_keeps_its_lease_until_its_limit_or_else_gets_a_warning() {
    for (limit, renewals, expected) in [(Some(LEASE), 2, "no longer renewed"), (None, 30, "still renewed")] {
        let runtime = runtime();
        let node = runtime.block_on(Node::start(vec![]));
        let clock = Set::default();
        let (client, warnings) = with_warnings(&client(&node, clock.clone()));
        let client = limit.map_or(client.clone(), |limit| client.with_stall_limit(limit));
        let guard = runtime.block_on(LeaseGuard::acquire(&client, "r", "s", "w", PROMPT)).unwrap();

        for _ in 0..renewals {
            let before = guard.believed_until();
            clock.to(clock.now().after(LEASE / 2));
            block_until(|| guard.believed_until() > before);
        }
        clock.to(clock.now().after(LEASE / 2));
        assert!(warnings.recv_timeout(LONG).unwrap().contains(expected));
        assert!(warnings.recv_timeout(Duration::from_millis(100)).is_err());
        assert!(limit.is_none() || node.seen().len() == 1 + renewals);
    }
}

#[tokio::test]
async fn the_stall_limit_applies_to_an_uncollected_grant_but_not_to_an_idle_holder() {
    let node = Node::start(vec![]).await;
    let (client, warnings) = with_warnings(&client(&node, SystemClock).with_stall_limit(Duration::from_secs(1)));
    let options = LeaseOptions { every: Some(Duration::from_millis(50)), ..OPTIONS };
    let idle = LeaseGuard::acquire(&client, "idle", "s", "w", options).await.unwrap();

    node.then(Reply::Slow(Duration::from_millis(500)));
    let mut uncollected = pin!(LeaseGuard::acquire(&client, "uncollected", "s", "w", options));
    assert!(futures::poll!(&mut uncollected).is_pending());
    let warning = tokio::task::spawn_blocking(move || warnings.recv_timeout(LONG)).await.unwrap().unwrap();
    assert!(warning.contains("in uncollected"), "{warning}");

    let before = idle.believed_until();
    block_until(|| idle.believed_until() > before);
}
