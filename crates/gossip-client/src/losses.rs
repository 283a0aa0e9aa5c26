//! Warns when a client loses one lease after another.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The first warning comes after this many losses in a row, and another each time that number has doubled.
const FIRST_WARNING: u64 = 3;

/// Counts consecutive losses. Clones share the count.
#[derive(Clone)]
pub(crate) struct Losses {
    count: Arc<AtomicU64>,
    pub(crate) warn: Arc<dyn Fn(&str) + Send + Sync>,
}

impl Losses {
    pub(crate) fn new() -> Self {
        let print = |text: &str| drop(writeln!(io::stderr(), "gossip-client: {text}"));
        Losses { count: Arc::default(), warn: Arc::new(print) }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    pub(crate) fn reset(&self) {
        self.count.store(0, Ordering::Relaxed);
    }

    /// Records a loss. `earlier` is the count at the lease's grant, so leases that are lost together count once.
    pub(crate) fn record(&self, earlier: u64, run: &str) {
        let count = earlier + 1;
        let is_new = self.count.compare_exchange(earlier, count, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        if is_new && count.is_multiple_of(FIRST_WARNING) && (count / FIRST_WARNING).is_power_of_two() {
            (self.warn)(&format!(
                "lost {count} leases in a row, the last in {run}. If the cluster is slow or this process gets paused, \
                 use a longer lease"
            ));
        }
    }
}
