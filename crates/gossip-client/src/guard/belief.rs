//! Tracks how long a holder may rely on its lease.

use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use tokio::sync::{Notify, watch};

use crate::clock::{Moment, SharedClock};
use crate::error::Error;
use crate::reason::Reason;

/// Why you can no longer rely on a guard's lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lost {
    /// No renewal succeeded in time. The lease has expired, or may soon.
    Unconfirmed,
    /// The service rejected the lease: it expired, another worker holds the shard, or the shard or its run has ended.
    Refused(Error),
    /// This guard released the lease or ended the shard, or another guard has replaced it.
    Finished,
}

impl Lost {
    /// Whether the lease ran out, rather than being ended with its shard or run.
    pub(super) fn is_expiry(&self) -> bool {
        match self {
            Lost::Unconfirmed => true,
            Lost::Refused(error) => matches!(error.kind(), Reason::LeaseExpired | Reason::FenceMismatch),
            Lost::Finished => false,
        }
    }
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Lost::Unconfirmed => f.write_str("the lease was not renewed in time"),
            Lost::Refused(error) => write!(f, "the lease was lost: {error}"),
            Lost::Finished => f.write_str("the lease was released"),
        }
    }
}

impl std::error::Error for Lost {}

/// The lease's validity, shared by a guard and its renewal task. A loss is permanent.
#[derive(Debug)]
pub(crate) struct LeaseValidity {
    clock: SharedClock,
    until: AtomicU64,
    /// When the holder should run next. At first, it should collect its grant.
    holder_due: AtomicU64,
    lost: watch::Sender<Option<Lost>>,
    /// The number of in-flight calls that end the lease if they succeed.
    ending: AtomicUsize,
    /// Makes the renewal task read the clock before its timer fires.
    pub(crate) clock_advanced: Notify,
    /// A lock that prevents the lease from being extended after it is lost.
    turn: Mutex<()>,
}

impl LeaseValidity {
    pub(crate) fn new(clock: SharedClock, until: Moment) -> Self {
        let (lost, _) = watch::channel(None);
        LeaseValidity {
            holder_due: AtomicU64::new(clock.now().as_nanos()),
            clock,
            until: AtomicU64::new(until.as_nanos()),
            lost,
            ending: AtomicUsize::new(0),
            clock_advanced: Notify::new(),
            turn: Mutex::new(()),
        }
    }

    pub(crate) fn now(&self) -> Moment {
        self.clock.now()
    }

    pub(crate) fn until(&self) -> Moment {
        Moment::from_nanos(self.until.load(Ordering::Acquire))
    }

    pub(crate) fn holder_due(&self) -> Moment {
        Moment::from_nanos(self.holder_due.load(Ordering::Relaxed))
    }

    pub(crate) fn expect_holder_at(&self, due: Moment) {
        self.holder_due.store(due.as_nanos(), Ordering::Relaxed);
    }

    /// Extends the time until which the holder relies on the lease, unless it is already lost.
    /// Never shortens that time.
    pub(crate) fn extend(&self, until: Moment) {
        let _turn = self.turn.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if self.lost.borrow().is_none() {
            self.until.fetch_max(until.as_nanos(), Ordering::AcqRel);
        }
    }

    /// Marks the lease as lost and wakes all waiters. Only the first reason is kept.
    pub(crate) fn lose(&self, why: Lost) {
        let _turn = self.turn.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        self.lost.send_if_modified(|lost| {
            let first = lost.is_none();
            lost.get_or_insert(why);
            first
        });
    }

    /// Reads the clock instead of relying on timers, which fire late after a suspension.
    pub(crate) fn check(&self) -> Result<(), Lost> {
        if self.lost.borrow().is_none() && self.now() >= self.until() {
            self.lose(Lost::Unconfirmed);
        }
        self.lost.borrow().clone().map_or(Ok(()), Err)
    }

    /// Registers an in-flight call that ends the lease. Until the returned value is dropped, a
    /// failed renewal may be due to that call.
    pub(crate) fn end(&self) -> Ending<'_> {
        self.ending.fetch_add(1, Ordering::AcqRel);
        Ending(self)
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.ending.load(Ordering::Acquire) > 0
    }

    pub(crate) async fn lost(&self) -> Lost {
        let mut lost = self.lost.subscribe();
        let reason = lost.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone()).unwrap_or(Lost::Finished)
    }
}

/// An in-flight call that ends the lease if it succeeds.
#[derive(Debug)]
pub(crate) struct Ending<'a>(&'a LeaseValidity);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.ending.fetch_sub(1, Ordering::AcqRel);
    }
}
