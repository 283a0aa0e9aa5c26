//! Experiments in which one client serves a whole application.
//!
//! They cover several tenants, many items, and calls that retry beyond their deadline.

use std::cell::Cell;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use gossip_client::{Client, Finish, Item, LeaseGuard, LeaseOptions, Options, PoolOptions, ShardSpec};
use gossip_proto::v1::SplitReplaceRequest;
use gossip_proto::v1::shard_service_client::ShardServiceClient;
use gossip_testkit::schedule::ClientFault;
use gossip_tls::Dialer;
use tokio::task::JoinSet;
use tonic::transport::Endpoint;

use crate::load::shared::Shared;
use crate::record::Effect;
use crate::scenario::SMALL_BUDGET;
use crate::world::findings::{count, ensure};
use crate::world::hosts::Host;
use crate::world::network::LINK_FAULTS;
use crate::world::nodes::{self, Node};
use crate::world::random::{chance, pick, within};
use crate::world::rules::Rule;
use crate::world::sockets;
use crate::world::time::{Millis, TICK, duration, sleep, wait_for};

/// The name of the experiments' tenant and run.
pub(crate) const RUN: &str = "experiment";
const LEASE: Millis = 6_000;

fn lease() -> LeaseOptions {
    LeaseOptions::lease(duration(LEASE))
}

pub(super) async fn create_run(client: &Client, shards: u8) -> Result<()> {
    let shard = |number| ShardSpec::new(format!("s{number}"), [number + 1], [number + 2]);
    let shards = (0..shards).map(shard).collect();
    client.create_run(client.op_id(), RUN, Vec::new()).await?;
    client.register_shards(client.op_id(), RUN, shards, true).await?;
    Ok(())
}

async fn create_pool(client: &Client, items: u8) -> Result<()> {
    let items = (0..items).map(|item| vec![item]).collect();
    Ok(client.create_pool(client.op_id(), RUN, Vec::new(), items).await?)
}

fn lose_responses() {
    let faults = nodes::all().map(|node| (node, ClientFault::LoseAnswers));
    LINK_FAULTS.with_borrow_mut(|links| links.clients.extend(faults));
}

/// Resets the operator's connections, on which the lost responses would otherwise arrive after all.
fn restore_responses() {
    nodes::all().for_each(|node| sockets::reset(Host::Operator, Host::Node(node)));
    LINK_FAULTS.with_borrow_mut(|links| links.clients.clear());
}

/// The leader rejects all renewals of one tenant. The same client keeps its lock in another. This needs a small budget.
pub(super) async fn keep_lock_beside_rejected_tenant(client: &Client) -> Result<()> {
    const GUARDS: u8 = 12;
    create_run(client, GUARDS + 1).await?;

    // The rejected renewals are more urgent than the lock's, and some of them last until just before its warning.
    let claim = |_| LeaseGuard::claim(client, RUN, "rejected", lease());
    let mut guards = try_join_all((0..GUARDS / 2).map(claim)).await?;
    sleep(within(400, 600)).await;
    let lock = async {
        sleep(TICK).await;
        client.for_tenant("other").lock_with("lock", "other", lease()).await
    };
    let (later, lock) = futures::try_join!(try_join_all((0..GUARDS / 2).map(claim)), lock)?;
    guards.extend(later);

    let _unread = overload(client).await?;
    sleep(LEASE).await;

    count("leases lost by a rejected tenant", guards.iter().filter(|guard| guard.check().is_err()).count());
    let state = lock.check();
    Ok(ensure(state.is_ok(), Rule::OtherTenantLosesLease, || format!("the lock of another tenant: {state:?}"))?)
}

/// Another caller of the tenant reads no responses. Those to a split are twice as large as its request, and so
/// exceed the budget of the tenant's lease holders.
async fn overload(client: &Client) -> Result<JoinSet<()>> {
    const KEY_BYTES: usize = 4_000;
    let grant = client.claim(client.op_id(), RUN, "stuck", duration(2 * LEASE), duration(0)).await?;
    let leader = nodes::address(nodes::leader().context("the cluster has no leader")?);
    let endpoint = Endpoint::from_shared(format!("http://{leader}"))?.initial_stream_window_size(0);
    let service = ShardServiceClient::new(Dialer::default().connect_lazy(&endpoint));

    let request = SplitReplaceRequest {
        tenant: client.options().tenant.clone(),
        run: RUN.into(),
        op_id: client.op_id().to_string(),
        lease: Some((&grant.lease).into()),
        cuts: vec![grant.range.start.repeat(KEY_BYTES)],
    };
    let send = |_| {
        let mut service = service.clone();
        let request = request.clone();
        async move { drop(service.split_replace(request).await) }
    };
    Ok((0..SMALL_BUDGET as usize / KEY_BYTES).map(send).collect())
}

