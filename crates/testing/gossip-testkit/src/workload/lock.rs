//! `lock`: real `gossipctl lock` processes read and rewrite a shared set (the harness's `load::lock`).
//! Some holders are paused beyond their lease between the read and the write, and some are killed.
//! Other workers acquire leases as in the other workloads.
//!
//! Operations: update-set, read-set; acquire, claim, checkpoint, release, replays, reads.
//!
//! Violations: another holder gets the lock unnoticed (S1); an update is lost, or a fence does not rise (S2);
//! the lock stays unavailable (S6). The verdict is unknown unless the storage rejected a paused holder.

use super::{Workload, scan_exactly_once};

pub(super) const WORKLOAD: Workload = Workload {
    name: "lock",
    description: "Real lock holders rewrite a shared set, and some are paused. No update may be lost.",
    mix: scan_exactly_once::WORKLOAD.mix,
    ..Workload::USUAL
};
