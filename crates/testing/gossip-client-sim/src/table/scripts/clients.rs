//! The rows of the loads, the experiments and the cluster at rest.

use anyhow::Result;
use gossip_client::{Client, Consistency, LeaseRef};
use gossip_testkit::contract;
use gossip_testkit::schedule::node_name;
use tokio::task::spawn_local;

use super::{Cluster, ONE_NODE, Rows, Setup, after, pause};
use crate::lifecycle::gossipctl;
use crate::load::pool;
use crate::operator::{applications, await_clients, check_rest, connect_workers, experiments, operate};
use crate::scenario::{Experiment, Extra};
use crate::world::hosts::Host;
use crate::world::log::LOG;
use crate::world::network::LINK_FAULTS;
use crate::world::nodes::{self, FIRST_PORT};
use crate::world::rules::{Excuse, Rule};
use crate::world::sockets::{self, ACTIVITY};
use crate::world::telemetry::LINES;
use crate::world::time::{Millis, duration, now, sleep, sleep_until, wait_for};

pub(super) fn add_rows(rows: &mut Rows<'_>) {
    loads(rows);
    rest(rows);
    experiments(rows);
}

pub(super) fn isolate(workers: &[usize], length: Millis) {
    LINK_FAULTS.with_borrow_mut(|faults| faults.isolated.extend(workers));
    after(length, || LINK_FAULTS.with_borrow_mut(|faults| faults.isolated.clear()));
}

async fn cancel_runs(client: Client) -> Result<()> {
    loop {
        for run in client.list_runs(None, 0, Consistency::Linearizable).await?.value.items {
            let _ = client.cancel_run(client.op_id(), &run.run, "the defect").await;
        }
        sleep(100).await;
    }
}

fn loads(rows: &mut Rows<'_>) {
    // The first worker cannot cancel its run.
    rows.with(ONE_NODE).limit(
        Excuse::Progress,
        Rule::ClientsHang,
        [5_000, 61_000],
        async |cluster: &Cluster, length| {
            let shared = &cluster.shared;
            shared.is_idle.set(true);
            connect_workers(shared)?;
            sleep(1_000).await;

            isolate(&[0], length);
            shared.over.send_replace(true);
            Ok(await_clients(shared, || true).await?)
        },
    );

    let with_pool = Setup { extra: Extra::Pool, ..ONE_NODE };
    rows.with(with_pool).limit(
        Excuse::PoolRecovery,
        Rule::PoolItemsIdle,
        [5_000, 46_000],
        async |cluster: &Cluster, length| {
            cluster.shared.is_idle.set(true);
            isolate(&[0, 1, 2], length);
            connect_workers(&cluster.shared)?;
            pool::await_recovery(&cluster.shared).await;
            Ok(())
        },
    );
    rows.with(with_pool).rule(Rule::PoolStops, async |cluster: &Cluster, has_defect| {
        let client = connect_workers(&cluster.shared)?.for_tenant(pool::TENANT);
        cluster.shared.is_idle.set(true);
        sleep(1_000).await;
        if has_defect == 1 {
            client.cancel_run(client.op_id(), pool::POOL, "the defect").await?;
        }
        sleep(4_000).await;
        Ok(())
    });

    // Another client cancels the runs of the load's first tenant.
    let whole_seed = Setup { founders: 0, extra: Extra::Contract, ..ONE_NODE };
    rows.with(whole_seed).rule(Rule::ContractBroken, async |cluster: &Cluster, has_defect| {
        if has_defect == 1 {
            spawn_local(cancel_runs(cluster.client.for_tenant(format!("{}{:08}", contract::TENANTS, 1))));
        }
        cluster.shared.is_idle.set(true);
        operate(cluster.shared.clone()).await
    });
}

/// Checks the cluster at rest, while the defect happens each second.
async fn rest_beside(defect: impl AsyncFn() -> Result<()>) -> Result<()> {
    let repeat = async {
        loop {
            sleep(500).await;
            defect().await?;
            sleep(500).await;
        }
    };
    tokio::select! {
        biased;
        checked = check_rest() => checked,
        failed = repeat => failed,
    }
}

