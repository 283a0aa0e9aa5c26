//! Gives up the leadership while callers cannot use this node, for a reason that consensus does not see. The
//! leadership policy covers the other reasons: a slow or hung disk, slow links and a lost majority.
//!
//! The successor must be ready, so nodes with the same problem do not pass the leadership among themselves.

use std::time::Duration;

use gossip_common::condition::READY;
use gossip_core::consensus::{Change, Member, Role};
use gossip_core::gossip::MemberView;
use gossip_core::gossip::membership::Status;
use tokio::time::sleep;

use crate::auth::Auth;
use crate::driver::Handle;
use crate::gossip::GossipView;
use crate::log_throttle::LogThrottle;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Publishes this node's readiness, and hands over whenever necessary. It uses gossip, because a node with an expired
/// certificate cannot open new connections.
pub(crate) async fn hand_over(core: Handle, gossip: GossipView, auth: Auth) {
    let ready = core.ready();
    let mut throttle = LogThrottle::default();
    while ready.has_changed().is_ok() {
        let reason = auth.unready_reason();
        gossip.announce(READY, (*ready.borrow() && reason.is_none()).to_string());
        if let Some(reason) = reason
            && let Some(to) = successor(&core, &gossip).await
        {
            if throttle.is_due(reason) {
                tracing::warn!(to, reason, "this node is not ready: transferring the leadership");
            }
            if let Err(failure) = core.change(Change::TransferLeader { to: Some(to) }).await
                && throttle.is_due("failure")
            {
                tracing::info!(%failure, "leadership transfer failed");
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// If this node leads, the name of another voter that is ready.
async fn successor(core: &Handle, gossip: &GossipView) -> Option<String> {
    let page = core.status().await.filter(|page| page.status.role == Role::Leader)?;
    let known = gossip.members();
    let can_lead =
        |member: &Member| member.voter && member.id != page.status.id && known.get(&member.id).is_some_and(is_ready);
    page.members.nodes.into_iter().find(can_lead).map(|member| member.name)
}

fn is_ready(node: &MemberView) -> bool {
    node.state.status == Status::Alive && node.fact(READY) == Some(true)
}
