//! Cluster levels: the formats and rules that all members support.
//!
//! While a cluster is upgraded, nodes of two builds apply one log. So no change to an entry's effect or to a stored format may
//! be used before every node supports it. The cluster's level is one replicated number. The leader raises it when every member knows a
//! higher one, and it never falls.
//!
//! | level | what counts from it on |
//! |---|---|
//! | 0 | all that version 0.1.0 does |
//! | 1 | snapshots name their level; a shard keeps when it was granted and when its cursor moved; claims take what was tried longest ago; a deletion keeps its log index; membership changes that carry an op id are remembered; a node keeps its log in a journal beside the database |
//! | 2 | a run can have a lease limit; a parked shard can be skipped |
//!
//! What the newest level holds may grow until it is released. After that it is frozen, and a change needs a new level.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A cluster's level, or the highest one that a node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// The highest level that this build knows.
    pub const NEWEST: Level = Level(2);

    /// The first level that snapshots record.
    pub(crate) const FIRST_NAMED: Level = Level(1);

    /// The first level with lease limits and skipped shards.
    pub(crate) const LIMITS_AND_SKIPS: Level = Level(2);

    /// Whether shards record grant and checkpoint times, and claims use them.
    pub(crate) fn keeps_pace(self) -> bool {
        self >= Level(1)
    }

    /// Whether a node keeps its log in a journal beside the database.
    pub fn has_journal(self) -> bool {
        self >= Level(1)
    }

    /// Whether snapshots name their level.
    pub(crate) fn is_named(self) -> bool {
        self >= Level::FIRST_NAMED
    }

    /// Whether membership changes that carry an op id are remembered.
    pub(crate) fn remembers_changes(self) -> bool {
        self >= Level(1)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
