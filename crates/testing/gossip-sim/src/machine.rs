//! Runs the state machine alone against the checker's model, without Raft, network or disks.
//!
//! `draw` makes commands from the current state, with values at and beside each limit.
//! `history` adds retries, quotas and the passing of time.
//! `pair` applies each command to the state machine and the model, and compares them.
//! A few seeds run `capacity` instead of `history`.

mod capacity;
mod details;
mod draw;
mod history;
mod pair;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use gossip_core::coordination::Op;
use gossip_core::mutants::Planted;

use crate::invariants::{Checked, Rule, Violation};

/// The inputs of a run. They determine all of it.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The random seed.
    pub seed: u64,
    /// The least number of log entries.
    pub operations: u64,
    /// Compares the whole state after each entry, as one seed in 32 does anyway. The other seeds compare
    /// each response, and the whole state after a restore and at the end. The commands are the same either way.
    pub is_thorough: bool,
    /// The planted bug, if any.
    pub planted: Planted,
}

/// What one or more runs did.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// How often each operation had each outcome: `OK`, the reason of a rejection, or the name of a quota.
    pub outcomes: BTreeMap<(&'static str, &'static str), u64>,
    /// If set, each entry adds a line to it.
    pub trace: Option<String>,
}

const LEASED: &str = "renew checkpoint release complete park split-replace split-residual";
const ADDING: &str = "create-run register split-replace split-residual create-pool add-items lock";

/// The rejections that a sweep must reach, each with its operations. Every operation must also succeed.
const REQUIRED: &[(&str, &str)] = &[
    ("SHARD_TERMINAL", LEASED),
    ("FENCE_MISMATCH", LEASED),
    ("LEASE_EXPIRED", LEASED),
    ("NOT_OWNER", LEASED),
    ("INVALID_ARGUMENT", "register acquire claim renew checkpoint split-replace lock set-run-retention"),
    ("LIMIT_EXCEEDED", "create-run register checkpoint park split-replace split-residual add-items"),
    ("quota.bytes_per_tenant", ADDING),
    ("quota.cluster_bytes", "create-run create-pool add-items lock"),
    ("quota.ceiling", "acquire claim lock checkpoint"),
    ("quota.disk", "create-run create-pool add-items lock"),
    ("quota.shards_per_tenant", "register split-replace split-residual add-items lock"),
    ("quota.runs_per_tenant", "create-run"),
    ("WRONG_RUN_KIND", "start-run complete-run complete add-items remove-items join-pool report-item"),
    ("OP_ID_CONFLICT", "checkpoint add-items lock"),
];

impl Report {
    /// The required outcomes that never occurred. Agreement with the model is only tested on those that occur.
    pub fn missing(&self) -> Vec<String> {
        let successes = Op::NAMES.iter().map(|op| (*op, "OK"));
        let rejections = REQUIRED.iter().flat_map(|(outcome, ops)| ops.split(' ').map(move |op| (op, *outcome)));
        let missing = successes.chain(rejections).filter(|pair| !self.outcomes.contains_key(pair));
        missing.map(|(op, outcome)| format!("{op} {outcome}")).collect()
    }
}

/// Whether this seed fills a cluster and finishes its runs. That takes thousands of entries, so few seeds do it.
pub fn fills_cluster(seed: u64) -> bool {
    seed % 2_048 == 101
}

/// Runs one seed, and adds it to the report.
///
/// # Errors
/// The first difference between the state machine and the model, or a panic.
pub fn run(plan: &Plan, report: &mut Report) -> Checked {
    let play = if fills_cluster(plan.seed) { capacity::play } else { history::play };
    catch_unwind(AssertUnwindSafe(|| play(plan, report)))
        .unwrap_or_else(|_| Err(Violation::new(Rule::Panic, "an assertion failed; its message is on stderr")))
}
