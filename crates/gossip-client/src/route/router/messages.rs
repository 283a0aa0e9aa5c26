//! The inputs and outputs of the router.

use gossip_proto::errors::Again;
use gossip_proto::identity::ClusterIdentity;

use crate::error::{DEADLINE, Error, TRANSPORT, UNREACHABLE};
use crate::transport::address::bare;

/// How an attempt has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The node has committed a write itself, so it leads.
    Committed,
    /// Any other success, or a rejection that another node would repeat.
    Served,
    /// The node has named the leader's own address.
    Redirected {
        leader: String,
        was_forwarded: bool,
    },
    /// The node responds, but cannot serve, and names no leader.
    Unable,
    /// The connection broke, or a proxy could not reach the node.
    Broken,
    Unreachable,
    TimedOut,
}

impl Outcome {
    pub(crate) fn of(error: &Error, was_forwarded: bool) -> Outcome {
        match (&error.reason[..], error.again(), error.leader_address()) {
            (UNREACHABLE | "CLUSTER_MISMATCH", ..) => Outcome::Unreachable,
            (DEADLINE, ..) => Outcome::TimedOut,
            (TRANSPORT, ..) => Outcome::Broken,
            (_, Again::No | Again::Later, _) => Outcome::Served,
            (_, _, Some(leader)) => Outcome::Redirected { leader: bare(leader).into(), was_forwarded },
            (_, _, None) => Outcome::Unable,
        }
    }
}

/// How a probe has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Probed {
    /// A node of the client's cluster has responded. Only the leader reports its own address.
    Member {
        node_id: u64,
        own_address: Option<String>,
    },
    /// A node has responded without naming its cluster.
    Anonymous,
    OtherCluster(ClusterIdentity),
    NoResponse,
}

/// The destination of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) address: String,
    /// Whether that node should forward the request, because the client cannot use the leader.
    pub(crate) forward: bool,
}

/// Why calls do not reach the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// A node has said that it cannot serve.
    Confirmed,
    /// No node has said so. The cause may also be a slow commit.
    Suspected,
}

/// Something that the router needs done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Ask this address for its status.
    Probe(String),
    /// Open a new connection to this address, which replaces the old one if it works. An endpoint may be a load
    /// balancer, which sends only new connections to a healthy node.
    Reconnect(String),
    /// Close the connection to this address.
    Close(String),
    /// Follow the members at the first of these addresses that has a ready node. This ends the previous such request.
    FollowMembers(Vec<String>),
    /// No node of the client's cluster responds, and its endpoints lead to these others.
    LeaveCluster(Vec<ClusterIdentity>),
}
