//! Logs and counts each change of leader, with its cause.

use gossip_core::consensus::{Cause, NodeId, Status};

use super::ServiceGroup;

const CHANGES: &str = "gossip_leader_changes_total";

#[derive(Debug)]
pub(super) struct LeaderLog {
    /// The leader that was logged last, and its term.
    logged: Option<(NodeId, u64)>,
}

impl LeaderLog {
    pub(super) fn new() -> Self {
        // A counter must exist before its first increase, or a query for increases misses it.
        for cause in Cause::ALL {
            metrics::counter!(CHANGES, "cause" => cause.name()).increment(0);
        }
        LeaderLog { logged: None }
    }

    pub(super) fn update(&mut self, group: &ServiceGroup, status: &Status) {
        let term = status.term;
        let current = status.leader.map(|leader| (leader, term));
        let previous = std::mem::replace(&mut self.logged, current);
        if previous == current {
            return;
        }

        let name = |id: NodeId| {
            let member = group.members().nodes.iter().find(|member| member.id == id);
            member.map_or_else(|| format!("node {id}"), |member| member.name.clone())
        };
        let cause = group.change_cause();

        match previous {
            Some((lost, _)) if lost == status.id && group.is_removed() => {
                tracing::warn!("no longer the leader: this node was removed");
            }
            Some((lost, _)) if lost == status.id && group.is_quarantined() => {
                tracing::warn!("no longer the leader: this node's state differs from the majority's");
            }
            Some((lost, _)) if lost == status.id => tracing::warn!("no longer the leader: {cause}"),
            Some((lost, _)) if current.is_none() => tracing::warn!("lost the leader {}: {cause}", name(lost)),
            _ => {}
        }

        match status.leader {
            Some(leader) if leader == status.id => {
                tracing::info!(cause = cause.name(), "leads in term {term}");
                metrics::counter!(CHANGES, "cause" => cause.name()).increment(1);
            }
            Some(leader) => tracing::info!("follows {} in term {term}", name(leader)),
            None => {}
        }
    }
}
