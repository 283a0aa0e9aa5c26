//! `crash-recovery`: a steady stream of writes. Every acknowledged write must survive.
//!
//! Workers use every shard operation, write late, and retry requests. The load moves on to fresh runs,
//! and the final reads cover all of them. Violations: an acknowledged cursor, terminal state, fence or split
//! that is lost (invariant S8) or reverted (S3, S7).

use gossip_check::guarantees::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};
use crate::schedule::Nemesis;

pub(super) const WORKLOAD: Workload = Workload {
    name: "crash-recovery",
    description: "Workers write continuously. Every acknowledged write must survive.",
    nemesis: Nemesis::KillRandomNode,
    least_workers: 1,
    required: &[Invariant::S3],
    restores: true,
    mix: Mix {
        roots: 60,
        sessions: 130,
        claim: 70,
        wait: 10,
        checkpoints: 6,
        renew: 20,
        finish: &[
            (5, Finish::Release),
            (1, Finish::Zombie),
            (2, Finish::Complete),
            (1, Finish::Park),
            (1, Finish::SplitReplace),
            (1, Finish::SplitResidual),
        ],
        extra: &[(5, Extra::None), (2, Extra::Replay), (1, Extra::Read), (1, Extra::ReadRun), (2, Extra::Unpark)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
