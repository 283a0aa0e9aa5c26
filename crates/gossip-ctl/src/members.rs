//! Membership changes and leadership transfers. Each command can be repeated after an interruption.

use std::time::Duration;

use gossip_client::{Client, ClusterView, Consistency, Error, Member, OpId};
use gossip_common::condition::CONNECTED;
use gossip_common::replacement;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::args::ClusterCommand;
use super::outcome::{Failed, mutation, read, under};
use super::show::{self, Report};
use crate::invoked::GOSSIPCTL;

/// The nodes report within this time that another one has stopped responding.
const STOP_DETECTION: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn change(client: &Client, op: OpId, command: ClusterCommand) -> Result<Report, Failed> {
    let report = match command {
        ClusterCommand::Transfer { to } => {
            // A transfer has no op id to report.
            let leader = client.transfer_leader(to.as_deref()).await.map_err(read)?;
            return Ok(show::done(format!("{leader} is the leader"), json!({ "leader": leader })));
        }
        ClusterCommand::Add { name, address } => {
            let result = client.add_node_under(op, &name, &address).await;
            let changed = result.is_ok();
            let id = result.or_else(already_applied).map_err(mutation)?;
            let text = if changed {
                format!("{name} is a learner (node id {id}); start it with --join")
            } else {
                format!(
                    "{name} is already a member (node id {id}); if it lost its data, run {GOSSIPCTL} replace {name}"
                )
            };
            show::done(text, json!({ "node": name, "node_id": id, "changed": changed, "warnings": [] }))
        }
        ClusterCommand::Remove { name } => {
            let changed = remove(client, op, &name).await.map_err(mutation)?;
            let text = if changed { format!("{name} is removed") } else { format!("{name} was already removed") };
            show::done(text, json!({ "node": name, "changed": changed }))
        }
        ClusterCommand::Replace { name } => {
            let (id, address) = replace(client, &name).await.map_err(read)?;
            let text =
                format!("{name} can rejoin at {address} with an empty folder (node id {id}); start it with --join");
            return Ok(show::done(text, json!({ "node": name, "node_id": id, "address": address })));
        }
    };
    Ok(under(op, report))
}

/// Returns the node's id if the change was rejected only because it is already in effect.
fn already_applied(error: Error) -> Result<u64, Error> {
    error.metadata.get("already-applied").and_then(|id| id.parse().ok()).ok_or(error)
}

/// Returns `false` if the node was already removed.
async fn remove(client: &Client, op: OpId, name: &str) -> Result<bool, Error> {
    match client.remove_node_under(op, name).await {
        Ok(()) => Ok(true),
        Err(error) => already_applied(error).map(|_| false),
    }
}

/// Removes a stopped member, and adds it again at the same address.
async fn replace(client: &Client, name: &str) -> Result<(u64, String), Error> {
    let (view, status) = loop {
        // A linearizable read brings the responding node's member list up to date.
        client.list_tenants(None, 1, Consistency::Linearizable).await?;
        let view = client.view().await?;
        let status = client.status().await?;

        // After a failover, the node that has lost its data may respond. It does not know the cluster's id.
        if !status.loading {
            break (view, status);
        }
    };
    let op = |member: &Member| OpId::again(replacement::op_id(&status.cluster_id, member.node_id));

    let address = match view.members.iter().find(|member| member.node == name) {
        Some(member) => {
            await_stop(client, member).await?;
            remove(client, op(member), name).await?;
            member.address.clone()
        }
        None => {
            let former = former_member(&view, name)?;
            // Repeating the removal succeeds only with its original op id. At cluster level 0, op ids are not stored.
            if status.level > 0 && !remove(client, op(former), name).await? {
                let add = format!("{GOSSIPCTL} add {name} {}", former.address);
                return Err(bad_change(format!("{name} was removed, and is not a member: add it with {add}")));
            }
            former.address.clone()
        }
    };

    match client.add_node(name, &address).await.or_else(already_applied) {
        Ok(id) => Ok((id, address)),
        Err(error) => {
            let message =
                format!("{}. {name} is removed: continue with {GOSSIPCTL} add {name} {address}", error.message);
            Err(Error { message, ..error })
        }
    }
}

/// Fails unless the other nodes have lost their connections to this member.
/// They keep those connections only while the member has its data.
/// They are asked instead of the member, which the operator may be unable to reach.
async fn await_stop(client: &Client, member: &Member) -> Result<(), Error> {
    let deadline = Instant::now() + STOP_DETECTION;
    loop {
        let view = client.view().await?;
        let own = view.members.iter().find(|own| own.node_id == view.node_id && own.facts.contains_key(CONNECTED));
        // The entries of a node without a connection may be old.
        let is_witness = |other: &&Member| own.is_some_and(|own| show::reaches(own, other));
        let is_running = view.members.iter().filter(is_witness).any(|witness| show::reaches(witness, member));

        let problem = match own {
            Some(_) if !is_running => return Ok(()),
            Some(_) => format!("{} is running and has its data: stop it first", member.node),
            None => format!("{} cannot tell yet whether {} is running: try again", view.node, member.node),
        };
        if Instant::now() >= deadline {
            return Err(bad_change(problem));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The most recently removed node with this name. If a snapshot has replaced the log entry of its removal,
/// only gossip knows its address.
fn former_member<'a>(view: &'a ClusterView, name: &str) -> Result<&'a Member, Error> {
    let former = view.removed.iter().chain(&view.others).filter(|member| member.node == name);
    let last = former.max_by_key(|member| (member.node_id, &member.address));
    let last = last.filter(|member| !member.address.is_empty());
    last.ok_or_else(|| bad_change(format!("{name} is not a member: add it with {GOSSIPCTL} add")))
}

/// An error from gossipctl's own validation, before anything was changed.
fn bad_change(message: String) -> Error {
    let metadata = [("field".to_owned(), "node".to_owned())].into();
    Error { reason: "BAD_CHANGE".into(), definite: true, retry_after: None, metadata, message }
}
