//! RPCs of the cluster service.

use std::time::Instant;

use gossip_proto::v1;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::call::retry::Kind;
use crate::client::Client;
use crate::error::Error;
use crate::transport::bytes_codec::LARGEST_ANSWER;
use crate::values::convert;
use crate::values::opid::OpId;
use crate::values::types::{Consistency, Page, Read};

pub use gossip_proto::v1::{
    Health, JoinResponse, Member, MembersResponse as ClusterView, Role, StatusResponse as NodeStatus, Tenant,
};

pub(crate) fn service(channel: Channel) -> ClusterServiceClient<Channel> {
    ClusterServiceClient::new(channel).max_decoding_message_size(LARGEST_ANSWER)
}

/// A backup that is being downloaded.
#[derive(Debug)]
pub struct Backup(Streaming<v1::BackupResponse>);

impl Backup {
    /// The next chunk of the file, or `None` at its end.
    ///
    /// # Errors
    /// The connection broke. Start a new backup.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let piece = self.0.message().await.map_err(|status| Error {
            // A backup has no side effects, so the failed call certainly changed nothing.
            definite: true,
            ..Error::from_status(&status, "backup")
        })?;
        Ok(piece.map(|answer| answer.piece))
    }
}

impl Client {
    /// Returns the status of the responding node. To choose the node, use `client.pinned("host:port").status()`.
    ///
    /// # Errors
    /// No node responds.
    pub async fn status(&self) -> Result<NodeStatus, Error> {
        self.unary(Kind::Read, v1::StatusRequest {}).await
    }

    /// Lets a lone founder without data found its cluster. Returns `false` if the responding node had data already.
    ///
    /// # Errors
    /// `NODE_REPLACED` if the founder can see that its cluster exists.
    pub async fn init(&self) -> Result<bool, Error> {
        // The founder first listens for other nodes, so one attempt gets all the time.
        let deadline = self.options().deadline;
        Ok(self.with_times(deadline, deadline).unary(Kind::Mutation, v1::InitRequest {}).await?.changed)
    }

    /// Returns the cluster's members, as seen by the responding node.
    ///
    /// # Errors
    /// No node responds.
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        Ok(self.view().await?.members)
    }

    /// Returns the responding node's view of the cluster: members and former members, with their health and gossiped
    /// metadata. To choose the node, use `client.pinned("host:port").view()`.
    ///
    /// # Errors
    /// No node responds.
    pub async fn view(&self) -> Result<ClusterView, Error> {
        self.unary(Kind::Read, v1::MembersRequest {}).await
    }

    /// Returns up to `size` tenants that have runs, sorted by name and starting after `after`. A
    /// `size` of 0 selects the default.
    ///
    /// # Errors
    /// `READ_UNCONFIRMED` while no majority can be reached.
    pub async fn list_tenants(
        &self,
        after: Option<&str>,
        size: u32,
        consistency: Consistency,
    ) -> Result<Read<Page<Tenant>>, Error> {
        let (consistency, at_least) = self.fresh(consistency);
        let request =
            v1::ListTenantsRequest { consistency, page_size: size, after: after.unwrap_or_default().into(), at_least };
        let answer = self.unary(Kind::Read, request).await?;
        let next = Some(answer.next).filter(|next| !next.is_empty());
        convert::read(Page { items: answer.tenants, next }, answer.read)
    }

    /// Prepares a client for a membership change. It first finds a responsive node, so that a hung node cannot use up
    /// the deadline. A single attempt then gets all remaining time, because a change takes two log entries.
    async fn awake(&self) -> Result<Client, Error> {
        let begun = Instant::now();
        self.status().await?;
        let left = self.options().deadline.saturating_sub(begun.elapsed());
        Ok(self.with_times(left, left))
    }

    /// Transfers leadership to the voter `to`, or else to the most up-to-date voter. Returns the new leader's name.
    ///
    /// # Errors
    /// `BAD_CHANGE`, `CHANGE_IN_PROGRESS`, `TIMEOUT`.
    pub async fn transfer_leader(&self, to: Option<&str>) -> Result<String, Error> {
        let request = v1::TransferLeaderRequest { to: to.unwrap_or_default().into() };
        let answer = self.awake().await?.unary(Kind::Once, request).await?;
        Ok(answer.leader)
    }

    /// Adds a node as a learner and returns its Raft id. The node becomes a voter once it has caught up.
    ///
    /// # Errors
    /// `BAD_CHANGE`, `CHANGE_IN_PROGRESS`. After an indefinite failure, check the outcome with [`Client::members`].
    pub async fn add_node(&self, node: &str, address: &str) -> Result<u64, Error> {
        self.add_node_under(self.op_id(), node, address).await
    }

    /// Like [`Client::add_node`], with your own op id. After an indefinite error, repeat the call to learn its outcome.
    ///
    /// # Errors
    /// As for [`Client::add_node`], and `OP_ID_CONFLICT`.
    pub async fn add_node_under(&self, op: OpId, node: &str, address: &str) -> Result<u64, Error> {
        let request = v1::AddNodeRequest { node: node.into(), address: address.into(), op_id: op.to_string() };
        let answer = self.awake().await?.unary(Kind::Mutation, request).await?;
        Ok(answer.node_id)
    }

    /// Removes a node. If it is the leader, it transfers leadership first.
    ///
    /// # Errors
    /// `BAD_CHANGE`, `CHANGE_IN_PROGRESS`. After an indefinite failure, check the outcome with [`Client::members`].
    pub async fn remove_node(&self, node: &str) -> Result<(), Error> {
        self.remove_node_under(self.op_id(), node).await
    }

    /// Like [`Client::remove_node`], with your own op id.
    ///
    /// # Errors
    /// As for [`Client::remove_node`], and `OP_ID_CONFLICT`.
    pub async fn remove_node_under(&self, op: OpId, node: &str) -> Result<(), Error> {
        let request = v1::RemoveNodeRequest { node: node.into(), op_id: op.to_string() };
        self.awake().await?.unary(Kind::Mutation, request).await?;
        Ok(())
    }

    /// Downloads the cluster's whole state, for `gossip-worker restore`.
    ///
    /// # Errors
    /// `OVERLOADED` while the node serves another backup. The call also fails if no node responds. Only a stale
    /// backup works without a leader.
    pub async fn backup(&self, consistency: Consistency) -> Result<Backup, Error> {
        let (consistency, at_least) = self.fresh(consistency);
        let request = v1::BackupRequest { consistency, at_least };
        // The node encodes its whole state before it responds.
        let awake = self.awake().await?;
        let open = |channel, request| async move { service(channel).backup(request).await };
        Ok(Backup(awake.open_stream(request, open).await?.0))
    }

    /// Returns the Raft id and the peers of a node that was added to the cluster.
    ///
    /// # Errors
    /// `BAD_CHANGE` if the node was not added.
    pub async fn join(&self, node: &str, address: &str) -> Result<JoinResponse, Error> {
        // This call is only a query. A node reports its supported cluster level only when it actually joins.
        let request = v1::JoinRequest { node: node.into(), address: address.into(), level: u32::MAX };
        self.unary(Kind::Read, request).await
    }
}
