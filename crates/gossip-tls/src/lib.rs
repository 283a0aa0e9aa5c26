//! TLS for clients and nodes.
//!
//! Who a caller is stands in its certificate, as a URI such as `gossip:worker/search`. Nodes also carry the DNS name [`NODE`], and that
//! name is verified, whatever address was dialled: a cluster may move without new certificates.

mod dial;
mod files;
mod rules;
mod serve;
mod stream;

pub use dial::Dialer;
pub use files::{Credentials, Files, Papers, Problem};
pub use serve::{accept, names};
pub use stream::{MaybeTlsStream, move_here};

/// The DNS name in every node's certificate.
pub const NODE: &str = "node.gossip";
