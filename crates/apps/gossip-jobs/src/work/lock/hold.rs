//! Ends a lock's lease, but not before `--hold-at-least` has passed.
//!
//! The first lease lasts for that time, so the lock stays held even if this machine dies. Usually it is left to expire.
//! A lease cannot be shortened, so once a renewal has gone beyond that time, this process must wait and release it.

use std::time::Duration;

use futures::FutureExt;
use gossip_client::clock::Moment;
use gossip_client::{DRIFT_MARGIN, Error, LeaseGuard};
use nix::sys::signal::Signal;
use tokio::time::timeout;

use super::stop_signal;
use crate::args::Lock;
use crate::work::signals::Signals;

/// A shorter first lease would leave too little time for its renewal.
const SHORTEST_FIRST_LEASE: Duration = Duration::from_secs(6);

pub(super) fn first_lease(args: &Lock) -> Duration {
    args.hold_at_least.map_or(args.lease, |hold| hold.max(args.lease.min(SHORTEST_FIRST_LEASE)))
}

pub(super) struct Hold<'a> {
    args: &'a Lock,
    guard: &'a LeaseGuard,
    /// The earliest time for a release.
    end: Moment,
    /// When the guard sends its first renewal. Even one without a response may have extended the lease.
    first_renewal: Moment,
}

impl<'a> Hold<'a> {
    /// Call it as soon as the lock is granted.
    pub(super) fn begin(args: &'a Lock, guard: &'a LeaseGuard) -> Self {
        let end = Moment::now().after(args.hold_at_least.unwrap_or_default());
        let first = first_lease(args);
        let requested = guard.believed_until().before(first.mul_f64(1.0 - DRIFT_MARGIN));
        Hold { args, guard, end, first_renewal: requested.after(first.min(args.lease) / 3) }
    }

    /// Waits for the end of the hold, unless the lease expires then by itself. Returns a signal that ended the wait.
    pub(super) async fn wait(&self, signals: &mut Signals) -> Option<Signal> {
        let left = self.end.since(Moment::now());
        let may_be_extended = Moment::now() >= self.first_renewal && left < self.args.lease;
        let expires_in_time = !may_be_extended && Some(first_lease(self.args)) == self.args.hold_at_least;
        if left.is_zero() || expires_in_time || self.guard.check().is_err() {
            return None;
        }
        timeout(left, stop_signal(signals)).await.ok()
    }

    pub(super) async fn release(self) -> Result<(), Error> {
        if Moment::now() < self.end {
            self.guard.leave_to_expire();
            return Ok(());
        }
        match self.guard.check() {
            Ok(()) => self.guard.give_back().await,
            // The cluster has probably stopped responding, so the release is only started here.
            Err(_) => self.guard.give_back().now_or_never().unwrap_or(Ok(())),
        }
    }
}
