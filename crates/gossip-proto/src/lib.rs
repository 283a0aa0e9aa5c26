//! The gRPC API: code generated from `proto/`, and the table of error reasons.

pub mod errors;
pub mod identity;
pub mod pipeline;

/// Messages, clients and servers of package `gossip.v1`.
#[allow(clippy::all, missing_debug_implementations, unreachable_pub, rustdoc::all)]
pub mod v1 {
    tonic::include_proto!("gossip.v1");
}

/// The metadata with which a call of `Members` waits for a change.
pub const KNOWN_MEMBERS: &str = "gossip-known-members";

/// The metadata of a `Status` response that has the fence offset with which the cluster was founded. Nodes and clients
/// of 0.7.0 have no other way to tell clusters apart.
pub const FENCE_OFFSET: &str = "gossip-fence-offset";

/// The compiled descriptors, for reflection and for callers that generate no code.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/gossip_descriptors.bin"));
