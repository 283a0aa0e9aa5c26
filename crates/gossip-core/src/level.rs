//! Cluster levels (format versions): the formats and rules that all members support.
//!
//! During an upgrade, nodes of two builds apply the same log. A change to an entry's effect or to a stored format must
//! therefore wait until every node supports it. The cluster's level is a replicated number. The leader raises it when
//! every member supports a higher one, and it never decreases.
//!
//! | level | what it adds |
//! |---|---|
//! | 0 | the behaviour of version 0.1.0 |
//! | 1 | snapshots record their level; a shard records its grant and checkpoint times; claims take the least recently granted shard; a deletion records its log index; membership changes that carry an op id are remembered; a node keeps its log in a journal beside the database |
//! | 2 | a run can have a lease limit; a parked shard can be skipped |
//! | 3 | byte quotas; quotas can be changed; a run can have a retention time; pools and locks |
//! | 4 | each tenant has a ceiling; runs continue at a ceiling; finished shards can drop their responses; no data is added while a disk is low |
//! | 5 | each new leader raises the fence offset |
//!
//! The newest level may change until it is released. After that, a change needs a new level.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A cluster level (format version): the cluster's current one, or the highest that a node supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// The highest cluster level that this build supports.
    pub const NEWEST: Level = Level(5);

    /// The first cluster level at which snapshots record their cluster level.
    pub(crate) const FIRST_NAMED: Level = Level(1);

    /// The first cluster level with lease limits and skipped shards.
    pub(crate) const LIMITS_AND_SKIPS: Level = Level(2);

    /// The first cluster level with byte quotas, retention, pools and locks.
    pub const QUOTAS_AND_POOLS: Level = Level(3);

    /// The first cluster level at which accepted runs can always finish, and growth counts against its tenant.
    pub const ISOLATED_TENANTS: Level = Level(4);

    /// The first cluster level at which each new leader raises the fence offset.
    pub const RISING_OFFSET: Level = Level(5);

    pub(crate) fn isolates_tenants(self) -> bool {
        self >= Level::ISOLATED_TENANTS
    }

    /// Whether shards record grant and checkpoint times, and claims use them.
    pub(crate) fn records_timing(self) -> bool {
        self >= Level(1)
    }

    /// Whether a node keeps its log in a journal beside the database.
    pub fn has_journal(self) -> bool {
        self >= Level(1)
    }

    /// Whether snapshots record their cluster level.
    pub(crate) fn is_named(self) -> bool {
        self >= Level::FIRST_NAMED
    }

    /// Whether membership changes that carry an op id are recorded for deduplication.
    pub(crate) fn remembers_changes(self) -> bool {
        self >= Level(1)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
