//! `process-pause`: holders and leaders are paused past a deadline, and then continue.
//!
//! Violations: an accepted late write (invariant S2, linearizability), two holders (S1),
//! or a change to a finished shard (S3). The verdict is unknown unless a lease expires during a pause.

use super::Workload;
use super::session::{Extra, Finish, Mix};
use crate::schedule::Nemesis;

pub(super) const WORKLOAD: Workload = Workload {
    name: "process-pause",
    description: "Holders pause past their lease deadline and then write. Those writes must be rejected.",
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
