//! Rediscovers the cluster for a node that joined, and was restarted before it received its first snapshot.
//!
//! The member list is part of the replicated state. A node without a snapshot has no member list, so it could neither
//! reply to the leader nor tell it of a new address.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use gossip_core::consensus::Member;
use gossip_proto::v1;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;

use crate::bootstrap::join::member_from_wire;
use crate::driver::{Handle, PeerRejection};
use crate::log_throttle::LogThrottle;
use crate::transport::{Local, Outbound, Refused, connect, greet};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Gets the members' addresses from `seeds` until this node has a member list of its own.
pub(crate) async fn until_initialized(seeds: Vec<String>, local: Local, core: Handle, outbound: Arc<Mutex<Outbound>>) {
    let mut throttle = LogThrottle::every(LOG_INTERVAL);
    while core.status().await.is_some_and(|page| page.members.nodes.is_empty()) {
        for seed in &seeds {
            match members_at(seed, &local, &core).await {
                Ok(members) => outbound.lock().unwrap_or_else(PoisonError::into_inner).connect(&members),
                Err(problem) if throttle.is_new(seed, &problem) => {
                    tracing::warn!(seed, problem, "--join: cannot get the list of members");
                }
                Err(_) => {}
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Also stops this node if it was removed in the meantime, because then no member will contact it.
pub(crate) async fn members_at(seed: &str, local: &Local, core: &Handle) -> Result<Vec<Member>, String> {
    let channel = connect(seed, &local.auth.dialer()).await.map_err(|refused| refused.to_string())?;
    let mut client = ClusterServiceClient::new(channel.clone());
    let response = tokio::time::timeout(REQUEST_TIMEOUT, client.members(v1::MembersRequest {})).await;
    let response = response.map_err(|_| "no response")?.map_err(|status| status.message().to_owned())?.into_inner();
    if response.node_id == local.id {
        return Ok(Vec::new());
    }
    // The handshake fails if the seed belongs to another cluster.
    match greet(channel, local.hello(response.node_id), true).await {
        Ok(_) => Ok(response.members.into_iter().map(member_from_wire).collect()),
        Err(Refused::By(detail)) if detail.reason == "NODE_REMOVED" => {
            core.report_rejection(PeerRejection::Removed(detail.message));
            Ok(Vec::new())
        }
        Err(refused) => Err(refused.to_string()),
    }
}
