//! Tells the removal with which `gossipctl replace` begins from a final one.

use sha2::{Digest, Sha256};

/// The op id with which `replace` removes this node.
pub fn op_id(cluster: &str, node_id: u64) -> u128 {
    let hash = Sha256::digest(format!("replace node {node_id} of cluster {cluster}"));
    hash[..16].iter().fold(0, |id, byte| id << 8 | u128::from(*byte))
}
