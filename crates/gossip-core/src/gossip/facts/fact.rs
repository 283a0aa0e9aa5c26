//! Metadata entries (key-value pairs that a node publishes about itself), their versions and their size limits.

use serde::{Deserialize, Serialize};

use crate::gossip::membership::NodeId;

/// The longest key, in bytes.
pub const MAX_KEY: usize = 64;
/// The longest value, in bytes.
pub const MAX_VALUE: usize = 1024;
/// The maximum number of keys per node.
pub const MAX_KEYS: usize = 64;

/// The version of one node's metadata. Comparing versions shows which node is behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Version {
    /// The owner's incarnation when its process started. It invalidates metadata from before the restart.
    pub incarnation: u64,
    /// The number of updates that the owner's current process has published.
    pub counter: u64,
}

/// A metadata entry: a key and value that a node (its owner) published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    /// At most [`MAX_KEY`] bytes, not empty.
    pub key: String,
    /// At most [`MAX_VALUE`] bytes.
    pub value: String,
    /// The owner's update counter when it published this value.
    pub counter: u64,
}

/// One node's metadata entries that are newer than `after`, or a prefix of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    /// The node that published the entries.
    pub owner: NodeId,
    /// The incarnation of the process that published the entries.
    pub incarnation: u64,
    /// The counter that the receiver must already have reached. Zero if it has no entries from this incarnation.
    pub after: u64,
    /// Sorted by counter. Empty only if this incarnation has published nothing yet, in which case `after` is zero.
    pub facts: Vec<Fact>,
}

/// An input exceeds a limit, and was ignored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {problem}")]
pub struct Invalid {
    /// The invalid field.
    pub field: &'static str,
    /// The reason.
    pub problem: &'static str,
}

impl Invalid {
    pub(crate) const fn new(field: &'static str, problem: &'static str) -> Self {
        Invalid { field, problem }
    }
}

/// Checks the sizes of a key and a value.
pub(super) fn check(key: &str, value: &str) -> Result<(), Invalid> {
    if key.is_empty() || key.len() > MAX_KEY {
        return Err(Invalid::new("key", "must have 1 to 64 bytes"));
    }
    if value.len() > MAX_VALUE {
        return Err(Invalid::new("value", "must have at most 1024 bytes"));
    }
    Ok(())
}

impl Delta {
    /// Validates the size and order of a peer's delta.
    pub fn check(&self) -> Result<(), Invalid> {
        if self.facts.len() > MAX_KEYS {
            return Err(Invalid::new("facts", "must have at most 64 entries"));
        }
        if self.facts.is_empty() && self.after != 0 {
            return Err(Invalid::new("facts", "must not be empty unless `after` is zero"));
        }
        let mut last = self.after;
        for fact in &self.facts {
            check(&fact.key, &fact.value)?;
            if fact.counter <= last {
                return Err(Invalid::new("counter", "must be strictly increasing"));
            }
            last = fact.counter;
        }
        Ok(())
    }
}
