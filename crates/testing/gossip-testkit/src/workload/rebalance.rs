//! `rebalance`: real `gossipctl work` processes share a pool (the harness's `load::pool`).
//! Workers start, stop, die and pause, and items are removed and added.
//! Other workers acquire leases as in the other workloads.
//!
//! Operations: change-pool, start-worker, stop-worker, kill-worker, pause-worker, read-owners, read-journal;
//! acquire, claim, checkpoint, release, replays, reads.
//!
//! Violations: two commands work on an item at once (S1); a new owner's fence is not higher (S2);
//! the shares do not converge, or no planned move is a handoff (S6);
//! a new owner receives an old or foreign cursor (S7).

use super::{Workload, scan_exactly_once};

pub(super) const WORKLOAD: Workload = Workload {
    name: "rebalance",
    description: "Real workers share a pool while workers and items come and go. Each item has one owner.",
    mix: scan_exactly_once::WORKLOAD.mix,
    ..Workload::USUAL
};
