//! Compares the nodes' states, and checks that the nodes have reached the same verdict without being asked.

use gossip_client::{Agreement, Client, Consistency};
use gossip_harness::schedule::node_name;

use crate::world::findings::{Checked, Finding, ensure};
use crate::world::nodes;
use crate::world::time::{Millis, TICK, now, sleep, wait_for};

/// The interval of the comparisons, the gossip of the digests, and the wait for a majority.
const VERDICT_TIME: Millis = 20_000;

/// The faults must have ended.
pub(crate) async fn check(client: &Client) -> Checked {
    if nodes::cluster().into_iter().any(reports_difference) {
        return check_quarantine(client).await;
    }
    let comparison = client
        .compare_states()
        .await
        .map_err(|error| Finding::new("digest", format!("cannot compare the nodes: {error}")))?;
    match comparison.agreement() {
        Agreement::Equal => await_agreement(client).await,
        Agreement::Different
            if wait_for(VERDICT_TIME, || nodes::cluster().into_iter().any(reports_difference)).await =>
        {
            check_quarantine(client).await
        }
        Agreement::Different => Err(Finding::new("unnoticed", format!("no node reports that {comparison}"))),
        Agreement::Unknown(_) => Err(Finding::new("digest", comparison.to_string())),
    }
}

pub(super) fn reports_difference(node: usize) -> bool {
    nodes::with(node, |node| node.gauge("gossip_state_differs") == 1.0)
}

async fn await_agreement(client: &Client) -> Checked {
    let deadline = now() + VERDICT_TIME;
    for node in nodes::cluster() {
        let name = node_name(node);
        loop {
            let members = client.pinned(&nodes::address(node)).members().await.unwrap_or_default();
            let state = members.iter().find(|member| member.node == name).and_then(|own| own.facts.get("state"));
            if state.is_some_and(|state| state == "agrees") {
                break;
            }
            ensure(now() < deadline, "comparison", || format!("all states are equal, but {name} reports {state:?}"))?;
            sleep(250).await;
        }
    }
    Ok(())
}

/// Always fails, because a difference is a violation even if the cluster has contained it.
async fn check_quarantine(client: &Client) -> Checked {
    sleep(TICK).await;
    let differing: Vec<usize> = nodes::cluster().into_iter().filter(|node| reports_difference(*node)).collect();
    for &node in &differing {
        let read = client.pinned(&nodes::address(node)).list_tenants(None, 1, Consistency::Stale).await;
        let leads = nodes::with(node, |node| node.gauge("gossip_raft_is_leader") == 1.0);
        let serves = read.is_ok() || leads || nodes::is_ready(node);
        ensure(!serves, "quarantine", || format!("{} differs, but still serves", node_name(node)))?;
    }
    let read = client.list_tenants(None, 1, Consistency::Linearizable).await;
    read.map_err(|error| Finding::new("quarantine", format!("the other nodes do not serve: {error}")))?;
    let names: Vec<String> = differing.into_iter().map(node_name).collect();
    Err(Finding::new("digest", format!("{} differs from the majority, and has stopped serving", names.join(", "))))
}
