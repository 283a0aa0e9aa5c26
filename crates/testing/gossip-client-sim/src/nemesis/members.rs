//! Removes nodes and adds them again. A change that another fault interrupts is finished by the next [`grow`].

use gossip_client::Client;
use gossip_testkit::schedule::node_name;
use tokio::time::timeout;

use crate::world::findings::{Checked, ensure};
use crate::world::nodes::{self, Flags, Membership};
use crate::world::random::pick;
use crate::world::rare;
use crate::world::rules::Rule;
use crate::world::time::{Millis, duration, sleep, wait_for};

const RETRY_DELAY: Millis = 100;

/// Returns whether an attempt succeeded within the limit.
pub(crate) async fn retry(limit: Millis, attempt: impl AsyncFn() -> Option<()>) -> bool {
    let attempts = async {
        while attempt().await.is_none() {
            sleep(RETRY_DELAY).await;
        }
    };
    timeout(duration(limit), attempts).await.is_ok()
}

/// The node that got the request may still carry it out. That is usually the leader.
pub(crate) fn record_failed_request() {
    rare::record(rare::FAILED_REQUEST, nodes::leader().unwrap_or_else(|| pick(&nodes::cluster())));
}

/// Adds or removes a node. All attempts have one op id, so that a late one cannot undo the next change.
async fn change(client: &Client, node: usize, is_added: bool, limit: Millis) -> bool {
    let name = node_name(node);
    let op = nodes::with(node, |node| *node.pending_change.get_or_insert_with(|| client.op_id()));
    let attempt = async || {
        if is_added {
            client.add_node_under(op, &name, &nodes::address(node)).await.ok().map(drop)
        } else {
            client.remove_node_under(op, &name).await.ok()
        }
    };
    let is_done = retry(limit, attempt).await;
    if !is_done {
        record_failed_request();
    }
    nodes::with(node, |node| node.pending_change.take_if(|_| is_done));
    is_done
}

/// Removes a node from the cluster, stops it and deletes its data.
pub(super) async fn shrink(client: &Client, node: usize, limit: Millis) {
    nodes::with(node, |node| node.membership = Membership::Leaving);
    if change(client, node, false, limit).await {
        nodes::kill(node);
        nodes::with(node, |node| {
            node.replace_disk();
            node.membership = Membership::Removed;
        });
    }
}

/// Adds the removed nodes again, and returns them.
pub(crate) async fn grow(client: &Client, limit: Millis) -> Vec<usize> {
    let mut added = Vec::new();
    for node in nodes::all() {
        let is = |membership| nodes::with(node, |node| node.membership == membership);
        if is(Membership::Leaving) {
            shrink(client, node, limit).await;
        }
        if is(Membership::Removed) && change(client, node, true, limit).await {
            start_joining(node);
            added.push(node);
        }
    }
    added
}

/// Starts a node that was added, with the other members in `--join`.
pub(crate) fn start_joining(node: usize) {
    let flags = Flags { founders: Vec::new(), seeds: others(node) };
    nodes::with(node, |node| {
        node.flags = flags;
        node.membership = Membership::Member;
        node.start();
    });
}

pub(crate) fn others(node: usize) -> Vec<usize> {
    nodes::cluster().into_iter().filter(|other| *other != node).collect()
}

/// Fails unless every member becomes ready within the limit, and then a voter.
pub(crate) async fn await_service(client: &Client, limit: Millis) -> Checked {
    let are_ready = wait_for(limit, || nodes::cluster().into_iter().all(nodes::is_ready)).await;
    ensure(are_ready, Rule::NodeNotReady, || format!("a member is not ready after {limit} ms"))?;
    await_promotions(client, limit).await
}

/// Fails unless the leader lists every member as a voter within the limit.
pub(crate) async fn await_promotions(client: &Client, limit: Millis) -> Checked {
    let are_voters = await_voters(client, limit).await;
    ensure(are_voters, Rule::NodeNotVoter, || "there is no leader, or a member is not a voter at its address".into())
}

/// Returns whether every node became a voter at its current address within the limit.
pub(super) async fn await_voters(client: &Client, limit: Millis) -> bool {
    retry(limit, async || {
        // Another node's list may be out of date.
        let members = client.pinned(&nodes::address(nodes::leader()?)).members().await.ok()?;
        let votes = |node| members.iter().any(|member| member.voter && member.address == nodes::address(node));
        nodes::cluster().into_iter().all(|node| votes(node) && nodes::with(node, |node| node.is_member())).then_some(())
    })
    .await
}
