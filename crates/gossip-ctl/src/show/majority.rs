//! Says whether the cluster keeps its majority if one more node stops.

use gossip_client::{ClusterView, Error, Health, Member, NodeStatus};
use serde_json::{Value, json};

use super::Report;

/// `view` is the leader's. A voter counts only if it reports that it is ready, so missing information never gives a "yes".
pub(super) fn majority(nodes: &[(String, Result<NodeStatus, Error>)], view: Option<&ClusterView>) -> Report {
    let Some(view) = view else {
        let json = json!({ "voters": Value::Null, "healthy_voters": Value::Null, "may_stop_one": Value::Null });
        return Report { json, text: "one more node may stop: unknown (no leader responded)".into() };
    };
    let statuses: Vec<&NodeStatus> = nodes.iter().filter_map(|(_, status)| status.as_ref().ok()).collect();
    let cluster = leader(nodes).map(|(_, leader)| &leader.cluster_id);
    let status_of = |voter: &Member| {
        statuses.iter().find(|status| status.node_id == voter.node_id && Some(&status.cluster_id) == cluster)
    };
    // An older node is ready even if the leader cannot hear it. The leader's gossip notices that.
    let is_alive = |voter: &Member| !matches!(voter.health(), Health::Dead | Health::Left);
    let voters: Vec<&Member> = view.members.iter().filter(|member| member.voter).collect();
    let healthy = voters.iter().filter(|voter| is_alive(voter) && status_of(voter).is_some_and(|s| s.ready)).count();
    let unheard = voters.iter().filter(|voter| status_of(voter).is_none()).count();
    let unasked = unheard.saturating_sub(nodes.len() - statuses.len());
    let needed = voters.len() / 2 + 1;
    let (may_stop, word) = if healthy > needed {
        (Some(true), "yes")
    } else if healthy + unasked > needed {
        (None, "unknown")
    } else {
        (Some(false), "no")
    };
    let rest = if unasked > 0 { format!(", {unasked} not among the endpoints") } else { String::new() };
    Report {
        json: json!({ "voters": voters.len(), "healthy_voters": healthy, "may_stop_one": may_stop }),
        text: format!("one more node may stop: {word} ({healthy} of {} voters healthy{rest})", voters.len()),
    }
}

/// The endpoint and status of the leader with the highest term.
pub(crate) fn leader(nodes: &[(String, Result<NodeStatus, Error>)]) -> Option<(&str, &NodeStatus)> {
    let responses = nodes.iter().filter_map(|(endpoint, status)| Some((&endpoint[..], status.as_ref().ok()?)));
    responses.filter(|(_, status)| status.role() == gossip_client::Role::Leader).max_by_key(|(_, status)| status.term)
}

#[cfg(test)]
mod tests {
    use gossip_client::{Client, Options, Role};

    use super::*;

    /// One letter for each node, of which the first leads: ready, not ready, down, absent from the endpoints, a learner, dead
    /// according to gossip, a second endpoint of the leader, or foreign (of another cluster).
    fn verdict(letters: &str) -> Value {
        let mut view = ClusterView::default();
        let mut nodes = Vec::new();
        for (node_id, letter) in (1..).zip(letters.chars()) {
            let health = if letter == 'g' { Health::Dead } else { Health::Alive };
            view.members.push(Member { node_id, voter: letter != 'l', health: health.into(), ..Member::default() });
            let status = NodeStatus {
                node_id: if letter == 's' { 1 } else { node_id },
                cluster_id: if letter == 'f' { "other" } else { "own" }.into(),
                role: if node_id == 1 { Role::Leader } else { Role::Follower }.into(),
                ready: letter != 'n',
                ..NodeStatus::default()
            };
            let status =
                if letter == 'd' { Err(Client::lazy(vec![], Options::default()).unwrap_err()) } else { Ok(status) };
            nodes.extend((letter != 'a').then(|| (node_id.to_string(), status)));
        }
        majority(&nodes, Some(&view)).json["may_stop_one"].clone()
    }

    #[test]
    fn a_node_may_stop_only_if_a_confirmed_majority_remains() {
        for letters in ["rrr", "rrrr", "rrrrd", "rrrra", "rrrl"] {
            assert_eq!(verdict(letters), json!(true), "{letters}");
        }
        for letters in ["r", "rr", "rrn", "rrd", "rrg", "rrl", "rna", "rrrn", "rrrdn"] {
            assert_eq!(verdict(letters), json!(false), "{letters}");
        }
        for letters in ["raa", "rra", "rrs", "rrf"] {
            assert_eq!(verdict(letters), Value::Null, "{letters}");
        }
        assert_eq!(majority(&[], None).json["may_stop_one"], Value::Null);
    }
}
