//! Changes of the cluster's members and leader.

use gossip_client::{Client, Consistency, Error, OpId};
use serde_json::json;

use super::args::ClusterCommand;
use super::outcome::{Failed, mutation, read, under};
use super::show::{self, Report};

pub(super) async fn change(client: &Client, op: OpId, command: ClusterCommand) -> Result<Report, Failed> {
    let report = match command {
        ClusterCommand::Transfer { to } => {
            // It has no op id, so there is nothing to ask under.
            let leader = client.transfer_leader(to.as_deref()).await.map_err(read)?;
            return Ok(show::done(format!("{leader} leads"), json!({ "leader": leader })));
        }
        ClusterCommand::Add { name, address } => {
            let id = client.add_node_under(op, &name, &address).await.map_err(mutation)?;
            let text = format!("{name} is a learner (number {id}); start it with --join");
            show::done(text, json!({ "node": name, "node_id": id }))
        }
        ClusterCommand::Remove { name } => {
            client.remove_node_under(op, &name).await.map_err(mutation)?;
            show::done(format!("{name} is removed"), json!({ "node": name }))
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

/// Removes a stopped member, and adds it again at the same address.
async fn replace(client: &Client, name: &str) -> Result<(u64, String), Error> {
    // A linearizable read brings the responding node's member list up to date.
    client.list_tenants(None, 1, Consistency::Linearizable).await?;
    let view = client.view().await?;
    let current = view.members.iter().find(|member| member.node == name);
    // An interrupted `replace` may have removed the node already. The gossip remembers it for a day.
    let former = view.others.iter().filter(|member| member.node == name).max_by_key(|member| member.node_id);
    let Some(member) = current.or(former) else {
        return Err(refused(format!("{name} is not a member: add it with gossipctl add")));
    };
    let address = member.address.clone();
    if client.pinned(&address).status().await.is_ok_and(|running| running.node_id == member.node_id) {
        return Err(refused(format!("{name} is running and has its data: stop it first")));
    }
    if current.is_some() {
        client.remove_node(name).await?;
    }
    match client.add_node(name, &address).await {
        Ok(id) => Ok((id, address)),
        Err(error) => {
            let message = format!("{}. {name} is removed: continue with gossipctl add {name} {address}", error.message);
            Err(Error { message, ..error })
        }
    }
}

/// This program's own refusal, before anything was changed.
fn refused(message: String) -> Error {
    let metadata = [("field".to_owned(), "node".to_owned())].into();
    Error { reason: "BAD_CHANGE".into(), definite: true, retry_after: None, metadata, message }
}