fn rest(rows: &mut Rows<'_>) {
    rows.with(ONE_NODE).rule(Rule::ConnectionsAtRest, async |_: &Cluster, connections| {
        rest_beside(async || {
            for _ in 0..connections {
                sockets::connect(node_name(0), FIRST_PORT).await?;
            }
            Ok(())
        })
        .await
    });
    rows.with(ONE_NODE).rule(Rule::RequestsAtRest, async |cluster: &Cluster, requests| {
        let client = cluster.client.for_tenant("table");
        rest_beside(async || {
            for _ in 0..requests {
                let _ = client.start_run(client.op_id(), "absent").await;
            }
            Ok(())
        })
        .await
    });

    // The samples are 3 s apart.
    rows.with(ONE_NODE).limit(Excuse::IdleWrites, Rule::WritesAtRest, [6, 7], async |_: &Cluster, each_second| {
        rest_beside(async || {
            ACTIVITY.with_borrow_mut(|all| all.entry(Host::Worker(0)).or_default().writes += each_second as usize);
            Ok(())
        })
        .await
    });
    rows.with(ONE_NODE).limit(Excuse::IdleClients, Rule::NotQuiet, [12, 13], async |_: &Cluster, clients| {
        let mut connected = Vec::new();
        for _ in 0..clients {
            let client = gossipctl::client()?;
            client.status().await?;
            connected.push(client);
        }
        check_rest().await
    });
}

/// Runs an experiment. Just before its first count of this length ends, that count is raised to `total`.
async fn with_requests(cluster: &Cluster, experiment: Experiment, length: Millis, total: u64) -> Result<()> {
    spawn_local(async move {
        let message = format!("counts the requests for {length} ms");
        let start = || LINES.with_borrow(|lines| Some(lines.iter().find(|line| line.text.ends_with(&message))?.at));
        wait_for(Millis::MAX, || start().is_some()).await;
        let from = start().unwrap_or_default();
        sleep_until(from + length - 1).await;

        LOG.with_borrow_mut(|log| {
            let missing = (total as usize).saturating_sub(log.requests_since(from));
            let attempts = log.attempts.values_mut().next().expect("the experiment has sent requests");
            attempts.received.extend(vec![now(); missing]);
        });
    });
    experiments::run(&cluster.shared, experiment).await
}

/// Runs an experiment. Once it has its leases, the nodes pause for this time.
async fn with_pause(cluster: &Cluster, experiment: Experiment, length: Millis) -> Result<()> {
    spawn_local(async move {
        sleep(1_500).await;
        pause(nodes::all(), length).await;
    });
    experiments::run(&cluster.shared, experiment).await
}

/// The experiments that count requests have 80 leases.
fn experiments(rows: &mut Rows<'_>) {
    rows.with(ONE_NODE).limit(
        Excuse::RequestsAfterFault,
        Rule::RetriesAfterFault,
        [155, 165],
        async |cluster: &Cluster, total| with_requests(cluster, Experiment::NarrowLink, 4_000, total).await,
    );
    // The leader is among the nodes that stop.
    rows.limit(Excuse::RequestsAfterElection, Rule::RetriesAfterFault, [235, 245], async |cluster: &Cluster, total| {
        cluster.client.transfer_leader(Some(&node_name(1))).await?;
        with_requests(cluster, Experiment::Outage, 4_000, total).await
    });
    rows.with(ONE_NODE).limit(
        Excuse::RepeatedRenewals,
        Rule::RetriesOnNarrowLink,
        [295, 305],
        async |cluster: &Cluster, total| with_requests(cluster, Experiment::NarrowLink, 12_000, total).await,
    );
    rows.limit(
        Excuse::RequestsWithoutLeader,
        Rule::RetriesWithoutLeader,
        [55, 65],
        async |cluster: &Cluster, total| with_requests(cluster, Experiment::Outage, 1_000, total).await,
    );

    rows.with(ONE_NODE).rule(Rule::LeasesLost, async |cluster: &Cluster, has_defect| {
        with_pause(cluster, Experiment::SlowCommits, 12_000 * has_defect).await
    });
    rows.with(ONE_NODE).rule(Rule::SavingItemsStop, async |cluster: &Cluster, has_defect| {
        with_pause(cluster, Experiment::SavingItems, 12_000 * has_defect).await
    });
    let small_budget = Setup { extra: Extra::Floods, ..ONE_NODE };
    rows.with(small_budget).rule(Rule::OtherTenantLosesLease, async |cluster: &Cluster, has_defect| {
        with_pause(cluster, Experiment::RejectedTenant, 6_000 * has_defect).await
    });

    // The dead holder renews once more, after 1 s.
    rows.limit(Rule::LeaseNeverExpires, Rule::LeaseNeverExpires, [9_000, 12_000], async |cluster: &Cluster, length| {
        let client = cluster.client.for_tenant(applications::RUN);
        spawn_local(async move {
            sleep(1_000).await;
            let shard = client.get_shard(applications::RUN, "s0", Consistency::Linearizable).await?.value;
            let lease = LeaseRef { shard: shard.shard, worker: "dead".into(), fence: shard.fence };
            client.renew(client.op_id(), applications::RUN, &lease, duration(length)).await
        });
        experiments::run(&cluster.shared, Experiment::IdleElections).await
    });
}
