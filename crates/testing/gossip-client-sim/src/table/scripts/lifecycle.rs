//! The rows of the operator's steps in the life of a cluster.

use anyhow::Result;
use gossip_testkit::schedule::Action;

use super::clients::isolate;
use super::{Cluster, ONE_NODE, Rows, Setup, THREE_NODES, after, follower, pause};
use crate::lifecycle::faults::{Faults, await_clients_before_removing, await_leader};
use crate::lifecycle::founding::{check_restored, take_backup};
use crate::lifecycle::identity::Observer;
use crate::lifecycle::machines::OldFolders;
use crate::lifecycle::{gossipctl, steps};
use crate::nemesis::Nemesis;
use crate::operator::{connect_workers, found_cluster};
use crate::world::nodes;
use crate::world::rules::{Excuse, Rule};
use crate::world::stale_views::StaleView;
use crate::world::time::{Millis, sleep};

pub(super) fn add_rows(rows: &mut Rows<'_>) {
    rows.with(ONE_NODE).limit(Excuse::Election, Rule::NoLeader, [7_000, 8_500], async |_: &Cluster, length| {
        pause(nodes::all(), length).await;
        Ok(await_leader(String::new).await?)
    });
    rows.with(ONE_NODE).limit(Excuse::Step, Rule::CommandKeepsFailing, [5_000, 31_000], async |_: &Cluster, length| {
        pause(nodes::all(), length).await;
        Ok(gossipctl::repeat("--tenant table run list").await?)
    });
    rows.with(ONE_NODE).limit(Excuse::Step, Rule::NodeNotReady, [5_000, 31_000], async |_: &Cluster, length| {
        pause([follower()], length).await;
        gossipctl::await_members().await
    });

    rows.with(ONE_NODE).limit(Excuse::Reaction, Rule::RemovedNodeRuns, [7_500, 8_500], async |_: &Cluster, delay| {
        after(delay, || nodes::kill(0));
        Ok(steps::await_exit(0, &mut OldFolders::default()).await?)
    });
    rows.with(ONE_NODE).limit(
        Excuse::Reaction,
        Rule::NodeDoesNotRejoin,
        [6_000, 8_500],
        async |_: &Cluster, length| {
            let node = follower();
            pause([node], length).await;
            Ok(steps::await_rejoin(node).await?)
        },
    );
    rows.limit(Excuse::Reaction, Rule::StopNotAllowed, [4_000, 8_500], async |_: &Cluster, length| {
        pause([follower()], length).await;
        Ok(steps::await_allowed_stop().await?)
    });

    // The founders start with empty disks.
    rows.rule(Rule::RestoreLosesRun, async |_: &Cluster, has_defect| {
        let (_, run) = take_backup().await?;
        if has_defect == 1 {
            found_cluster(&[0, 1, 2]);
        }
        check_restored(&run).await
    });

    rows.with(Setup { mutant: Some("cluster-unchecked"), ..ONE_NODE }).rule(
        Rule::CallInOtherCluster,
        async |_: &Cluster, _| {
            let observer = Observer::connect(&[0]).await?;
            found_cluster(&[0]);
            let _ = observer.write().await;
            observer.check_no_effect_at(&[0]).await
        },
    );
    rows.with(ONE_NODE).rule(Rule::ClientLosesCluster, async |_: &Cluster, has_defect| {
        let observer = Observer::connect(&[0]).await?;
        if has_defect == 1 {
            found_cluster(&[0]);
        }
        Ok(observer.check_write().await?)
    });

    let one_of_two = Setup { machines: 2, founders: 1, ..THREE_NODES };
    rows.with(one_of_two).limit(
        Excuse::ClientRetry,
        Rule::LateResponse,
        [2_000, 5_000],
        async |cluster: &Cluster, absence| move_cluster(cluster, Action::StopPartition, 0, absence).await,
    );
    rows.with(one_of_two).limit(
        Excuse::ClientRetry,
        Rule::LateResponse,
        [5_000, 9_000],
        async |cluster: &Cluster, absence| move_cluster(cluster, Action::StopPartition, 3_000, absence).await,
    );
    rows.with(one_of_two).limit(
        Excuse::ClientKeepalive,
        Rule::LateResponse,
        [7_000, 12_000],
        async |cluster: &Cluster, absence| move_cluster(cluster, Action::StopClientFault, 0, absence).await,
    );
}

/// Replaces the only node after a fault. A worker reconnects only after its absence, which the operator does not know.
/// Another fault of the length `next_fault` may follow the addition of the new node.
async fn move_cluster(cluster: &Cluster, end_of_fault: Action, next_fault: Millis, absence: Millis) -> Result<()> {
    let Cluster { shared, client } = cluster;
    let mut faults = Faults::new(shared, Nemesis::new(&shared.scenario, &shared.recorder, client));
    shared.is_idle.set(true);
    connect_workers(shared)?;
    sleep(1_000).await;

    isolate(&[0], absence);
    faults.end_fault(end_of_fault.clone(), StaleView::now()).await;
    steps::grow().await?;
    if next_fault > 0 {
        let view = StaleView::now();
        sleep(next_fault).await;
        faults.end_fault(end_of_fault, view).await;
    }
    await_clients_before_removing(0).await;
    steps::remove(0).await?;
    steps::await_exit(0, &mut OldFolders::default()).await?;

    // The worker then cancels its run.
    shared.over.send_replace(true);
    sleep(12_000).await;
    Ok(())
}
