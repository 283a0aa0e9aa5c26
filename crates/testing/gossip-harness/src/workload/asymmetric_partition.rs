//! `asymmetric-partition`: links that pass one way only, or one node that sees two sides which do not see each other.
//!
//! A leader that can send but not receive still looks alive to its followers. A request may also arrive while its response is
//! lost. So this workload writes more and waits less than `full-partition`. It finishes shards, and retries lost requests at any
//! node.
//!
//! Operations: acquire and claim; checkpoint, renew, complete, release; replays; reads of shards and of the run from any node.
//! A violation: two holders (S1), an op id that was applied twice because its answer was lost on the way back (S5), a finished
//! shard that moves (S3), a read from the past by a leader that cannot know that it is none any more (L).
//! Phases: the usual ones. Shards end, so that the load moves on to fresh runs.

use super::Workload;
use super::session::{Extra, Finish, Mix};
use crate::schedule::Nemesis;

pub(super) const WORKLOAD: Workload = Workload {
    name: "asymmetric-partition",
    nemesis: Nemesis::PartitionAsymmetric,
    mix: Mix {
        roots: 12,
        sessions: 80,
        claim: 40,
        wait: 10,
        checkpoints: 3,
        renew: 40,
        finish: &[(8, Finish::Release), (1, Finish::Complete)],
        extra: &[(3, Extra::None), (3, Extra::Replay), (5, Extra::Read), (2, Extra::ReadRun)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
