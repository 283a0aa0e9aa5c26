//! `asymmetric-partition`: one-way links, or one node that connects two otherwise separated sides.
//!
//! A leader that can send but not receive still looks alive to its followers.
//! A request may also arrive while its response is lost. So this workload writes more and waits less
//! than `full-partition`. It finishes shards, and retries lost requests at any node.
//!
//! Violations: two holders (invariant S1), an op id applied twice after a lost response (S5),
//! a change to a finished shard (S3), or a stale read from a deposed leader (linearizability).

use super::Workload;
use super::session::{Extra, Finish, Mix};
use crate::schedule::Nemesis;

pub(super) const WORKLOAD: Workload = Workload {
    name: "asymmetric-partition",
    description: "Workers write and retry over one-way links. No request may take effect twice.",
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
