//! Workers that wait for locks, hold them, and sometimes stop waiting.

use futures::future::join_all;
use gossip_client::{Client, LeaseOptions, Options};
use tokio::time::timeout;

use super::calls::{Caller, NEVER, call_timeout};
use crate::record::{Effect, HoldEnd, LockCall, guard_name};
use crate::world::random::{chance, pick, within};
use crate::world::stress::Stress;
use crate::world::time::{Millis, duration, now, sleep};

const TASKS: usize = 2;
const BURST: usize = 24;

pub(super) async fn run(caller: &Caller) {
    let task = async |task| {
        for round in (0..).take_while(|_| !caller.shared.is_over()) {
            caller.shared.rest(within(10, 600)).await;
            use_lock(caller, format!("{}-{task}-{round}", guard_name(caller.worker))).await;
        }
    };
    futures::join!(join_all((0..TASKS).map(task)), burst(caller), call_impatiently(caller));
}

async fn burst(caller: &Caller) {
    if caller.worker == 1 && Stress::Bursts.is_on() {
        caller.shared.rest(within(0, 7_000)).await;
        Stress::Bursts.count(1);
        join_all((0..BURST).map(|number| use_lock(caller, format!("{}-burst-{number}", guard_name(caller.worker)))))
            .await;
    }
}

/// Most of these calls fail, although they take effect. The client must find their leases, and release them.
async fn call_impatiently(caller: &Caller) {
    if caller.worker != 2 {
        return;
    }
    let deadline = duration(within(20, 50));
    let options = Options { deadline, attempt: deadline, ..Options::tenant("locks") };
    let client = Client::lazy(caller.client.endpoints().to_vec(), options).expect("the addresses are valid");

    for round in (0..).take_while(|_| Stress::ImpatientCalls.is_on()) {
        Stress::ImpatientCalls.count(1);
        let holder = format!("{}-impatient-{round}", guard_name(caller.worker));
        let outcome = client.lock_with("impatient", &holder, LeaseOptions::default()).await.map(drop);
        caller.shared.record_error(&outcome, Effect::Grant(holder));
        caller.shared.rest(within(10, 2_000)).await;
    }
}

async fn use_lock(caller: &Caller, holder: String) {
    let client = caller.client.for_tenant("locks");
    // A new lock is new data, which the cluster may refuse.
    let lock = if chance(25) { holder.clone() } else { "contended".into() };
    let default_length = LeaseOptions::default().lease.as_millis() as Millis;
    let length = pick(&[1_500, 6_000, default_length]);
    let options = LeaseOptions { wait: duration(NEVER), ..LeaseOptions::lease(duration(length)) };
    // As with `gossipctl lock --hold-at-least`, the first lease is longer than the renewals, and is left to expire.
    let at_least = (length == 1_500 && chance(40)).then(|| within(length, 3 * length));
    let from = now();
    let call = client.lock_for(&lock, &holder, duration(at_least.unwrap_or(length)), options);
    let outcome = caller.shared.until_over(timeout(call_timeout(), call)).await.and_then(Result::ok);
    let granted = now();
    let error = outcome.as_ref().and_then(|result| result.as_ref().err()).cloned();
    outcome.iter().for_each(|outcome| caller.shared.record_error(outcome, Effect::Grant(holder.clone())));
    let call = LockCall { worker: caller.worker, lock, holder, from, to: granted, error };
    caller.shared.record.borrow_mut().lock_calls.push(call);
    let Some(Ok(guard)) = outcome else { return };
    let lost = caller.work_under(&guard, sleep(within(10, pick(&[500, 1_500, 5_000])))).await;
    let end = match (lost, at_least) {
        (Some(lost), _) => HoldEnd::Lost(lost),
        (None, Some(first)) => HoldEnd::LeftToExpire(first),
        (None, None) => HoldEnd::GivenUp,
    };
    if matches!(end, HoldEnd::LeftToExpire(_)) {
        guard.leave_to_expire();
    }
    caller.record_hold(&guard, length, granted..now(), end);
}
