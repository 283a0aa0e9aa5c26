//! `shard-acquisition`: workers claim or acquire free shards, work briefly, and then release, complete or park them.
//!
//! Violations: overlapping grants of one shard (invariant S1), a fence that does not increase (S2),
//! a grant of or change to a finished shard (S3), or a lost completion (S8).

use super::Workload;
use super::session::{Extra, Finish, Mix};

pub(super) const WORKLOAD: Workload = Workload {
    name: "shard-acquisition",
    description: "Workers acquire free shards, and then release, complete or park them.",
    mix: Mix {
        roots: 40,
        sessions: 110,
        claim: 70,
        wait: 20,
        checkpoints: 3,
        finish: &[(6, Finish::Release), (2, Finish::Zombie), (2, Finish::Complete), (1, Finish::Park)],
        extra: &[(6, Extra::None), (1, Extra::Replay), (2, Extra::Read), (1, Extra::ReadRun), (1, Extra::Unpark)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
