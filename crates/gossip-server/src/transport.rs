//! The transport between nodes: two gRPC streams in each direction, each on its own connection. One carries entries and
//! snapshots. The other carries Raft's small messages and gossip, which therefore never wait behind them.
//!
//! Delivery is not guaranteed. A full queue drops messages, and Raft sends them again when a follower reports the gap.

mod addresses;
mod alive;
mod codec;
#[cfg(fuzzing)]
pub mod fuzz;
mod greeter;
mod inbound;
mod link;
mod liveness;
mod outbound;
mod presence;
mod queue;
mod roster;
mod session;
mod snapshot;

pub use addresses::{Addresses, node_id_at, status_at};
pub use inbound::{Inbound, Packets};
pub(crate) use link::SLOWEST_RETRY;
pub use outbound::Outbound;
pub use roster::Roster;

use std::error::Error as _;
use std::time::Duration;

use gossip_core::consensus::Members;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_core::starts::Start;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::peer_service_client::PeerServiceClient;
use gossip_tls::Dialer;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::{Channel, Endpoint};

use crate::auth::Auth;
use crate::cluster::fence_offset::FenceOffset;
use crate::cluster::identity::OwnIdentity;
use crate::driver::Handle;

/// The size limit for a peer's message. It leaves room for one entry beyond Raft's own limit.
pub const MAX_MESSAGE: usize = 16 << 20;

/// How many late frames from cancelled calls a connection tolerates in total. Each may keep a few bytes in memory.
pub const LATE_FRAMES: usize = 1 << 18;

/// The size limit for a snapshot from a peer.
const MAX_SNAPSHOT: u64 = 8 << 30;

/// Error metadata: the caller's data folder was rolled back, and must never be used again.
const SET_BACK: &str = "set-back";

/// Error metadata: the data folder id of the node that rejects the caller.
const LIFE: &str = "life";

/// Metadata of the stream for entries and snapshots.
const DATA_LANE: &str = "gossip-data-lane";

fn mark_data_lane(metadata: &mut MetadataMap) {
    metadata.insert(DATA_LANE, MetadataValue::from_static("1"));
}

/// The identity that this node presents on each stream.
#[derive(Clone, Debug)]
pub struct Local {
    /// The cluster's identity.
    pub cluster: OwnIdentity,
    /// The Raft id.
    pub id: u64,
    /// The name given by `--id`.
    pub name: String,
    /// The random id of this node's data folder.
    pub life: u64,
    /// The flags that the cluster was created with. Empty on a node that joined later.
    pub founding: String,
    /// The fence offset with which the cluster was founded.
    pub fence_offset: FenceOffset,
    /// The highest cluster level that this node accepts.
    pub raise_to: Level,
    /// Distinguishes this process from earlier ones that used the same data folder.
    pub start: Start,
    /// This node's credentials.
    pub auth: Auth,
    /// The planted bug.
    pub planted: Planted,
}

impl Local {
    /// The handshake message for node `to`.
    pub fn hello(&self, to: u64) -> v1::PeerHello {
        v1::PeerHello {
            cluster_id: self.cluster.get().id.clone(),
            from: self.id,
            to,
            from_name: self.name.clone(),
            life: self.life,
            founding: self.founding.clone(),
            level: Level::NEWEST.0,
            raise_to: self.raise_to.0,
            start: self.start.count,
            marks: self.start.marks.iter().copied().collect(),
            standing: Some(v1::PeerStanding { fence_offset: self.cluster.get().time, ..v1::PeerStanding::default() }),
        }
    }
}

fn is_removed(core: &Handle, id: u64) -> bool {
    core.members().borrow().was_removed(id)
}

fn is_voter(members: &Members, id: u64) -> bool {
    members.nodes.iter().any(|member| member.id == id && member.voter)
}

