//! `crash-recovery`: a steady stream of writes. Every acknowledged write must survive.
//!
//! Operations: claim and acquire; checkpoint, renew, complete, split both ways, park, unpark, release; zombies' late writes;
//! replays; reads of shards and of the run.
//! A violation: a cursor, a terminal state, a fence or a split that was acknowledged and is gone (S8), or came undone (S3, S7).
//! Phases: the usual ones. The load moves on to fresh runs; the final reads take in every one of them.

use gossip_check::invariants::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};
use crate::schedule::Nemesis;

pub(super) const WORKLOAD: Workload = Workload {
    name: "crash-recovery",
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
