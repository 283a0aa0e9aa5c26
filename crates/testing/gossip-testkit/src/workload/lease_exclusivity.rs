//! `lease-exclusivity`: many workers compete for a few shards, and do two kinds of work under each lease.
//!
//! An *unfenced section* is protected only by the holder's local lease deadline.
//! The holder enters and leaves it by its own clock, and the history records the true times.
//! Sections on one shard must not overlap while clocks stay within the drift margin (invariant S1).
//! A holder that stalls past its local deadline records the section as failed, which is not a violation.
//!
//! A *fenced effect* is a checkpoint. The service must reject one with an old fence,
//! regardless of clock behavior (invariant S2). Some holders stall past their deadline and then write.
//!
//! Violations: overlapping grants, local lease periods or sections (invariant S1), or an accepted stale fence (S2).
//! Under `pause-random-node`, the verdict is unknown unless a lease expires during a pause.

use gossip_check::guarantees::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};
use crate::schedule::Nemesis;

pub(super) const WORKLOAD: Workload = Workload {
    name: "lease-exclusivity",
    description: "Many workers compete for a few shards. No two may hold the same shard at once.",
    nemesis: Nemesis::PauseRandomNode,
    required: &[Invariant::S5],
    leases_run_out: true,
    mix: Mix {
        roots: 4,
        claim: 10,
        wait: 50,
        checkpoints: 4,
        section: 70,
        renew: 30,
        finish: &[(7, Finish::Release), (3, Finish::Zombie)],
        extra: &[(6, Extra::None), (1, Extra::Replay), (1, Extra::Reuse), (2, Extra::Read), (1, Extra::ReadRun)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
