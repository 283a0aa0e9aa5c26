//! `process-pause`: holders and leaders that stand still past a deadline and go on as if nothing had happened.
//!
//! Operations: acquire and claim, in line or not; section, in which a worker may stand still; checkpoint, renew, complete, release;
//! late writes; replays; reads of shards and of the run.
//! A violation: a late write accepted (S2, L), two holders (S1), a finished shard that moves (S3).
//! Phases: the usual ones. A lease must expire during a pause, or the run is unknown. Workers finish shards, so the load moves on
//! to fresh runs.

use super::Workload;
use super::session::{Extra, Finish, Mix};
use crate::schedule::Nemesis;

pub(super) const WORKLOAD: Workload = Workload {
    name: "process-pause",
    nemesis: Nemesis::PauseRandomNode,
    leases_run_out: true,
    mix: Mix {
        roots: 12,
        sessions: 80,
        claim: 40,
        wait: 30,
        checkpoints: 5,
        section: 50,
        renew: 40,
        finish: &[(6, Finish::Release), (3, Finish::Zombie), (1, Finish::Complete)],
        extra: &[(5, Extra::None), (2, Extra::Replay), (2, Extra::Read), (1, Extra::ReadRun)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
