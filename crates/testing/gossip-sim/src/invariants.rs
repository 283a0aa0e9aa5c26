//! The invariants that the simulator checks at every step.
//!
//! | rule | statement | file |
//! |---|---|---|
//! | leader-per-term | at most one node leads in a term | `elections` |
//! | log-matching | entries with the same index and term are equal, and so is what precedes them | `logs` |
//! | applied-prefix | every node applies the same commands in the same order and gets the same results; a restored log reuses no index | `ledger`, `world/succession` |
//! | lease-clock | lease clock timestamps never decrease | `model` |
//! | S1 | no grant or write ignores a live lease, a deadline, the owner or the run's limit | `model` |
//! | S2 | each grant and unpark raises the fence, even across a restore; writes carry the current one | `model`, `world/succession` |
//! | S3 | no mutation succeeds on an ended run or shard | `model` |
//! | S4 | the leaf shards cover the root shards exactly | `model`, `State::check_invariants` |
//! | S5 | each op id has at most one effect and one response | `model` |
//! | S6 | after healing, every shard finishes and every node serves, before the event queue is empty | `world/finish`, `world` |
//! | S7 | cursors move forward, inside the range | `model` |
//! | S9 | the committed pages contain each file of a scan once | `world/workers/scan` |
//! | A1 | a write is acknowledged within 3 s | `world/availability`, `world/probe` |
//! | A2 | a node serves and has caught up within 5 s after its fault; a new node votes within 7 s | `world/availability` |
//! | A3 | a queued caller gets a free shard within 3 s, and a wait ends at its stated time | `world/waits` |
//! | A4 | no node stays ready for 3 s while it is cut off or lacks a committed entry | `world/availability` |
//! | A5 | a leader keeps leading while no node has a fault, even on a slow network | `world/stability` |
//! | state | every node's records match the responses; every rejection has the right reason | `ledger`, `model`, `records` |
//! | disk | a node recovers and sends exactly what it wrote, and never serves from a damaged disk | `world/disk`, `world/process` |
//! | voters | a new node has data before it votes; a removal leaves a reachable majority | `world/operator`, `world/configuration` |
//! | stopped | a node starts from a healthy disk, and its core never reports a fatal error | `world/process` |
//! | panic | no assertion in the core fails | `run` |
//! | history | the checks of `gossip-check` on the workers' history (S1-S8, L) | `run` |

mod elections;
pub mod ledger;
mod logs;
pub mod model;
mod records;

use std::fmt;

pub use elections::Elections;
pub use ledger::{CheckedStateMachine, Effect, Ledger};
pub use logs::Logs;

/// The rules, as named in the table above.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::EnumIter)]
pub enum Rule {
    /// At most one node leads in a term.
    LeaderPerTerm,
    /// Entries with the same index and term are equal.
    LogMatching,
    /// All nodes apply the same commands.
    AppliedPrefix,
    /// Lease clock timestamps never decrease.
    LeaseClock,
    /// Lease exclusivity.
    S1,
    /// Fence monotonicity.
    S2,
    /// Terminal irreversibility.
    S3,
    /// The shards cover the key space exactly.
    S4,
    /// Idempotency.
    S5,
    /// Progress after the faults end.
    S6,
    /// Cursors only move forward, within their range.
    S7,
    /// Every file is scanned exactly once.
    S9,
    /// Writes are acknowledged promptly.
    A1,
    /// Nodes recover promptly.
    A2,
    /// Queued callers are served promptly.
    A3,
    /// A ready node keeps up.
    A4,
    /// A leader that is no worse than the other nodes keeps leading.
    A5,
    /// The records match the responses.
    State,
    /// A node recovers what it wrote, and never serves from a damaged disk.
    Disk,
    /// A membership change keeps a working majority.
    Voters,
    /// The core stopped although no injected fault required it.
    Stopped,
    /// The core panicked.
    Panic,
    /// A violation that the history checker found.
    History(&'static str),
}

impl Rule {
    /// The rule's name.
    pub fn name(self) -> &'static str {
        match self {
            Rule::LeaderPerTerm => "leader-per-term",
            Rule::LogMatching => "log-matching",
            Rule::AppliedPrefix => "applied-prefix",
            Rule::LeaseClock => "lease-clock",
            Rule::S1 => "S1",
            Rule::S2 => "S2",
            Rule::S3 => "S3",
            Rule::S4 => "S4",
            Rule::S5 => "S5",
            Rule::S6 => "S6",
            Rule::S7 => "S7",
            Rule::S9 => "S9",
            Rule::A1 => "A1",
            Rule::A2 => "A2",
            Rule::A3 => "A3",
            Rule::A4 => "A4",
            Rule::A5 => "A5",
            Rule::State => "state",
            Rule::Disk => "disk",
            Rule::Voters => "voters",
            Rule::Stopped => "stopped",
            Rule::Panic => "panic",
            Rule::History(id) => id,
        }
    }
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub rule: Rule,
    /// A description.
    pub what: String,
}

impl Violation {
    /// A violation of `rule`.
    pub fn new(rule: Rule, what: impl Into<String>) -> Self {
        Violation { rule, what: what.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule.name(), self.what)
    }
}

/// The result of a check.
pub type Checked = Result<(), Violation>;

/// Reports a violation of `rule` unless `holds`.
pub(crate) fn ensure(holds: bool, rule: Rule, what: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(Violation::new(rule, what())) }
}
