//! Says whether the cluster still accepts new work if one more node stops.

use gossip_client::{ClusterView, Error, Health, Member, NodeReport};
use gossip_common::condition::{CONNECTED, DISK_LOW, READY};
use gossip_proto::identity::ClusterIdentity;
use serde_json::{Value, json};

use super::Report;

/// `view` is that of the [`informant`]. A voter counts only if it reports that it is ready, so missing information
/// never gives a "yes". It also needs disk space, because the leader refuses new data unless a majority has enough.
///
/// Readiness needs only the link to the leader. So the remaining majority must also be connected among itself.
pub(super) fn majority(nodes: &[(String, Result<NodeReport, Error>)], view: Option<&ClusterView>) -> Report {
    let Some(view) = view else {
        let json = json!({ "voters": Value::Null, "healthy_voters": Value::Null, "may_stop_one": Value::Null });
        return Report { json, text: "one more node may stop: unknown (no node that responded is ready)".into() };
    };

    // A node without data has no id, and counts like one that is down.
    let responses = nodes.iter().filter_map(|(_, status)| status.as_ref().ok());
    let statuses: Vec<&NodeReport> = responses.filter(|status| status.node_id != 0).collect();
    let cluster = informant(nodes).map(|(_, status)| status);
    let status_of = |voter: &Member| {
        statuses
            .iter()
            .find(|status| status.node_id == voter.node_id && cluster.is_some_and(|own| is_same_cluster(own, status)))
    };
    // A node that is stopping may still report that it is ready. Gossip knows that it has left.
    let is_alive = |voter: &Member| !matches!(voter.health(), Health::Dead | Health::Left);
    let has_space = |voter: &Member| voter.facts.get(DISK_LOW).is_none_or(|is_low| is_low != "true");

    let voters: Vec<&Member> = view.members.iter().filter(|member| member.voter).collect();
    let failed_endpoints = nodes.len() - statuses.len();
    // Gossip speaks for the voters that were not asked. But an endpoint that failed may be any of them, and is newer.
    let informant = view.members.iter().find(|member| member.node_id == view.node_id);
    let gossiped_readiness = |voter: &Member| {
        let is_ready = voter.facts.get(READY).filter(|_| failed_endpoints == 0)? == "true";
        Some(is_ready && reaches(informant?, voter))
    };
    let readiness = |voter: &Member| status_of(voter).map(|status| status.ready).or_else(|| gossiped_readiness(voter));

    let healthy: Vec<_> = voters.iter().filter(|voter| is_alive(voter) && readiness(voter) == Some(true)).collect();
    let without_status: Vec<_> = voters.iter().filter(|voter| readiness(voter).is_none()).collect();
    let not_asked = without_status.len().saturating_sub(failed_endpoints);

    let confirmed: Vec<&Member> = healthy.iter().map(|voter| **voter).filter(|voter| has_space(voter)).collect();
    let unconfirmed: Vec<&Member> =
        without_status.iter().map(|voter| **voter).filter(|voter| has_space(voter)).take(not_asked).collect();
    let possible = [&confirmed[..], &unconfirmed[..]].concat();
    let needed = voters.len() / 2 + 1;
    let (may_stop, word) = if tolerate_a_stop(&confirmed, needed) {
        (Some(true), "yes")
    } else if tolerate_a_stop(&possible, needed) {
        (None, "unknown")
    } else {
        (Some(false), "no")
    };

    let mut counts = vec![format!("{} of {} voters healthy", healthy.len(), voters.len())];
    let low_on_space = voters.iter().filter(|voter| !has_space(voter)).count();
    if low_on_space > 0 {
        counts.push(format!("{low_on_space} low on disk space"));
    }
    if not_asked > 0 {
        counts.push(format!("{not_asked} not among the endpoints"));
    }
    for from in &healthy {
        let unreached = healthy.iter().filter(|to| !reaches(from, to));
        counts.extend(unreached.map(|to| format!("{} cannot reach {}", from.node, to.node)));
    }
    Report {
        json: json!({ "voters": voters.len(), "healthy_voters": healthy.len(), "may_stop_one": may_stop }),
        text: format!("one more node may stop: {word} ({})", counts.join(", ")),
    }
}

pub(super) fn is_same_cluster(one: &NodeReport, other: &NodeReport) -> bool {
    // A node of 0.7.0 reports only the id.
    let identity =
        |status: &NodeReport| status.identity.parse().unwrap_or_else(|_| ClusterIdentity::new(&status.cluster_id, 0));
    !identity(one).differs_from(&identity(other))
}

/// A node that has not reported its connections yet reaches no other.
pub(crate) fn reaches(from: &Member, to: &Member) -> bool {
    let id = to.node_id.to_string();
    from.node_id == to.node_id || from.facts.get(CONNECTED).is_some_and(|ids| ids.split(',').any(|other| other == id))
}

/// Whether `needed` of these nodes can elect a leader after any one has stopped.
fn tolerate_a_stop(nodes: &[&Member], needed: usize) -> bool {
    let without = |stopped: usize| [&nodes[..stopped], &nodes[stopped + 1..]].concat();
    nodes.len() > needed && (0..nodes.len()).all(|stopped| has_connected_group(&without(stopped), needed))
}

/// Whether `size` of these nodes all reach each other. Only the one with the longest log can win, and it may be any.
fn has_connected_group(nodes: &[&Member], size: usize) -> bool {
    let Some((first, rest)) = nodes.split_first().filter(|_| 0 < size && size <= nodes.len()) else { return size == 0 };
    let connected: Vec<&Member> =
        rest.iter().copied().filter(|other| reaches(first, other) && reaches(other, first)).collect();
    has_connected_group(&connected, size - 1) || has_connected_group(rest, size)
}

