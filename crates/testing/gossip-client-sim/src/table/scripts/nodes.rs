//! The rows of the nodes' processes, connections and states.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::Result;
use gossip_testkit::schedule::ClientFault;

use super::{Cluster, ONE_NODE, Rows, Setup, THREE_NODES, after, follower, pause};
use crate::nemesis::{links, terminate};
use crate::operator::{await_keepalive, await_recovery, connect_workers, found_cluster, operate, replicas};
use crate::world::hosts::Host;
use crate::world::nodes::{self, Membership};
use crate::world::rules::{Excuse, Exemption, Rule};
use crate::world::sockets;
use crate::world::time::{TICK, sleep};

pub(super) fn add_rows(rows: &mut Rows<'_>) {
    processes(rows);
    recovery(rows);
    connections(rows);
    logs(rows);
    states(rows);
}

fn planted(mutant: &'static str) -> Setup {
    Setup { mutant: Some(mutant), ..THREE_NODES }
}

async fn write(cluster: &Cluster, run: &str) -> Result<()> {
    cluster.client.for_tenant("table").create_run(cluster.client.op_id(), run, Vec::new()).await?;
    Ok(())
}

async fn run_workers(cluster: &Cluster, _: u64) -> Result<()> {
    connect_workers(&cluster.shared)?;
    sleep(2_000).await;
    Ok(())
}

async fn compare_after_writes(cluster: &Cluster, _: u64) -> Result<()> {
    cluster.shared.is_idle.set(true);
    run_workers(cluster, 0).await?;
    Ok(replicas::check(&cluster.client).await?)
}

fn report_difference(node: usize) {
    let one = Arc::new(AtomicU64::new(1.0_f64.to_bits()));
    nodes::with(node, |node| node.process.as_mut()?.gauges.insert("gossip_state_differs".into(), one));
}

fn processes(rows: &mut Rows<'_>) {
    // A sync fails. In the control, the checks know that.
    rows.limit(Exemption::ExpectedFailure, Rule::NodeExits, [0, 1], async |cluster: &Cluster, is_hidden| {
        nodes::with(follower(), |node| {
            node.disk.fail_next_sync();
            if is_hidden == 0 {
                node.expect_failure();
            }
        });
        write(cluster, "first").await?;
        sleep(1_000).await;
        Ok(())
    });
    rows.with(planted("entry-applied-differently")).rule(Rule::NodeLogsError, compare_after_writes);

    rows.limit(Excuse::Shutdown, Rule::NodeIgnoresSigterm, [3_000, 4_500], async |_: &Cluster, delay| {
        let node = follower();
        let signal = nodes::with(node, |node| node.process.as_mut().map(|process| std::mem::take(&mut process.signal)));
        after(delay, move || signal.unwrap_or_default().notify_one());
        terminate(&[node]).await;
        Ok(())
    });
    rows.rule(Rule::OutsiderServes, async |_: &Cluster, has_defect| {
        nodes::with(follower(), |node| node.membership = [Membership::Member, Membership::Old][has_defect as usize]);
        sleep(2 * TICK).await;
        Ok(())
    });

    rows.with(ONE_NODE).rule(Rule::Panic, async |_: &Cluster, has_defect| {
        let _ = tokio::spawn(async move { assert_eq!(has_defect, 0) }).await;
        Ok(())
    });
    rows.with(ONE_NODE).rule(Rule::OperatorFails, async |cluster: &Cluster, has_defect| {
        write(cluster, ["valid", ""][has_defect as usize]).await
    });
}

fn recovery(rows: &mut Rows<'_>) {
    rows.with(ONE_NODE).limit(
        Excuse::Progress,
        Rule::NodeNotReady,
        [5_000, 61_000],
        async |cluster: &Cluster, length| {
            pause([follower()], length).await;
            await_recovery(&cluster.shared, &cluster.client).await
        },
    );
    // The cluster lists a node at another address than the operator.
    rows.with(ONE_NODE).limit(
        Excuse::Progress,
        Rule::NodeNotVoter,
        [5_000, 61_000],
        async |cluster: &Cluster, length| {
            let node = follower();
            nodes::with(node, |node| node.port += 1);
            after(length, move || nodes::with(node, |node| node.port -= 1));
            await_recovery(&cluster.shared, &cluster.client).await
        },
    );
}

