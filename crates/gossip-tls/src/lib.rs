//! TLS for clients and nodes.
//!
//! A certificate lists its holder's roles as URIs, such as `gossip:worker/search`.
//! Node certificates also have the DNS name [`NODE`]. Clients verify that name instead of the address,
//! so a cluster can move without new certificates.

mod config;
mod credentials;
mod dial;
pub mod host;
pub mod pem;
mod stream;
#[cfg_attr(feature = "unstable-simulation", path = "simulated_tcp.rs")]
pub mod tcp;
pub mod text;
mod verify;

pub use config::{Files, Problem, TlsConfig};
pub use credentials::{Credentials, Reload};
pub use dial::{CONNECT_TIMEOUT, Dialer};
pub use rustls::pki_types::CertificateDer;
pub use stream::MaybeTlsStream;
pub use tcp::move_to_current_runtime;

/// The DNS name in every node's certificate.
pub const NODE: &str = "node.gossip";

/// The size limit for a bearer token. Tokens that list many groups reach tens of kilobytes.
pub const MAX_TOKEN_BYTES: usize = 64 << 10;
