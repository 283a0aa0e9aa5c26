//! `full-lifecycle`: everything that the service can do, on main runs that come to their end by themselves and on side runs that are
//! cancelled and failed by turns while others work on them.
//!
//! Operations: all of them. register, under load as well; acquire, claim, in line or not; section, checkpoint, renew, release,
//! complete, park, unpark, split-replace, split-residual; complete-run, before its time and in time; cancel-run, fail-run;
//! delete-run, before its time and in time; late writes, replays, reused op ids, wrong cursors; reads of shards and of runs.
//! A violation: any of S1 to S8, or a shard without a linearization. A run in which no deletion succeeded, or none was refused
//! because its run had not ended, is unknown.
//! Phases: the usual ones. A side run lasts a hundred sessions and gets a sixth of them. It is then ended while workers still
//! hold leases. One session in ten first creates a private throwaway run, tries to delete it, ends it and deletes it. Only these
//! runs are deleted, because an unanswered deletion leaves the judge unsure whether the run exists.

use gossip_check::invariants::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};

pub(super) const WORKLOAD: Workload = Workload {
    name: "full-lifecycle",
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