/// The defects keep a node's ends of its connections open.
fn connections(rows: &mut Rows<'_>) {
    rows.with(ONE_NODE).limit(
        Excuse::Keepalive,
        Rule::DeadConnectionKept,
        [5_000, 31_500],
        async |cluster: &Cluster, length| {
            let node = follower();
            cluster.client.pinned(&nodes::address(node)).status().await?;
            sockets::silence(Host::Operator, Host::Node(node));

            let ends = sockets::ends_at(Host::Node(node));
            after(length, || drop(ends));
            Ok(await_keepalive().await?)
        },
    );
    rows.with(ONE_NODE).rule(Rule::FilesExhausted, async |_: &Cluster, has_defect| {
        let node = follower();
        let mut kept = Vec::new();
        links::start_client_fault(node, ClientFault::Hang, true);
        for _ in 0..300 {
            kept.extend(sockets::ends_at(Host::Node(node)).into_iter().filter(|_| has_defect == 1));
            sleep(TICK).await;
        }
        Ok(())
    });
}

fn logs(rows: &mut Rows<'_>) {
    rows.with(planted("ack-before-sync")).rule(Rule::MessageBeforeSync, run_workers);
    rows.with(planted("acquire-ignores-live-lease")).rule(Rule::HistoryChecker, run_workers);
    rows.with(planted("entry-applied-differently")).rule(Rule::OutcomesDiffer, run_workers);

    // The node's further writes reach only its open files. Its next snapshot is checked.
    rows.with(ONE_NODE).rule(Rule::WrongRecovery, async |cluster: &Cluster, has_defect| {
        if has_defect == 1 {
            nodes::with(0, |node| node.disk = node.disk.copy());
        }
        for number in 0..40 {
            write(cluster, &format!("run-{number}")).await?;
        }
        Ok(())
    });

    // All nodes lose their disks.
    rows.rule(Rule::EntryReplaced, async |cluster: &Cluster, has_defect| {
        for round in 0..2 {
            for number in 0..5 {
                write(cluster, &format!("run-{round}-{number}")).await?;
            }
            if has_defect == 1 {
                found_cluster(&[0, 1, 2]);
            }
        }
        Ok(())
    });

    let whole_seed = Setup { machines: 1, founders: 0, ..planted("member-listed-twice") };
    rows.with(whole_seed).rule(Rule::MemberListedTwice, async |cluster: &Cluster, _| {
        cluster.shared.is_idle.set(true);
        operate(cluster.shared.clone()).await
    });
}

fn states(rows: &mut Rows<'_>) {
    rows.with(planted("entry-applied-differently")).rule(Rule::StatesDiffer, compare_after_writes);
    rows.rule(Rule::ComparisonFails, async |cluster: &Cluster, has_defect| {
        pause([follower()], 60_000 * has_defect).await;
        Ok(replicas::check(&cluster.client).await?)
    });

    let limit = Excuse::StateComparison;
    rows.limit(limit, Rule::AgreementUnnoticed, [5_000, 21_000], async |cluster: &Cluster, length| {
        pause([follower()], length).await;
        Ok(replicas::await_agreement(&cluster.client).await?)
    });
    rows.with(ONE_NODE).limit(limit, Rule::DifferenceUnnoticed, [5_000, 20_500], async |_: &Cluster, delay| {
        after(delay, || report_difference(follower()));
        Ok(replicas::await_difference().await?)
    });

    // A node only claims that it differs. In the control it also stops serving.
    rows.rule(Rule::DifferingNodeServes, async |cluster: &Cluster, has_defect| {
        let node = follower();
        pause([node], 60_000 * (1 - has_defect)).await;
        report_difference(node);
        Ok(replicas::check(&cluster.client).await?)
    });
    rows.rule(Rule::QuarantineStopsCluster, async |cluster: &Cluster, has_defect| {
        let node = follower();
        pause(nodes::all().filter(|other| *other == node || has_defect == 1), 60_000).await;
        report_difference(node);
        Ok(replicas::check(&cluster.client).await?)
    });
}
