//! `gossip-convergence`: reads every node's view of the cluster while leaders and leases change.
//! All views must converge at the end.
//!
//! A watcher records each node's applied log index as published metadata,
//! and reads each node's view of the others. The workers' writes advance that index.
//!
//! Violations: a metadata entry that a reachable node does not see within the time bound,
//! or sees in an older version than before (invariant G2); final views that differ or lack a published entry (G1).
//! A node without a final view has not converged.

use gossip_check::guarantees::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};

pub(super) const WORKLOAD: Workload = Workload {
    name: "gossip-convergence",
    description: "Reads every node's view of the cluster. Updates must spread in time, and the views must converge.",
    least_workers: 1,
    required: &[Invariant::G1, Invariant::G2],
    // Long leases result in long faults, which give metadata time to propagate through a third node.
    lease_ms: 5_000,
    mix: Mix {
        roots: 6,
        claim: 50,
        wait: 10,
        checkpoints: 3,
        finish: &[(1, Finish::Release)],
        extra: &[(8, Extra::None), (1, Extra::Replay), (1, Extra::Read)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
