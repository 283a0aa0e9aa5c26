//! Version vectors.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::api::NodeIndex;

/// A publisher: one incarnation of a node. A node that has lost its state starts a new incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Origin {
    pub node: NodeIndex,
    /// The node's incarnation, which differs after each restart.
    #[serde(rename = "life")]
    pub incarnation: u64,
}

/// For each origin, the highest version up to which all payloads are present. Versions start at 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(NodeIndex, u64, u64)>", into = "Vec<(NodeIndex, u64, u64)>")]
pub struct Versions(BTreeMap<Origin, u64>);

impl From<Vec<(NodeIndex, u64, u64)>> for Versions {
    fn from(list: Vec<(NodeIndex, u64, u64)>) -> Self {
        Versions(list.into_iter().map(|(node, incarnation, version)| (Origin { node, incarnation }, version)).collect())
    }
}

impl From<Versions> for Vec<(NodeIndex, u64, u64)> {
    fn from(versions: Versions) -> Self {
        versions.0.into_iter().map(|(origin, version)| (origin.node, origin.incarnation, version)).collect()
    }
}

impl Versions {
    /// The version of one origin, or 0 if it is unknown.
    pub fn get(&self, origin: Origin) -> u64 {
        self.0.get(&origin).copied().unwrap_or(0)
    }

    /// Whether no origin is known.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this vector is at least as new as `other` for every origin.
    pub fn covers(&self, other: &Versions) -> bool {
        other.0.iter().all(|(origin, version)| self.get(*origin) >= *version)
    }

    pub(super) fn set(&mut self, origin: Origin, version: u64) {
        self.0.insert(origin, version);
    }

    pub(super) fn merge(&mut self, other: &Versions) {
        for (origin, version) in &other.0 {
            let mine = self.0.entry(*origin).or_default();
            *mine = (*mine).max(*version);
        }
    }
}
