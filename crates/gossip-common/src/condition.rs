//! The gossip entries in which a node reports its own condition. `cluster.proto` describes their values.

/// Whether the node can serve.
pub const READY: &str = "ready";
/// The node's own id, and those of the members that it has a connection to.
pub const CONNECTED: &str = "connected";
/// The free space on the node's disk.
pub const DISK_FREE: &str = "disk-free";
/// Whether the node is low on disk space.
pub const DISK_LOW: &str = "disk-low";
/// The result of comparing the node's state with the others'. It has one of the next four values.
pub const STATE: &str = "state";

/// There is no result yet.
pub const UNCHECKED: &str = "unchecked";
/// A majority of the voters has the same state.
pub const AGREES: &str = "agrees";
/// A majority of the voters agrees on another state.
pub const DIFFERS: &str = "differs";
/// Another node has a different state, and no majority agrees.
pub const DISPUTED: &str = "disputed";

/// What a lone founder without data reports. It follows the node's name.
pub const NEEDS_INIT: &str = "has no data, and serves nothing. For a new cluster, run `gossipctl init`. If it has lost \
    its disk, replace it or restore a backup";

/// A condition that needs an operator's attention.
#[derive(Debug)]
pub struct Warning {
    key: &'static str,
    value: &'static str,
    /// A short name for the condition.
    pub label: &'static str,
    /// The rest of a sentence that begins with the node's name.
    pub text: &'static str,
}

const WARNINGS: &[Warning] = &[
    Warning { key: DISK_LOW, value: "true", label: "low disk", text: "is low on disk space" },
    Warning { key: STATE, value: DIFFERS, label: DIFFERS, text: "differs from the majority, and serves no clients" },
    Warning { key: STATE, value: DISPUTED, label: DISPUTED, text: "differs from another node, and no majority agrees" },
];

/// The warnings for a node with these gossip entries.
pub fn warnings<'a>(entry: impl Fn(&str) -> Option<&'a String>) -> Vec<&'static Warning> {
    WARNINGS.iter().filter(|warning| entry(warning.key).is_some_and(|value| value == warning.value)).collect()
}
