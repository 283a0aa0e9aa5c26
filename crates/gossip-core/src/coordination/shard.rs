//! The record of one shard.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::answer::ShardStatus;
use super::command::Cursor;
use super::ids::{Fence, ShardId, Stamp, WorkerId};
use super::oplog::Remembered;
use super::range::Range;
use crate::mutants::{Mutant, Planted};

/// A shard's index in [`super::run::Run::shards`]. Only pools and locks delete single shards, and reuse their slots.
pub(super) type Slot = u32;

/// The data that a root shard shares with all its descendants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Root {
    /// The registered range. The root's unsplit descendants always cover it exactly.
    pub(super) range: Arc<Range>,
    /// Opaque to the service; children inherit it.
    #[serde(with = "crate::bytes")]
    pub(super) metadata: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shard {
    pub(super) name: ShardId,
    /// Index into [`super::run::Run::roots`].
    pub(super) root: u32,
    /// The shard that it was split from.
    pub(super) parent: Option<Slot>,
    pub(super) range: Arc<Range>,
    pub(super) status: ShardStatus,
    pub(super) fence: Fence,
    /// The recorded lease, which may have expired.
    pub(super) lease: Option<Lease>,
    pub(super) cursor: Option<Arc<Cursor>>,
    /// Why the shard is parked.
    pub(super) reason: Box<str>,
    /// Derived from the op log.
    #[serde(skip)]
    pub(super) remembered: Remembered,
    /// Encoded separately: see [`super::snapshot`].
    #[serde(skip)]
    pub(super) timing: Timing,
    /// Whether the shard is Done because an operator skipped it. Encoded separately: see [`super::snapshot`].
    #[serde(skip)]
    pub(super) skipped: bool,
}

/// A shard's grant and checkpoint times, recorded from cluster level 1 on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Timing {
    /// The log index of the shard's last grant, or 0 if it was never granted.
    /// The shard with the lowest index is claimed first.
    pub(super) turn: u64,
    /// The time of the last grant.
    pub(super) since: Stamp,
    /// When the cursor last moved.
    pub(super) moved: Option<Stamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) worker: WorkerId,
    pub(super) granted: Stamp,
    pub(super) deadline: Stamp,
}

impl Shard {
    /// A new Active shard without a lease.
    pub(super) fn new(name: ShardId, root: u32, parent: Option<Slot>, range: Arc<Range>, fence: Fence) -> Self {
        Shard {
            name,
            root,
            parent,
            range,
            status: ShardStatus::Active,
            fence,
            lease: None,
            cursor: None,
            reason: "".into(),
            remembered: Remembered::default(),
            timing: Timing::default(),
            skipped: false,
        }
    }

    /// The record of a slot whose shard was deleted.
    pub(super) fn vacant(slot: Slot, fence: Fence) -> Self {
        let shard = Shard::new(ShardId::vacant(), slot, None, Arc::new(Range::new([], [])), fence);
        Shard { status: ShardStatus::Cancelled, ..shard }
    }

    /// Whether the shard is finished, and still has responses that it may drop.
    pub(super) fn has_spare_responses(&self) -> bool {
        matches!(self.status, ShardStatus::Done | ShardStatus::Split) && self.remembered.responses > 0
    }

    pub(super) fn is_vacant(&self) -> bool {
        self.name.as_str().is_empty()
    }
}

/// Whether a lease with this deadline is live. It expires exactly at the deadline.
pub(super) fn is_live(deadline: Stamp, now: Stamp, planted: Planted) -> bool {
    now < deadline || (planted.is(Mutant::ExpiryOffByOne) && now == deadline)
}
