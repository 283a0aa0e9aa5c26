//! `split-correctness`: shards are split while other workers read, acquire and complete them.
//!
//! Violations: unsplit shards that do not cover the roots exactly in some read (invariant S4),
//! or a write to a shard that was split (S3).

use gossip_check::guarantees::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};

pub(super) const WORKLOAD: Workload = Workload {
    name: "split-correctness",
    description: "Workers split shards that others use. The shards must always cover the key range exactly.",
    required: &[Invariant::S3],
    mix: Mix {
        roots: 16,
        sessions: 150,
        claim: 70,
        wait: 10,
        checkpoints: 3,
        finish: &[
            (4, Finish::Release),
            (1, Finish::Zombie),
            (3, Finish::Complete),
            (3, Finish::SplitReplace),
            (3, Finish::SplitResidual),
        ],
        extra: &[(4, Extra::None), (2, Extra::Replay), (1, Extra::Reuse), (3, Extra::Read), (2, Extra::ReadRun)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
