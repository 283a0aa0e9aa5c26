//! The gossip entries in which a node reports its own condition. `cluster.proto` describes their values.

/// Whether the node can serve.
pub const READY: &str = "ready";
/// The free space on the node's disk.
pub const DISK_FREE: &str = "disk-free";
/// Whether the node is low on disk space.
pub const DISK_LOW: &str = "disk-low";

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

const WARNINGS: &[Warning] =
    &[Warning { key: DISK_LOW, value: "true", label: "low disk", text: "is low on disk space" }];

/// The warnings for a node with these gossip entries.
pub fn warnings<'a>(entry: impl Fn(&str) -> Option<&'a String>) -> Vec<&'static Warning> {
    WARNINGS.iter().filter(|warning| entry(warning.key).is_some_and(|value| value == warning.value)).collect()
}
