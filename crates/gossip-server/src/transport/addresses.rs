//! Addresses that override those in the replicated member list.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_core::consensus::{Member, NodeId};
use gossip_proto::identity::ClusterIdentity;
use gossip_proto::v1;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use gossip_tls::Dialer;

use super::{Local, connect};

/// The timeout for querying a node's id.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Address overrides, from flags or advertised by peers. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Addresses(Arc<Mutex<Declared>>);

#[derive(Debug, Default)]
struct Declared {
    /// The addresses of test proxies, by peer name. They have the highest priority.
    detours: BTreeMap<String, Arc<str>>,
    /// This node's advertised address.
    own: Option<Arc<str>>,
    /// The peers' addresses from this node's flags.
    flags: BTreeMap<NodeId, Arc<str>>,
    /// Advertised addresses at which the peers were reached.
    nodes: BTreeMap<NodeId, Arc<str>>,
    /// Addresses at which the peers happened to respond. Such a name may be stale or belong to a load balancer,
    /// so it is only used while it works, and never recorded.
    hints: BTreeMap<NodeId, Arc<str>>,
    /// The address that each caller has in its own member list, which may be newer than this node's.
    callers: BTreeMap<NodeId, String>,
}

impl Addresses {
    /// `own` and `members` are addresses from the flags that may differ from the member list.
    pub fn new(detours: &BTreeMap<String, String>, own: Option<&str>, members: &[Member]) -> Self {
        Addresses(Arc::new(Mutex::new(Declared {
            detours: detours.iter().map(|(name, address)| (name.clone(), address.as_str().into())).collect(),
            own: own.map(Into::into),
            flags: members.iter().map(|member| (member.id, member.address.as_str().into())).collect(),
            nodes: BTreeMap::new(),
            hints: BTreeMap::new(),
            callers: BTreeMap::new(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Declared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// This node's advertised address, if the peers may not know it.
    pub fn own(&self) -> Option<Arc<str>> {
        self.lock().own.clone()
    }

    /// Starts advertising this address.
    pub fn declare(&self, own: &str) {
        self.lock().own = Some(own.into());
    }

    /// The address to connect to, for a node whose recorded address is `known`.
    pub fn dial(&self, node: NodeId, name: &str, known: &Arc<str>) -> Arc<str> {
        let overrides = self.lock();
        let by_id = [&overrides.hints, &overrides.nodes, &overrides.flags];
        let first =
            overrides.detours.get(name).or_else(|| by_id.into_iter().find_map(|addresses| addresses.get(&node)));
        Arc::clone(first.unwrap_or(known))
    }

    /// The address to connect to, for a member.
    pub fn of(&self, member: &Member) -> Arc<str> {
        self.dial(member.id, &member.name, &member.address.as_str().into())
    }

    /// A node's advertised address, once it was reached there.
    pub fn advertised_by(&self, node: NodeId) -> Option<Arc<str>> {
        self.lock().nodes.get(&node).cloned()
    }

    /// Records that a node was reached at its advertised address.
    pub fn found(&self, node: NodeId, address: &str) {
        let mut overrides = self.lock();
        overrides.hints.remove(&node);
        overrides.nodes.insert(node, address.into());
    }

    /// Records that a node responded at an address that it did not advertise.
    pub fn hint(&self, node: NodeId, address: &str) {
        self.lock().hints.insert(node, address.into());
    }

    pub(super) fn record_caller(&self, node: NodeId, address: &str) {
        self.lock().callers.insert(node, address.into());
    }

    /// The addresses that this node's callers have in their own member lists.
    pub fn of_callers(&self) -> Vec<String> {
        self.lock().callers.values().cloned().collect()
    }

    /// Records that connecting to a node at this address failed.
    pub(super) fn failed(&self, node: NodeId, address: &str) {
        self.lock().hints.retain(|id, hint| (*id, &**hint) != (node, address));
    }
}

/// Returns the Raft id of the node at an address.
///
/// # Errors
/// The node is unreachable, or belongs to another cluster.
pub async fn node_id_at(address: &str, local: &Local) -> Result<NodeId, String> {
    let response = status_at(address, &local.auth.dialer()).await?;
    let status = response.get_ref();
    // A node of 0.7.0 reports only the id.
    let reported = ClusterIdentity::of_response(response.metadata());
    let cluster = reported.unwrap_or_else(|| ClusterIdentity::new(&status.cluster_id, 0));
    if cluster.differs_from(local.cluster.get()) {
        return Err(format!("this address belongs to {} of cluster {}", status.node, cluster.name()));
    }
    Ok(status.node_id)
}

/// Returns the status of the node at an address.
///
/// # Errors
/// The node is unreachable.
pub async fn status_at(address: &str, dialer: &Dialer) -> Result<tonic::Response<v1::StatusResponse>, String> {
    // Connecting has its own timeouts, which leave a slow name lookup the time that it needs.
    let channel = connect(address, dialer).await.map_err(|refused| refused.to_string())?;
    let mut client = ClusterServiceClient::new(channel);
    let response = tokio::time::timeout(STATUS_TIMEOUT, client.status(v1::StatusRequest {})).await;
    response.map_err(|_| "no response")?.map_err(|status| status.message().to_owned())
}
