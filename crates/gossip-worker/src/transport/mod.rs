//! Messages between nodes: one gRPC stream a direction, carrying Raft and gossip.
//!
//! Nothing here is trusted to arrive. A queue that is full drops what does not fit; of Raft's messages it says so to the group,
//! which sends again. Raft and gossip have a queue each, and Raft goes first: gossip in any amount costs Raft one frame in 16.

mod addresses;
mod alive;
mod codec;
mod inbound;
mod link;
mod liveness;
mod outbound;
mod presence;
mod queue;
mod snapshot;

pub use addresses::{Addresses, who_is_at};
pub use inbound::{Inbound, Packets, Roster};
pub use outbound::Outbound;

use std::error::Error as _;
use std::time::Duration;

use gossip_core::level::Level;
use gossip_core::starts::Start;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::peer_service_client::PeerServiceClient;
use gossip_tls::Dialer;
use tonic::transport::{Channel, Endpoint};

use crate::auth::Auth;

/// The largest message taken from another node: one entry beyond the group's own bound still passes.
pub const MAX_MESSAGE: usize = 16 << 20;

/// Frames of calls that were given up which one connection takes in its life. Each may leave an answer of some bytes in memory.
pub const LATE_FRAMES: usize = 1 << 18;

/// Bytes of one part of a snapshot on the wire.
const PART: usize = 512 << 10;

/// The largest snapshot taken from another node. A node that announces more is not one of ours.
const MAX_SNAPSHOT: u64 = 8 << 30;

/// Stands in the details of a refusal that ends a data folder for good: it was set back to an older copy.
const SET_BACK: &str = "set-back";

/// Stands in the details of a refusal that can end a node: the life of the folder of whoever refuses.
const LIFE: &str = "life";

/// What this node says of itself at the start of each stream.
#[derive(Clone, Debug)]
pub struct Local {
    /// The cluster's id.
    pub cluster: String,
    /// Raft's number.
    pub id: u64,
    /// The name given by `--id`.
    pub name: String,
    /// Of its data folder.
    pub life: u64,
    /// What the cluster was founded with, in words; empty on a node that joined later.
    pub founding: String,
    /// The highest level to which it goes along.
    pub raise_to: Level,
    /// Which start of its folder this is.
    pub start: Start,
    /// How it shows who it is.
    pub auth: Auth,
}

impl Local {
    /// As this node introduces itself to node `to`.
    pub fn hello(&self, to: u64) -> v1::PeerHello {
        v1::PeerHello {
            cluster_id: self.cluster.clone(),
            from: self.id,
            to,
            from_name: self.name.clone(),
            life: self.life,
            founding: self.founding.clone(),
            level: Level::NEWEST.0,
            raise_to: self.raise_to.0,
            start: self.start.count,
            marks: self.start.marks.iter().copied().collect(),
        }
    }
}

/// Why another node does not take this one's messages.
#[derive(Clone, Debug)]
pub enum Refused {
    /// It could not be reached, or did not answer.
    Unreachable(String),
    /// Its name cannot be resolved: a mistake, or not yet.
    NoSuchHost(String),
    /// It answered, and said no.
    By(ErrorDetail),
    /// It would not understand this one: the cluster's level, and the highest that it knows.
    Behind(Level, u32),
}

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Refused::Unreachable(problem) | Refused::NoSuchHost(problem) => f.write_str(problem),
            Refused::By(detail) => f.write_str(&detail.message),
            Refused::Behind(level, knows) => {
                write!(f, "the cluster is at level {level}, and the build that runs there knows levels up to {knows}")
            }
        }
    }
}

/// How long a greeting may take, beyond the connection.
const GREETING: Duration = Duration::from_secs(2);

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
        .connect_timeout(Duration::from_secs(1))
        .tcp_nodelay(true)
        .http2_keep_alive_interval(Duration::from_millis(500))
        .keep_alive_timeout(ping_timeout)
        .http2_max_concurrent_reset_streams(4096)
        .http2_max_local_error_reset_streams(LATE_FRAMES)
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(8 << 20);
    dialer.connect(&endpoint).await.map_err(|error| {
        let (cause, lookup) = root_cause(&error);
        if lookup { Refused::NoSuchHost(cause) } else { Refused::Unreachable(cause) }
    })
}

/// Asks the node at the other end whether it takes messages of this one. Returns the highest level that it knows.
///
/// # Errors
/// It does not.
pub async fn greet(channel: Channel, hello: v1::PeerHello, look: bool) -> Result<u32, Refused> {
    let request = v1::GreetRequest { hello: Some(hello), look };
    let mut client = PeerServiceClient::new(channel);
    match tokio::time::timeout(GREETING, client.greet(request)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner().level),
        Err(_) => Err(Refused::Unreachable("it does not answer".into())),
        Ok(Err(status)) => {
            let detail = ErrorDetail::from_status(&status);
            let ours = gossip_proto::errors::reason(&detail.reason).is_some();
            Err(if ours { Refused::By(detail) } else { Refused::Unreachable(status.message().to_owned()) })
        }
    }
}

/// The innermost reason, and whether it was a name that could not be resolved.
pub fn root_cause(error: &tonic::transport::Error) -> (String, bool) {
    let (mut cause, mut lookup) = (error.to_string(), false);
    let mut source = error.source();
    while let Some(error) = source {
        cause = error.to_string();
        lookup |= cause.contains("dns error") || cause.contains("lookup address");
        source = error.source();
    }
    (cause, lookup)
}
