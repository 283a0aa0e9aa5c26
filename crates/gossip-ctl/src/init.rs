//! `gossipctl init`.

use gossip_client::Client;
use serde_json::json;

use crate::call;
use crate::failure::Failure;
use crate::show::{self, Report};

/// Founds the cluster of a lone founder, unless another endpoint shows that it exists.
pub(super) async fn init(client: &Client) -> Result<Report, Failure> {
    // This waits for a node that is just starting.
    client.status().await?;
    let responses = call::statuses(client).await;
    let statuses = || responses.iter().filter_map(|(endpoint, status)| Some((endpoint, status.as_ref().ok()?)));
    let waiting = statuses().find(|(_, status)| status.awaits_init);
    let with_data = statuses().find(|(_, status)| status.node_id != 0);

    let founders: Vec<&str> =
        statuses().filter(|(_, status)| status.awaits_init).map(|(endpoint, _)| endpoint.as_str()).collect();
    if founders.len() > 1 {
        let endpoints = founders.join(" and ");
        return Err(Failure::Usage(format!("{endpoints} each wait for init; name only one of them in --endpoints")));
    }

    let changed = match (waiting, with_data) {
        (Some((_, founder)), Some((endpoint, member))) => {
            let name = &founder.node;
            let message = format!(
                "{name} founds no second cluster: {} at {endpoint} belongs to one. If {name} has lost its disk, run \
                 `gossipctl replace {name}` and start it with --join. For a new cluster, stop the old nodes first",
                member.node
            );
            return Err(Failure::rejected("NODE_REPLACED", message));
        }
        (None, Some(_)) => false,
        (_, None) => client.init().await?,
    };
    let text = if changed { "the cluster is founded" } else { "the cluster needs no init; nothing was changed" };
    Ok(show::done(text.into(), json!({ "changed": changed })))
}
