//! Memory budgets.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Messages up to this size do not count against the budget. The limit on streams already bounds their memory.
pub const SMALL: usize = 4 << 10;

/// A budget of bytes. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Counts>);

#[derive(Debug)]
struct Counts {
    used: AtomicU64,
    limit: u64,
}

/// A reservation, which is released on drop.
#[derive(Debug)]
pub struct Reserved {
    budget: MemoryBudget,
    bytes: u64,
}

impl MemoryBudget {
    /// A budget of this many bytes.
    pub fn new(limit: u64) -> Self {
        MemoryBudget(Arc::new(Counts { used: AtomicU64::new(0), limit }))
    }

    /// Reserves bytes, or returns `None` if they do not fit. A request larger than the budget succeeds if nothing else
    /// is reserved.
    pub fn try_take(&self, bytes: usize) -> Option<Reserved> {
        let bytes = (bytes as u64).min(self.0.limit);
        let fits = |used: u64| used.checked_add(bytes).filter(|sum| *sum <= self.0.limit);
        self.0.used.try_update(Ordering::Relaxed, Ordering::Relaxed, fits).ok()?;
        Some(Reserved { budget: self.clone(), bytes })
    }

    /// Reserves bytes that are already allocated, even beyond the budget.
    pub fn take(&self, bytes: usize) -> Reserved {
        let bytes = bytes as u64;
        self.0.used.fetch_add(bytes, Ordering::Relaxed);
        Reserved { budget: self.clone(), bytes }
    }

    /// The number of bytes currently reserved.
    pub fn used(&self) -> u64 {
        self.0.used.load(Ordering::Relaxed)
    }
}

impl Reserved {
    /// A new reservation of the actual size, from the same budget.
    pub fn resized(&self, bytes: usize) -> Reserved {
        self.budget.take(bytes)
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.budget.0.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_are_released_and_only_resizing_exceeds_the_budget() {
        let budget = MemoryBudget::new(100);
        let first = budget.try_take(60).unwrap();
        assert!(budget.try_take(41).is_none());
        let second = budget.try_take(40).unwrap();
        assert!(budget.try_take(1).is_none());
        drop(first);
        let answer = second.resized(90);
        assert_eq!(budget.used(), 130);
        assert!(budget.try_take(0).is_none(), "the budget is exceeded");
        drop((second, answer));
        assert_eq!(budget.used(), 0);
        let alone = budget.try_take(1_000).unwrap();
        assert!(budget.try_take(1).is_none());
        drop(alone);
        assert_eq!(budget.used(), 0);
    }
}
