//! Compares the nodes' states, and checks that the nodes have reached the same verdict without being asked.

use gossip_client::{Agreement, Client, Consistency};
use gossip_testkit::schedule::node_name;

use crate::world::findings::{Checked, Finding, ensure};
use crate::world::nodes;
use crate::world::rules::{Excuse, Rule};
use crate::world::time::{TICK, now, sleep, wait_for};

/// The faults must have ended.
pub(crate) async fn check(client: &Client) -> Checked {
    if !nodes::cluster().into_iter().any(reports_difference) {
        let comparison = client.compare_states().await;
        match comparison.as_ref().map(|comparison| comparison.agreement()) {
            Ok(Agreement::Equal) => return await_agreement(client).await,
            Ok(Agreement::Different) => await_difference().await?,
            Ok(Agreement::Unknown(_)) | Err(_) => {
                let reason = comparison.map_or_else(|error| error.to_string(), |comparison| comparison.to_string());
                return Err(Finding::new(Rule::ComparisonFails, format!("cannot compare the nodes: {reason}")));
            }
        }
    }
    check_quarantine(client).await
}

pub(crate) async fn await_difference() -> Checked {
    let is_reported = || nodes::cluster().into_iter().any(reports_difference);
    let is_noticed = wait_for(Excuse::StateComparison.amount(), is_reported).await;
    ensure(is_noticed, Rule::DifferenceUnnoticed, || "the states differ, but no node reports that".into())
}

pub(super) fn reports_difference(node: usize) -> bool {
    nodes::with(node, |node| node.gauge("gossip_state_differs") == 1.0)
}

pub(crate) async fn await_agreement(client: &Client) -> Checked {
    let deadline = now() + Excuse::StateComparison.amount();
    for node in nodes::cluster() {
        let name = node_name(node);
        loop {
            let members = client.pinned(&nodes::address(node)).members().await.unwrap_or_default();
            let state = members.iter().find(|member| member.node == name).and_then(|own| own.facts.get("state"));
            if state.is_some_and(|state| state == "agrees") {
                break;
            }
            ensure(now() < deadline, Rule::AgreementUnnoticed, || {
                format!("all states are equal, but {name} reports {state:?}")
            })?;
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
        ensure(!serves, Rule::DifferingNodeServes, || format!("{} differs, but still serves", node_name(node)))?;
    }
    let read = client.list_tenants(None, 1, Consistency::Linearizable).await;
    read.map_err(|error| Finding::new(Rule::QuarantineStopsCluster, format!("the other nodes do not serve: {error}")))?;
    let names: Vec<String> = differing.into_iter().map(node_name).collect();
    Err(Finding::new(
        Rule::StatesDiffer,
        format!("{} differs from the majority, and has stopped serving", names.join(", ")),
    ))
}
