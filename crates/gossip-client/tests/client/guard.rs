//! Tests of lease guards against a scripted node, with a manually set clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::support::{Node, Reply, refuse};
use gossip_client::clock::{Clock, Moment};
use gossip_client::{Client, Cursor, LAST_WAIT, LEASE_LOST, LeaseGuard, LeaseOptions, Lost, Options};
use tokio::runtime::Runtime;

const LEASE: Duration = Duration::from_secs(100);
const NOTICE: Duration = Duration::from_millis(10);
const OPTIONS: LeaseOptions = LeaseOptions { lease: LEASE, wait: Duration::ZERO, every: None, notice: Some(NOTICE) };

#[derive(Clone, Debug, Default)]
pub(crate) struct Set(Arc<AtomicU64>);

impl Set {
    pub(crate) fn to(&self, moment: Moment) {
        self.0.store(moment.as_nanos(), Ordering::Release);
    }

    fn to_secs(&self, secs: u64) {
        self.to(Moment::from_nanos(secs * 1_000_000_000));
    }
}

impl Clock for Set {
    fn now(&self) -> Moment {
        Moment::from_nanos(self.0.load(Ordering::Acquire))
    }
}

async fn guard(node: &Node) -> (LeaseGuard, Client, Set) {
    let clock = Set::default();
    clock.to_secs(1_000);
    let client = Client::lazy(vec![node.address.clone()], Options::default().clock(clock.clone())).unwrap();
    let guard = LeaseGuard::acquire(&client, "r", "s", "w", OPTIONS).await.unwrap();
    (guard, client, clock)
}

#[tokio::test]
async fn a_guard_renews_after_a_third_and_times_the_lease_from_the_request() {
    let node = Node::start(vec![]).await;
    let (guard, _, clock) = guard(&node).await;
    assert_eq!(guard.believed_until(), Moment::from_nanos(1_090_000_000_000));
    clock.to_secs(1_034);
    node.asked("renew").await;
    while guard.believed_until() != Moment::from_nanos(1_124_000_000_000) {
        tokio::task::yield_now().await;
    }
    assert_eq!(guard.check(), Ok(()));
}

#[tokio::test]
async fn a_guard_warns_before_expiry_if_the_node_does_not_respond() {
    let node = Node::start(vec![]).await;
    let (guard, _, clock) = guard(&node).await;
    node.then(Reply::Never);
    clock.to(guard.believed_until().before(NOTICE * 2));
    node.asked("renew").await;
    assert_eq!(guard.check(), Ok(()));
    clock.to(guard.believed_until().before(NOTICE));
    assert_eq!(guard.lost().await, Lost::Unconfirmed);
    assert!(clock.now() < guard.grant().believed_until, "the warning must come before the lease expires");
    let error = guard.checkpoint(gossip_client::OpId::random(), Cursor::at("k")).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), (LEASE_LOST, true));
    assert!(!node.methods().contains(&"checkpoint"), "no write is sent after the lease is lost");
}

#[tokio::test]
async fn a_guard_reports_a_rejected_renewal() {
    let node = Node::start(vec![]).await;
    let (guard, _, clock) = guard(&node).await;
    node.then(refuse("FENCE_MISMATCH"));
    clock.to_secs(1_034);
    let Lost::Refused(error) = guard.lost().await else { panic!("the reason is lost") };
    assert_eq!(error.reason, "FENCE_MISMATCH");
    assert!(guard.check().is_err());
}

#[tokio::test]
async fn a_rejected_write_marks_the_lease_as_lost() {
    let node = Node::start(vec![Reply::Good, refuse("LEASE_EXPIRED")]).await;
    let (guard, client, _) = guard(&node).await;
    guard.checkpoint(client.op_id(), Cursor::at("k")).await.unwrap_err();
    assert!(matches!(guard.lost().await, Lost::Refused(error) if error.reason == "LEASE_EXPIRED"));
}

