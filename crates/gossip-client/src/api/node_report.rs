//! A node's status, with what the metadata of its response adds.

use std::ops::Deref;
use std::time::Duration;

use gossip_proto::identity::{AWAITS_INIT, ClusterIdentity};
use gossip_proto::v1;
use tonic::{Request, Response};

use crate::api::cluster::{NodeStatus, service};
use crate::call::retry::Kind;
use crate::client::Client;
use crate::error::Error;
use crate::values::place::Answer;

/// The result of [`Client::node_report`]. It dereferences to the node's status.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeReport {
    /// As from [`Client::status`].
    pub status: NodeStatus,
    /// The identity of the node's cluster. It is empty if the node has no data, or runs 0.7.0.
    pub identity: String,
    /// Whether the node is a lone founder without data, which serves nothing until [`Client::init`].
    pub awaits_init: bool,
}

impl From<NodeStatus> for NodeReport {
    fn from(status: NodeStatus) -> Self {
        NodeReport { status, ..NodeReport::default() }
    }
}

impl Deref for NodeReport {
    type Target = NodeStatus;

    fn deref(&self) -> &NodeStatus {
        &self.status
    }
}

impl Answer for NodeReport {
    fn can_choose_cluster(&self) -> bool {
        self.status.can_choose_cluster()
    }
}

fn with_metadata(response: Response<NodeStatus>) -> Response<NodeReport> {
    let identity = ClusterIdentity::of_response(response.metadata());
    let identity = identity.map(|identity| identity.to_string()).unwrap_or_default();
    let awaits_init = response.metadata().contains_key(AWAITS_INIT);
    response.map(|status| NodeReport { status, identity, awaits_init })
}

impl Client {
    /// Like [`Client::status`], and also says to which cluster the node belongs.
    ///
    /// # Errors
    /// No node responds.
    pub async fn node_report(&self) -> Result<NodeReport, Error> {
        let send = |channel, request: Request<Duration>| async move {
            service(channel).status(request.map(|_| v1::StatusRequest {})).await.map(with_metadata)
        };
        Ok(self.call_piped(Kind::Read, Duration::ZERO, None, send).await?.0)
    }
}
