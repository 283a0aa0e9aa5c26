//! The requests that a client sends for its router.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use gossip_proto::identity::ClusterIdentity;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use gossip_proto::{FENCE_OFFSET, KNOWN_MEMBERS, v1};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::error::{DEADLINE, Error, TRANSPORT, UNREACHABLE};
use crate::reason::Reason;
use crate::route::router::Probed;
use crate::timer::Timer;
use crate::transport::bytes_codec::LARGEST_ANSWER;
use crate::transport::connection::Connection;
use crate::transport::own_cluster::Headers;

fn service(connection: &Connection) -> ClusterServiceClient<Channel> {
    ClusterServiceClient::new(connection.channel.clone()).max_decoding_message_size(LARGEST_ANSWER)
}

/// Asks for a node's status. The request carries its timeout, so that a node that hangs can drop it.
pub(crate) async fn probe(connection: &Connection, headers: &Headers, limit: Duration) -> Probed {
    let mut request = headers.request(v1::StatusRequest {});
    request.set_timeout(limit);
    status(connection, headers, request, limit).await.0
}

/// Like [`probe`], and also returns whether a ready node of the client's cluster has responded.
pub(crate) async fn readiness(connection: &Connection, headers: &Headers, limit: Duration) -> (Probed, bool) {
    status(connection, headers, headers.request(v1::StatusRequest {}), limit).await
}

async fn status(
    connection: &Connection,
    headers: &Headers,
    request: Request<v1::StatusRequest>,
    limit: Duration,
) -> (Probed, bool) {
    let response = match timeout(limit, service(connection).status(request)).await {
        Ok(Ok(response)) => response,
        Ok(Err(status)) => return (outcome_of_error(&status), false),
        Err(_) => return (Probed::NoResponse, false),
    };
    let Some(identity) = cluster_of(&response) else { return (Probed::Anonymous, false) };

    let status = response.into_inner();
    if !headers.cluster.accepts(identity.clone(), status.ready) {
        return (Probed::OtherCluster(identity), false);
    }
    let is_leader = status.role() == v1::Role::Leader;
    let own_address = Some(status.leader_address).filter(|address| is_leader && !address.is_empty());
    (Probed::Member { node_id: status.node_id, own_address }, status.ready)
}

fn cluster_of(response: &Response<v1::StatusResponse>) -> Option<ClusterIdentity> {
    ClusterIdentity::of_response(response.metadata()).or_else(|| {
        // A node of 0.7.0 checks no request. Its identity is its cluster's id and fence offset.
        let offset = response.metadata().get(FENCE_OFFSET)?.to_str().ok()?.parse().ok()?;
        Some(ClusterIdentity::new(&response.get_ref().cluster_id, offset))
    })
}

fn outcome_of_error(status: &Status) -> Probed {
    let error = Error::from_status(status, "");
    if error.kind() == Reason::ClusterMismatch {
        return ClusterIdentity::of_response(status.metadata()).map_or(Probed::NoResponse, Probed::OtherCluster);
    }
    let is_from_node = !matches!(&error.reason[..], UNREACHABLE | DEADLINE | TRANSPORT);
    if is_from_node { Probed::Anonymous } else { Probed::NoResponse }
}

/// Pings both connections. Returns `None` if the new one does not work, and otherwise whether it has responded first.
pub(crate) async fn compare(old: &Connection, new: &Connection) -> Option<bool> {
    match select(pin!(old.ping()), pin!(new.ping())).await {
        Either::Left((_, new_ping)) => new_ping.await.then_some(false),
        Either::Right((works, _)) => works.then_some(true),
    }
}

/// Reports the members' addresses by node id, at first and after each change. Returns when a request fails.
pub(crate) async fn follow_members(
    connection: &Connection,
    headers: &Headers,
    report: impl Fn(BTreeMap<u64, String>),
) -> Option<()> {
    let mut known = Vec::new();
    loop {
        let mut request = headers.request(v1::MembersRequest {});
        request.metadata_mut().insert(KNOWN_MEMBERS, known.join(",").parse().ok()?);
        let members = service(connection).members(request).await.ok()?.into_inner().members;

        // An empty response announces a change.
        if !members.is_empty() {
            known = members.iter().map(|member| member.address.clone()).collect();
            report(members.into_iter().map(|member| (member.node_id, member.address)).collect());
        }
        sleep(Timer::FirstPause.duration()).await;
    }
}