#[tokio::test]
async fn dropping_a_guard_releases_the_lease_unless_it_has_ended() {
    let node = Node::start(vec![]).await;
    let (dropped, client, _) = guard(&node).await;
    drop(dropped);
    node.asked("release").await;

    let other = Node::start(vec![]).await;
    let (completed, ..) = guard(&other).await;
    completed.complete(client.op_id(), None).await.unwrap();
    assert_eq!(completed.lost().await, Lost::Finished);
    drop(completed);
    let (released, ..) = guard(&other).await;
    released.release().await.unwrap();
    assert_eq!(other.methods(), ["acquire", "complete", "acquire", "release"]);
}

#[tokio::test]
async fn a_delayed_grant_is_renewed_before_it_is_returned() {
    let node = Node::start(vec![]).await;
    let clock = Set::default();
    clock.to_secs(1_000);
    let client = Client::lazy(vec![node.address.clone()], Options::default().clock(clock.clone())).unwrap();
    let grant = client.acquire(client.op_id(), "r", "s", "w", LEASE, Duration::ZERO).await.unwrap();
    // Simulates queueing for longer than the lease: the client cannot tell when during that wait the lease was granted.
    clock.to_secs(1_200);
    let guard = LeaseGuard::keep(&client, "r", grant.clone(), OPTIONS).await.unwrap();
    assert_eq!(guard.believed_until(), Moment::from_nanos(1_290_000_000_000));
    assert_eq!(node.methods(), ["acquire", "renew"]);
    node.then(refuse("LEASE_EXPIRED"));
    clock.to_secs(1_400);
    assert!(LeaseGuard::keep(&client, "r", grant, OPTIONS).await.unwrap_err().is_lease_lost());
}

/// Returns the calls that the node received after the work ended and its runtime shut down.
fn asked_after(work: impl FnOnce(&Runtime, LeaseGuard)) -> Vec<&'static str> {
    let runtime = Runtime::new().unwrap();
    let (node, guard) = runtime.block_on(async {
        let node = Node::start(vec![]).await;
        let client = Client::lazy(vec![node.address.clone()], Options::default()).unwrap();
        (node, LeaseGuard::acquire(&client, "r", "s", "w", OPTIONS).await.unwrap())
    });
    work(&runtime, guard);
    drop(runtime);
    node.methods()
}

#[test]
fn returning_from_main_releases_the_lease() {
    let returns = asked_after(|runtime, guard| runtime.block_on(async move { drop(guard) }));
    assert!(returns.contains(&"release"));
    let panics = asked_after(|runtime, guard| {
        let main = || {
            runtime.block_on(async move {
                let _guard = guard;
                std::hint::black_box(None::<()>).expect("deliberate panic while holding a guard");
            });
        };
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(main)).unwrap_err();
    });
    assert!(panics.contains(&"release"));
    let leaves_a_task = asked_after(|runtime, guard| {
        runtime.spawn(async move {
            let _guard = guard;
            std::future::pending::<()>().await;
        });
    });
    assert!(leaves_a_task.contains(&"release"));
}

#[test]
fn a_guard_that_outlives_its_runtime_releases_the_lease() {
    let runtime = Runtime::new().unwrap();
    let node = runtime.block_on(Node::start(vec![]));
    let client = Client::lazy(vec![node.address.clone()], Options::default()).unwrap();
    let guard = runtime.block_on(LeaseGuard::acquire(&client, "r", "s", "w", OPTIONS)).unwrap();
    drop(runtime);
    drop(guard);
    assert!(node.methods().contains(&"release"));
}

#[test]
fn an_unresponsive_cluster_delays_exit_only_briefly() {
    let runtime = Runtime::new().unwrap();
    let node = runtime.block_on(Node::start(vec![]));
    let client = Client::lazy(vec![node.address.clone()], Options::default()).unwrap();
    let acquire = || runtime.block_on(LeaseGuard::acquire(&client, "r", "s", "w", OPTIONS)).unwrap();
    let guards: Vec<_> = (0..20).map(|_| acquire()).collect();
    node.then(Reply::Never);
    let begun = std::time::Instant::now();
    drop(guards);
    drop(runtime);
    assert!(begun.elapsed() < LAST_WAIT * 5, "{:?} for {} guards", begun.elapsed(), 20);
}