/// The items of a pool save cursors, as in the manual. Their link is narrow, and loses responses for a time.
pub(super) async fn keep_saving_items(client: &Client) -> Result<()> {
    const ITEMS: u8 = 150;
    const LEASE: Millis = 12_000;
    const INTERVAL: Millis = LEASE / 3;
    /// The size of a pipelined renewal and a checkpoint.
    const BYTES_PER_INTERVAL: u64 = 220;
    const PERCENT_USED: u64 = 40;
    create_pool(client, ITEMS).await?;

    let started = Cell::new(0);
    let stopped = Cell::new(0);
    let each = async |item: Item| {
        started.update(|started| started + 1);
        let save = async {
            sleep(within(0, INTERVAL)).await;
            while item.save("cursor").await.is_ok() {
                sleep(INTERVAL).await;
            }
        };
        tokio::select! { biased; () = item.stopping() => {}, () = save => {} }
        stopped.update(|stopped| stopped + 1);
    };

    let stopped_early = Cell::new(0);
    let outage = async {
        wait_for(LEASE, || started.get() >= usize::from(ITEMS)).await;
        let needed = u64::from(ITEMS) * BYTES_PER_INTERVAL * 1_000 / INTERVAL;
        LINK_FAULTS.with_borrow_mut(|faults| faults.operator_bandwidth = Some(needed * 100 / PERCENT_USED));
        sleep(within(1_000, INTERVAL)).await;

        lose_responses();
        sleep(within(2_500, 3_000)).await;
        restore_responses();
        sleep(LEASE).await;
        stopped_early.set(stopped.get());
        LINK_FAULTS.take();
    };
    let options = PoolOptions { lease: LeaseOptions::lease(duration(LEASE)), capacity: None };
    client.work_pool(RUN, "saving", options, outage, each).await?;

    let stopped = stopped_early.get();
    Ok(ensure(stopped == 0, Rule::SavingItemsStop, || format!("{stopped} of {ITEMS} items were stopped"))?)
}

/// Calls that retry beyond their deadline take effect without a response. Their later attempts fail definitely.
pub(super) async fn fail_after_lost_responses(shared: &Shared, operator: &Client) -> Result<()> {
    const ITEMS: u8 = 8;
    let options = Options { deadline: duration(pick(&[200, 400, 1_000])), ..operator.options().clone() };
    let client = Client::lazy(operator.endpoints().to_vec(), options)?.on_warning(|_| {});
    let pools = client.for_tenant("other");
    create_run(operator, 2).await?;
    create_pool(&operator.for_tenant("other"), ITEMS).await?;
    let guard = LeaseGuard::claim(&client, RUN, "finishing", lease()).await?;

    let started = Cell::new(0);
    let are_responses_lost = || LINK_FAULTS.with_borrow(|faults| !faults.clients.is_empty());
    let save = async |item: Item| {
        started.update(|started| started + 1);
        wait_for(LEASE, are_responses_lost).await;
        sleep(within(0, 200)).await;
        let outcome = item.save("unanswered").await;
        shared.record_error(&outcome, Effect::Save(item.guard().lease().clone(), b"unanswered".into()));
        item.stopping().await;
    };

    let faults = async {
        wait_for(LEASE, || started.get() >= usize::from(ITEMS)).await;
        lose_responses();
        let next = async {
            let outcome = LeaseGuard::next(&client, RUN, "next", lease()).await;
            shared.record_error(&outcome, Effect::Grant("next".into()));
        };
        let finish = async { shared.record_finish(&guard, &guard.finish(Finish::Complete).await) };
        futures::join!(next, finish, reject_later_attempts(operator));
    };
    Ok(pools.work_pool(RUN, "saving", PoolOptions { lease: lease(), capacity: None }, faults, save).await?)
}

/// Deletes the run, or stops all nodes for longer than a lease.
async fn reject_later_attempts(operator: &Client) {
    sleep(within(400, 800)).await;
    if chance(50) {
        // The operator's requests take effect without a response too.
        let delete = async {
            sleep(100).await;
            let _ = operator.delete_run(operator.op_id(), RUN).await;
        };
        let repair = async {
            sleep(200).await;
            restore_responses();
        };
        let _ = futures::join!(operator.cancel_run(operator.op_id(), RUN, "over"), delete, repair);
    } else {
        nodes::all().for_each(nodes::kill);
        restore_responses();
        sleep(LEASE).await;
        nodes::all().for_each(|node| nodes::with(node, Node::start));
    }
}
