//! A pool whose items all fail on one worker. In the end, the other workers must run every item.

use futures::FutureExt;
use gossip_client::{Item, LeaseOptions, PoolOptions, Reason};

use super::calls::Caller;
use super::shared::Shared;
use crate::record::{Effect, HoldEnd, guard_name};
use crate::scenario::Extra;
use crate::world::findings::{count, violation};
use crate::world::random::{pick, within};
use crate::world::rules::{Excuse, Rule};
use crate::world::time::{Millis, duration, now, sleep, wait_for};

pub(crate) const TENANT: &str = "pools";
pub(crate) const POOL: &str = "pool";
const ITEMS: u8 = 4;
const FAILING_WORKER: usize = 1;

pub(super) async fn run(caller: &Caller) {
    if caller.shared.scenario.extra != Extra::Pool {
        return;
    }
    let client = caller.client.for_tenant(TENANT);
    let name = format!("{}-pool", guard_name(caller.worker));
    let length = pick(&[3_000, 6_000]);
    let options = PoolOptions { lease: LeaseOptions::lease(duration(length)), capacity: None };
    while !caller.shared.is_over() {
        let items = (0..ITEMS).map(|item| vec![b'a' + item]).collect();
        // Another worker may have created it.
        let _ = client.create_pool(client.op_id(), POOL, Vec::new(), items).await;
        match client.work_pool(POOL, &name, options, caller.shared.ended(), |item| own(caller, item, length)).await {
            Err(error) if error.is_passing() || error.kind() == Reason::RunNotFound => sleep(100).await,
            Ok(()) if caller.shared.is_over() => {}
            outcome => return violation(Rule::PoolStops, format!("{name} stopped: {outcome:?}")),
        }
    }
}

async fn own(caller: &Caller, item: Item, length: Millis) {
    let from = now();
    let key = (item.bytes().to_vec(), caller.worker);
    let work = async {
        if caller.worker == FAILING_WORKER {
            let reported = item.report("it fails on this machine").await;
            count("pool items reported as failing", reported.is_ok().into());
        } else {
            caller.shared.working_items.borrow_mut().insert(key.clone());
        }
        loop {
            caller.shared.rest(within(10, length)).await;
            let cursor = now().to_be_bytes();
            let outcome = item.save(cursor).await;
            caller.shared.record_error(&outcome, Effect::Save(item.guard().lease().clone(), cursor.into()));
        }
    };
    tokio::select! {
        biased;
        () = item.stopping() => {}
        () = work => {}
    }
    caller.shared.working_items.borrow_mut().remove(&key);
    let end = item.guard().lost().now_or_never().map_or(HoldEnd::GivenUp, HoldEnd::Lost);
    caller.record_hold(item.guard(), length, from..now(), end);
}

/// The faults must have ended.
pub(crate) async fn await_recovery(shared: &Shared) {
    let limit = Excuse::PoolRecovery.amount();
    let working = || shared.working_items.borrow().len();
    if shared.scenario.extra == Extra::Pool && !wait_for(limit, || working() == usize::from(ITEMS)).await {
        violation(
            Rule::PoolItemsIdle,
            format!("{limit} ms after the faults, only {} of {ITEMS} items are running", working()),
        );
    }
}
