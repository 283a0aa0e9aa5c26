//! `full-partition`: leases and reads on both sides of a complete partition.
//!
//! Violations: holders on both sides (invariant S1), a write that the minority accepts (S2),
//! or a stale read (linearizability). The verdict is unknown unless a lease expires.

use super::Workload;
use super::session::{Extra, Finish, Mix};
use crate::schedule::Nemesis;

pub(super) const WORKLOAD: Workload = Workload {
    name: "full-partition",
    description: "Workers acquire and read on both sides of a partition. The minority must accept no write.",
    nemesis: Nemesis::PartitionRandomHalves,
    leases_run_out: true,
    mix: Mix {
        roots: 6,
        claim: 20,
        wait: 30,
        checkpoints: 5,
        section: 40,
        renew: 40,
        finish: &[(7, Finish::Release), (3, Finish::Zombie)],
        extra: &[(4, Extra::None), (1, Extra::Replay), (8, Extra::Read), (2, Extra::ReadRun)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
