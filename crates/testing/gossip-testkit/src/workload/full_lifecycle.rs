//! `full-lifecycle`: every operation of the service. Main runs are completed.
//! Side runs are alternately cancelled and failed while workers use them.
//!
//! Violations: any of invariants S1 to S8, or a shard history that is not linearizable.
//! The verdict is unknown unless one deletion succeeds and one is rejected because its run has not ended.
//! About one session in ten first creates a private throwaway run, tries to delete it, ends it and deletes it.
//! Only these runs are deleted, because after an unanswered deletion the checker cannot determine
//! whether the run exists.

use gossip_check::guarantees::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};

pub(super) const WORKLOAD: Workload = Workload {
    name: "full-lifecycle",
    description: "Uses every operation on shards and runs, from creation to deletion.",
    required: &[Invariant::S3, Invariant::S5],
    restores: true,
    mix: Mix {
        roots: 60,
        sessions: 120,
        side_roots: 8,
        side_sessions: 15,
        claim: 60,
        wait: 20,
        checkpoints: 4,
        section: 20,
        renew: 40,
        finish: &[
            (5, Finish::Release),
            (2, Finish::Zombie),
            (3, Finish::Complete),
            (2, Finish::Park),
            (2, Finish::SplitReplace),
            (2, Finish::SplitResidual),
        ],
        extra: &[
            (6, Extra::None),
            (3, Extra::Replay),
            (1, Extra::Reuse),
            (3, Extra::Read),
            (1, Extra::ReadRun),
            (3, Extra::Unpark),
            (1, Extra::CompleteEarly),
            (2, Extra::Throwaway),
        ],
    },
    ..Workload::USUAL
};
