//! The number that is added to a shard's fence for use outside the cluster.
//!
//! Fences and log indexes start near zero in every new cluster, but a database remembers the fences of earlier ones.
//! So the founders agree on the current time in microseconds when they first reach each other,
//! and tell it to every node that joins. No cluster appends a million entries per second,
//! so a new cluster's offset exceeds every sum of an earlier one. The state machine does not know this offset, but
//! records how far the leaders have [raised](gossip_core::coordination::OffsetRises) it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// The offset with which the cluster was founded: a copy of the one in its identity file.
/// A founder's proposal is replaced by the agreed value before the founder takes part in the cluster.
#[derive(Clone, Debug, Default)]
pub struct FenceOffset(Arc<AtomicU64>);

impl FenceOffset {
    pub(crate) fn new(offset: u64) -> Self {
        FenceOffset(Arc::new(offset.into()))
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, offset: u64) {
        self.0.store(offset, Ordering::Relaxed);
    }

    /// The whole offset of a grant with this rise.
    pub(crate) fn with_rise(&self, rise: u64) -> u64 {
        self.get().saturating_add(rise)
    }

    /// The rise that would bring the offset to the current time.
    pub(crate) fn clock(&self) -> u64 {
        propose().saturating_sub(self.get())
    }

    /// The fence as the state machine accepts it, from one that may include the offset.
    pub(crate) fn remove_from(&self, fence: u64) -> u64 {
        fence.checked_sub(self.get()).filter(|own| *own > 0).unwrap_or(fence)
    }
}

/// A new founder's proposal: the current time.
pub(crate) fn propose() -> u64 {
    let micros = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros());
    u64::try_from(micros).unwrap_or(0)
}

/// Combines two proposals. The result is the same in any order, and if either is already a result.
/// The highest wins, so one correct clock is enough. A restored founder proposes 0, and so does one of
/// 0.7.0 that is held below level 3. No node then uses an offset.
pub(crate) fn agree(one: u64, other: u64) -> u64 {
    if one.min(other) == 0 { 0 } else { one.max(other) }
}
