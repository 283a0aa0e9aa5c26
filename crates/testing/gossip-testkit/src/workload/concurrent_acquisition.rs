//! `concurrent-acquisition`: all workers compete for the same shard at once, with and without queueing.
//!
//! Violations: two holders (invariant S1), fences out of order (S2),
//! or a wrong grant to a queued request (linearizability).

use super::Workload;
use super::session::{Extra, Finish, Mix};

pub(super) const WORKLOAD: Workload = Workload {
    name: "concurrent-acquisition",
    description: "All workers request the same shard at once, with and without queueing.",
    least_workers: 4,
    mix: Mix {
        roots: 1,
        claim: 30,
        wait: 60,
        checkpoints: 1,
        section: 50,
        finish: &[(1, Finish::Release)],
        extra: &[(6, Extra::None), (1, Extra::Replay), (1, Extra::Read), (1, Extra::ReadRun)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
