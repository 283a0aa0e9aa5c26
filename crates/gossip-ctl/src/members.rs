//! Membership changes and leadership transfers. Each command can be repeated after an interruption.

use gossip_client::{Client, ClusterView, Consistency, Error, OpId};
use serde_json::json;

use super::args::ClusterCommand;
use super::outcome::{Failed, mutation, read, under};
use super::show::{self, Report};

pub(super) async fn change(client: &Client, op: OpId, command: ClusterCommand) -> Result<Report, Failed> {
    let report = match command {
        ClusterCommand::Transfer { to } => {
            // A transfer has no op id to report.
            let leader = client.transfer_leader(to.as_deref()).await.map_err(read)?;
            return Ok(show::done(format!("{leader} leads"), json!({ "leader": leader })));
        }
        ClusterCommand::Add { name, address } => {
            let result = client.add_node_under(op, &name, &address).await;
            let changed = result.is_ok();
            let id = result.or_else(already_applied).map_err(mutation)?;
            let text = if changed {
                format!("{name} is a learner (number {id}); start it with --join")
            } else {
                format!("{name} is already a member (number {id}); if it lost its data, run gossipctl replace {name}")
            };
            show::done(text, json!({ "node": name, "node_id": id, "changed": changed }))
        }
        ClusterCommand::Remove { name } => {
            let changed = remove(client, op, &name).await.map_err(mutation)?;
            let text = if changed { format!("{name} is removed") } else { format!("{name} was already removed") };
            show::done(text, json!({ "node": name, "changed": changed }))
        }
        ClusterCommand::Replace { name } => {
            let (id, address) = replace(client, &name).await.map_err(read)?;
            let text =
                format!("{name} can rejoin at {address} with an empty folder (number {id}); start it with --join");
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
    // A linearizable read brings the responding node's member list up to date.
    client.list_tenants(None, 1, Consistency::Linearizable).await?;
    let view = client.view().await?;
    let current = view.members.iter().find(|member| member.node == name);
    let address = match current {
        Some(member) => {
            if client.pinned(&member.address).status().await.is_ok_and(|running| running.node_id == member.node_id) {
                return Err(bad_change(format!("{name} is running and has its data: stop it first")));
            }
            remove(client, client.op_id(), name).await?;
            member.address.clone()
        }
        None => former_address(&view, name)?,
    };
    match client.add_node(name, &address).await.or_else(already_applied) {
        Ok(id) => Ok((id, address)),
        Err(error) => {
            let message = format!("{}. {name} is removed: continue with gossipctl add {name} {address}", error.message);
            Err(Error { message, ..error })
        }
    }
}

/// The address of a node that an interrupted `replace` has already removed. Older builds only have it in their gossip.
fn former_address(view: &ClusterView, name: &str) -> Result<String, Error> {
    let former = view.removed.iter().chain(&view.others).filter(|member| member.node == name);
    let address = former.map(|member| (member.node_id, member.address.as_str())).max().map(|(_, address)| address);
    let address = address.filter(|address| !address.is_empty()).map(str::to_owned);
    address.ok_or_else(|| bad_change(format!("{name} is not a member: add it with gossipctl add")))
}

/// An error of this program's own checks, before anything was changed.
fn bad_change(message: String) -> Error {
    let metadata = [("field".to_owned(), "node".to_owned())].into();
    Error { reason: "BAD_CHANGE".into(), definite: true, retry_after: None, metadata, message }
}
