//! `scan-exactly-once`: real scanners share scans of generated files.
//! Even when killed, paused or disconnected, they must report each secret exactly once.
//!
//! Three `gossip-scan work` processes scan one corpus after another (the harness's `load::scan`).
//! In addition to the nemesis's faults on the nodes, the scanners are killed, paused for longer than their leases,
//! and disconnected from all nodes, while files change.
//! Meanwhile some workers acquire leases as in other workloads, so that the service is checked as well.
//!
//! Operations: plant, which records the expected findings of a corpus, and read-report;
//! acquire, claim, checkpoint, release, replays, reads. Violations: a file that is skipped or scanned twice,
//! a secret that is missed, reported twice or falsely reported, or a missing report (invariant S9).
//! After the usual phases, the last scan is completed and all reports are read.
//! The verdict is unknown unless some page was stored but its lease was lost before the commit:
//! only such a page can be counted by mistake.

use gossip_check::guarantees::Invariant;

use super::Workload;
use super::session::{Extra, Finish, Mix};

pub(super) const WORKLOAD: Workload = Workload {
    name: "scan-exactly-once",
    description: "Real scanners are killed and paused during scans. Each secret must be reported exactly once.",
    required: &[Invariant::S9],
    mix: Mix {
        roots: 8,
        claim: 50,
        wait: 10,
        checkpoints: 3,
        finish: &[(1, Finish::Release)],
        extra: &[(8, Extra::None), (1, Extra::Replay), (1, Extra::Read)],
        ..Mix::EMPTY
    },
    ..Workload::USUAL
};