/// Why a connection to a peer failed.
#[derive(Clone, Debug)]
pub enum Refused {
    /// The peer is unreachable, or did not respond.
    Unreachable(String),
    /// The peer's host name does not resolve.
    NoSuchHost(String),
    /// The peer rejected this node.
    By(ErrorDetail),
    /// The peer's build is too old.
    /// The fields are the cluster level and the highest cluster level that the peer supports.
    Behind(Level, u32),
}

impl Refused {
    fn no_response() -> Self {
        Refused::Unreachable("no response".into())
    }
}

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Refused::Unreachable(problem) | Refused::NoSuchHost(problem) => f.write_str(problem),
            Refused::By(detail) => f.write_str(&detail.message),
            Refused::Behind(level, knows) => {
                write!(f, "the cluster is at level {level}, and the peer's build supports levels up to {knows}")
            }
        }
    }
}

/// The timeout for the handshake, after connecting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);

/// Connects to another node for small requests. The connection fails if a ping is not answered within 2 s.
///
/// # Errors
/// The node is unreachable.
pub async fn connect(address: &str, dialer: &Dialer) -> Result<Channel, Refused> {
    connect_with(address, dialer, Duration::from_secs(2)).await
}

/// Connects for a stream of Raft messages, which [`liveness`] watches. Pings only clean up an abandoned connection.
async fn connect_link(address: &str, dialer: &Dialer) -> Result<Channel, Refused> {
    connect_with(address, dialer, Duration::from_secs(10 * 60)).await
}

async fn connect_with(address: &str, dialer: &Dialer, ping_timeout: Duration) -> Result<Channel, Refused> {
    let endpoint =
        Endpoint::from_shared(format!("http://{address}")).map_err(|e| Refused::Unreachable(e.to_string()))?;
    let endpoint = endpoint
        .connect_timeout(gossip_tls::CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(ping_timeout / 4)
        .keep_alive_timeout(ping_timeout)
        // Otherwise a connection that died in a partition would fail the next request, however late that comes.
        .keep_alive_while_idle(true)
        .http2_max_concurrent_reset_streams(4096)
        .http2_max_local_error_reset_streams(LATE_FRAMES)
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(8 << 20);
    dialer.connect(&endpoint).await.map_err(|error| {
        let (cause, lookup) = root_cause(&error);
        if lookup { Refused::NoSuchHost(cause) } else { Refused::Unreachable(cause) }
    })
}

/// Checks that the peer accepts this node.
///
/// # Errors
/// The peer is unreachable or rejects this node.
pub async fn greet(channel: Channel, hello: v1::PeerHello, look: bool) -> Result<v1::GreetResponse, Refused> {
    send_greeting(channel, hello, look, GREETING_TIMEOUT).await
}

async fn send_greeting(
    channel: Channel,
    hello: v1::PeerHello,
    look: bool,
    timeout: Duration,
) -> Result<v1::GreetResponse, Refused> {
    let request = v1::GreetRequest { hello: Some(hello), look };
    let mut client = PeerServiceClient::new(channel);
    match tokio::time::timeout(timeout, client.greet(request)).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Err(_) => Err(Refused::no_response()),
        Ok(Err(status)) => {
            let detail = ErrorDetail::from_status(&status);
            let ours = gossip_proto::errors::reason(&detail.reason).is_some();
            Err(if ours { Refused::By(detail) } else { Refused::Unreachable(status.message().to_owned()) })
        }
    }
}

/// Returns the innermost error, and whether it is a DNS failure.
pub fn root_cause(error: &tonic::transport::Error) -> (String, bool) {
    let mut cause = error.to_string();
    let mut lookup = false;
    let mut source = error.source();
    while let Some(error) = source {
        cause = error.to_string();
        lookup |= cause.contains("dns error") || cause.contains("lookup address");
        source = error.source();
    }
    (cause, lookup)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn an_idle_connection_to_a_silent_node_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let _channel = connect(&address, &Dialer::default()).await.unwrap();
        let (mut socket, _) = listener.accept().await.unwrap();

        let closed = timeout(Duration::from_secs(30), socket.read_to_end(&mut Vec::new())).await;
        assert!(closed.is_ok(), "the connection is still open");
    }
}
