//! Warns when a client loses one lease after another, or a holder stalls.

use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::clock::Moment;

/// The first warning comes after this many losses in a row, and another each time that number has doubled.
const FIRST_WARNING: u64 = 3;

/// Counts consecutive losses. Clones share the count.
#[derive(Clone)]
pub(crate) struct Losses {
    count: Arc<AtomicU64>,
    /// The time of the last warning about a stall, in nanoseconds.
    stall_warning: Arc<AtomicU64>,
    pub(crate) warn: Arc<dyn Fn(&str) + Send + Sync>,
}

impl Losses {
    pub(crate) fn new() -> Self {
        let print = |text: &str| drop(writeln!(io::stderr(), "gossip-client: {text}"));
        Losses { count: Arc::default(), stall_warning: Arc::default(), warn: Arc::new(print) }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    pub(crate) fn reset(&self) {
        self.count.store(0, Ordering::Relaxed);
    }

    /// Warns once for all leases whose holders have stalled together.
    pub(crate) fn warn_of_stall(&self, stall: Range<Moment>, run: &str, shard: &str, stops_renewing: bool) {
        if stall.start.as_nanos() < self.stall_warning.load(Ordering::Relaxed) {
            return;
        }
        self.stall_warning.store(stall.end.as_nanos(), Ordering::Relaxed);

        let consequence = if stops_renewing {
            "The lease is no longer renewed"
        } else {
            "The lease is still renewed; to limit that, use Client::with_stall_limit"
        };
        let text = format!(
            "the holder of {shard} in {run} has not run for {:.1?}. {consequence}",
            stall.end.since(stall.start)
        );

        // The holder may have locked stderr or its logger, and that must not stop the other renewals.
        let warn = Arc::clone(&self.warn);
        let _ = std::thread::Builder::new().spawn(move || warn(&text));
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
