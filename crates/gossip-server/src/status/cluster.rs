//! The state of this node and of the other members, from consensus and gossip.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use gossip_common::condition::{self, Warning};
use gossip_core::consensus::{Member, Status};
use gossip_core::gossip::keys::{APPLIED, BUILD, ROLE};
use gossip_core::gossip::membership::Status as Health;

use crate::auth::Auth;
use crate::cluster::fence_offset::FenceOffset;
use crate::driver::{Handle, StatusPage};
use crate::gossip::GossipView;
use crate::readiness::Readiness;

/// The parts of a running node that the status page reads.
pub(crate) struct Node {
    pub(crate) core: Handle,
    pub(crate) gossip: GossipView,
    pub(crate) fence_offset: FenceOffset,
    pub(crate) readiness: Readiness,
    /// Returns the size of the data folder.
    pub(crate) store_bytes: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").finish_non_exhaustive()
    }
}

/// The cluster as this node sees it.
#[derive(Debug)]
pub(super) struct ClusterView {
    /// This node's name.
    pub(super) name: String,
    pub(super) status: Status,
    pub(super) quarantined: bool,
    pub(super) members: Vec<MemberRow>,
    pub(super) store_bytes: u64,
    pub(super) fence_offset: u64,
    /// The time until this node's certificate expires. `None` without TLS.
    pub(super) certificate: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct MemberRow {
    pub(super) member: Member,
    /// The member's health. `None` if gossip has no record of the member.
    pub(super) health: Option<Health>,
    /// `None` unless the member is alive, because its last reported role may be outdated.
    pub(super) role: Option<String>,
    pub(super) applied: Option<u64>,
    /// The number of log entries by which this member trails the most advanced one.
    pub(super) lag: Option<u64>,
    pub(super) build: Option<String>,
    pub(super) warnings: Vec<&'static Warning>,
}

impl ClusterView {
    /// Returns `None` if consensus has stopped.
    pub(super) async fn read(node: &Node, name: &str, auth: &Auth) -> Option<Self> {
        let StatusPage { status, members, quarantined, .. } = node.core.status().await?;
        let gossip = node.gossip.members();

        let row = |member: Member| {
            let view = gossip.get(&member.id);
            let health = view.map(|view| view.state.status);
            let fact = |key| view.and_then(|view| view.facts.get(key)).cloned();
            MemberRow {
                member,
                health,
                role: fact(ROLE).filter(|_| health == Some(Health::Alive)),
                // This node's index also comes from gossip, so that all indexes are about equally old.
                applied: fact(APPLIED).and_then(|index| index.parse().ok()),
                lag: None,
                build: fact(BUILD),
                warnings: condition::warnings(|key| view?.facts.get(key)),
            }
        };

        let mut members: Vec<MemberRow> = members.nodes.into_iter().map(row).collect();
        let newest = members.iter().filter_map(|row| row.applied).max().unwrap_or(0);
        for row in &mut members {
            row.lag = row.applied.map(|applied| newest - applied);
        }

        let store_bytes = (node.store_bytes)();
        Some(ClusterView {
            name: name.into(),
            status,
            quarantined,
            members,
            store_bytes,
            fence_offset: node.fence_offset.get(),
            certificate: auth.expires_in(),
        })
    }
}
