//! Gives up the leadership while callers cannot use this node, for a reason that consensus does not see. The
//! leadership policy covers the other reasons: a slow or hung disk, slow links and a lost majority.
//!
//! The successor must be ready, so nodes with the same problem do not pass the leadership among themselves.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_common::condition::READY;
use gossip_core::consensus::{Change, Member, NodeId, Role};
use gossip_core::gossip::membership::Status;

use crate::auth::Auth;
use crate::driver::Handle;
use crate::gossip::GossipView;
use crate::log_throttle::LogThrottle;
use crate::readiness::Readiness;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Publishes this node's readiness, tells consensus that of the others, and hands over whenever necessary.
/// It uses gossip, because a node with an expired certificate cannot open new connections.
pub(crate) async fn hand_over(core: Handle, gossip: GossipView, readiness: Readiness, auth: Auth) {
    let mut interval = tokio::time::interval(POLL_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut throttle = LogThrottle::default();

    loop {
        gossip.announce(READY, readiness.check().is_ok().to_string());
        let Some(page) = core.status().await else { return };
        let unready = unready_members(&page.members.nodes, &gossip);
        let can_lead = |member: &Member| member.voter && member.id != page.status.id && !unready.contains(&member.id);
        let has_successor = page.status.role == Role::Leader && page.members.nodes.iter().any(can_lead);
        core.report_unready(unready);

        if let Some(reason) = auth.unready_reason().filter(|_| has_successor) {
            if throttle.is_due(reason) {
                tracing::warn!(reason, "this node is not ready: transferring the leadership");
            }
            if let Err(failure) = core.change(Change::TransferLeader { to: None }).await
                && throttle.is_due("failure")
            {
                tracing::info!(%failure, "leadership transfer failed");
            }
            // Writes were paused during the attempt, so the next one must not follow at once.
            interval.reset();
        }
        interval.tick().await;
    }
}

fn unready_members(members: &[Member], gossip: &GossipView) -> BTreeSet<NodeId> {
    let known = gossip.members();
    let is_ready = |id: &NodeId| {
        known.get(id).is_some_and(|node| node.state.status == Status::Alive && node.fact(READY) == Some(true))
    };
    members.iter().map(|member| member.id).filter(|id| !is_ready(id)).collect()
}
