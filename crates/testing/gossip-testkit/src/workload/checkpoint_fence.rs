//! `checkpoint-fence`: checkpoints by holders, by former holders and by retries.
//!
//! Workers also write after their deadline, repeat requests after the lease has ended, reuse op ids
//! and send invalid cursors. Violations: a cursor that moves back or leaves its range (invariant S7),
//! an accepted stale fence (S2), an op id with two effects or two payloads (S5), or a lost checkpoint (S8).
//! The verdict is unknown unless a lease expires.

use gossip_check::guarantees::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};

pub(super) const WORKLOAD: Workload = Workload {
    name: "checkpoint-fence",
    description: "Current and former holders write checkpoints. Only the current holder may succeed.",
    required: &[Invariant::S5],
    leases_run_out: true,
    mix: Mix {
        roots: 6,
        claim: 10,
        wait: 30,
        checkpoints: 12,
        renew: 30,
        finish: &[(5, Finish::Release), (5, Finish::Zombie)],
        extra: &[(3, Extra::None), (3, Extra::Replay), (4, Extra::Reuse), (2, Extra::Read), (1, Extra::ReadRun)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
