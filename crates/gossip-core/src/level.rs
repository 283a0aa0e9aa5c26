//! Levels: what every member of a cluster can read and do.
//!
//! While a cluster is upgraded, nodes of two builds apply one log. So nothing that changes what an entry does, or what is stored, may
//! count before every node knows it. The cluster's level is one replicated number. The leader raises it when every member knows a
//! higher one, and it never falls.
//!
//! | level | what counts from it on |
//! |---|---|
//! | 0 | all that version 0.1.0 does |
//! | 1 | snapshots name their level; a shard keeps when it was granted and when its cursor moved; claims take what was tried longest ago; a deletion keeps its log index; changes of members that carry an op id are remembered; a node keeps its log in a journal beside the database |
//!
//! What the newest level holds may grow until it is released. From then on it stands, and a change needs the next one.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A cluster's level, or the highest one that a node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// The highest level that this build knows.
    pub const NEWEST: Level = Level(1);

    /// The first one that stands in snapshots.
    pub(crate) const FIRST_NAMED: Level = Level(1);

    /// Whether shards keep how work on them goes, and claims go by it.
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

    /// Whether changes of members that carry an op id are remembered.
    pub(crate) fn remembers_changes(self) -> bool {
        self >= Level(1)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
