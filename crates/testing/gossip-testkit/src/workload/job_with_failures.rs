//! `job-with-failures`: real `gossipctl work` processes share lists that contain a poison item and an item that hangs.
//!
//! Three healthy workers and one on which every command fails process one list after another
//! (the harness's `load::job`). Two of the healthy workers are persistent, and every second job stores its results.
//! A part of each list is slow, so idle workers must split it.
//! Other workers acquire leases as in the other workloads, so that the service is checked too.
//!
//! Operations: read-job, which records a job's items and its outcome;
//! acquire, claim, checkpoint, release, replays, reads.
//!
//! Violations (invariants S4, S6): a good item is not processed, `run failed` does not list exactly the bad items,
//! or `wait` has the wrong exit code.
//! The verdict is unknown unless slow items were split and the broken worker ran a command.

use super::{Workload, scan_exactly_once};

pub(super) const WORKLOAD: Workload = Workload {
    name: "job-with-failures",
    description: "Real job workers process lists with failing and hanging items. Exactly those items must fail.",
    mix: scan_exactly_once::WORKLOAD.mix,
    ..Workload::USUAL
};