/// The view at one endpoint, with each node's own list of connections. The gossiped one may predate a restart.
pub(crate) fn view_at(endpoint: &str, views: &[(String, Result<ClusterView, Error>)]) -> Option<ClusterView> {
    let (_, view) = views.iter().find(|(other, _)| other == endpoint)?;
    let mut view = view.clone().ok()?;

    let others = || views.iter().filter_map(|(_, view)| view.as_ref().ok());
    for member in &mut view.members {
        let own_view = others().find(|other| other.node_id == member.node_id && other.node == member.node);
        let own = own_view.and_then(|own| own.members.iter().find(|own| own.node_id == member.node_id));
        if let Some(ids) = own.and_then(|own| own.facts.get(CONNECTED)) {
            member.facts.insert(CONNECTED.into(), ids.clone());
        }
    }
    Some(view)
}

/// The endpoint and status of the node whose view is used: the newest leader, or else a follower that is ready.
pub(crate) fn informant(nodes: &[(String, Result<NodeReport, Error>)]) -> Option<(&str, &NodeReport)> {
    let responses = nodes.iter().filter_map(|(endpoint, status)| Some((&endpoint[..], status.as_ref().ok()?)));
    let leads = |status: &NodeReport| status.role() == gossip_client::Role::Leader;
    let informed = responses.filter(|(_, status)| leads(status) || status.ready);
    informed.max_by_key(|(_, status)| (status.term, leads(status)))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use gossip_client::{Client, Options, Role};

    use super::*;

    /// One letter for each node, of which the first leads: ready, not ready, down, absent from the endpoints, a
    /// learner, dead according to gossip, a second endpoint of the leader, or foreign (of another cluster). The
    /// absent nodes `y` and `x` gossip that they are ready, and that they are not. A capital
    /// letter means that the node is also low on disk space.
    fn verdict(letters: &str) -> Value {
        verdict_without_links(letters, &[])
    }

    fn verdict_without_links(letters: &str, missing: &[(u64, u64)]) -> Value {
        let mut view =
            ClusterView { node_id: letters.find('r').map_or(1, |at| at as u64 + 1), ..ClusterView::default() };
        let mut nodes = Vec::new();
        for (node_id, letter) in (1..).zip(letters.chars()) {
            let reached = (1..=9).filter(|to| !missing.contains(&(node_id, *to)));
            let connected = reached.map(|to| to.to_string()).collect::<Vec<_>>().join(",");
            let mut facts =
                HashMap::from([(DISK_LOW.into(), letter.is_uppercase().to_string()), (CONNECTED.into(), connected)]);
            let letter = letter.to_ascii_lowercase();
            facts.extend("xy".contains(letter).then(|| (READY.into(), (letter == 'y').to_string())));
            let health = if letter == 'g' { Health::Dead } else { Health::Alive };
            view.members.push(Member {
                node_id,
                voter: letter != 'l',
                health: health.into(),
                facts,
                ..Member::default()
            });
            let status = gossip_client::NodeStatus {
                node_id: if letter == 's' { 1 } else { node_id },
                cluster_id: if letter == 'f' { "other" } else { "own" }.into(),
                role: if node_id == 1 { Role::Leader } else { Role::Follower }.into(),
                ready: letter != 'n',
                ..Default::default()
            };
            let status = if letter == 'd' {
                Err(Client::lazy(vec![], Options::default()).unwrap_err())
            } else {
                Ok(status.into())
            };
            nodes.extend((!"axy".contains(letter)).then(|| (node_id.to_string(), status)));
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

    #[test]
    fn one_endpoint_is_enough() {
        for (letters, expected) in [("ryy", true), ("yry", true), ("ryx", false), ("ryd", false)] {
            assert_eq!(verdict(letters), json!(expected), "{letters}");
        }
        assert_eq!(verdict("rrryd"), Value::Null);
        assert_eq!(verdict_without_links("ryy", &[(1, 3)]), json!(false), "the entries of a dead node remain");
    }

    #[test]
    fn the_remaining_majority_must_be_connected_in_both_directions() {
        for letters in ["rrr", "rra", "rrrr", "rrrrd"] {
            assert_eq!(verdict_without_links(letters, &[(3, 2)]), json!(false), "{letters}");
        }
        assert_eq!(verdict_without_links("rrrrr", &[(3, 2)]), json!(true));
        assert_eq!(verdict_without_links("rrrra", &[(3, 2)]), Value::Null);
        // Without the leader, node 2 reaches a majority, but the others may have longer logs.
        assert_eq!(verdict_without_links("rrrrr", &[(3, 4), (3, 5), (4, 5)]), json!(false));
    }

    #[test]
    fn a_node_without_a_list_of_connections_reaches_no_other() {
        let [from, to] = [1, 2].map(|node_id| Member { node_id, ..Member::default() });
        assert!(!reaches(&from, &to));
    }

    #[test]
    fn a_voter_that_is_low_on_space_does_not_count() {
        for letters in ["rrrrR", "rrrrD", "rrrL"] {
            assert_eq!(verdict(letters), json!(true), "{letters}");
        }
        for letters in ["rrR", "Rrr", "rrA", "rRa", "rrrRR", "rrrRd"] {
            assert_eq!(verdict(letters), json!(false), "{letters}");
        }
        assert_eq!(verdict("rrrRa"), Value::Null);
    }
}
