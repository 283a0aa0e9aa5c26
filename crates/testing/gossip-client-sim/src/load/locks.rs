//! Workers that wait for locks, hold them, and sometimes stop waiting.

use futures::future::join_all;
use gossip_client::LeaseOptions;
use tokio::time::timeout;

use super::calls::{Caller, NEVER, call_timeout};
use crate::record::{HoldEnd, LockCall, guard_name};
use crate::world::random::{chance, pick, within};
use crate::world::time::{Millis, duration, now, sleep};

const TASKS: usize = 2;

pub(super) async fn run(caller: &Caller) {
    let task = async |task| {
        for round in (0..).take_while(|_| !caller.shared.is_over()) {
            sleep(within(10, 600)).await;
            use_lock(caller, format!("{}-{task}-{round}", guard_name(caller.worker))).await;
        }
    };
    join_all((0..TASKS).map(task)).await;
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
