//! The list of invariants, and the checks that the [`service`](crate::service) model does not cover. Each check has
//! its own file and counts its comparisons. With no comparison its result is *unknown*.

pub(crate) mod a1;
pub(crate) mod a2;
pub(crate) mod a3;
pub(crate) mod a4;
pub(crate) mod a5;
pub(crate) mod coverage;
pub(crate) mod errors;
mod g1;
pub(crate) mod g2;
mod jobs;
mod lock;
mod pool;
mod s1;
mod s6;
pub(crate) mod s9;

#[cfg(test)]
pub(crate) mod build;
#[cfg(test)]
mod tests;

use std::fmt;

use crate::facts::Facts;
use crate::findings::Tally;

/// The invariants, in report order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Invariant {
    S1,
    S2,
    S3,
    S4,
    S5,
    S6,
    S7,
    S8,
    S9,
    G1,
    /// Gossip latency. Checked only if a time bound is set.
    G2,
    /// Availability of writes, recovery of nodes, waits and readiness. Checked only if the nodes are known.
    A1,
    A2,
    A3,
    A4,
    /// The leader stays while there is no fault. Checked only if the nodes promise that.
    A5,
    /// Every error of a call has a cause. Reported only if one has none.
    Errors,
    /// The planned faults took effect.
    Faults,
    /// Run and shard names in the history are unambiguous. Reported only on failure.
    Names,
    /// A property that a checker of the workload defines. Reported only on failure.
    Workload,
}

impl Invariant {
    /// The invariants that need no options. [`Invariant::G2`] needs a bound, and [`Invariant::Faults`] a list of
    /// faults. [`Invariant::Names`] concerns the history itself, not the service.
    pub const CATALOGUE: [Self; 10] =
        [Self::S1, Self::S2, Self::S3, Self::S4, Self::S5, Self::S6, Self::S7, Self::S8, Self::S9, Self::G1];

    pub fn id(self) -> &'static str {
        match self {
            Self::S1 => "S1",
            Self::S2 => "S2",
            Self::S3 => "S3",
            Self::S4 => "S4",
            Self::S5 => "S5",
            Self::S6 => "S6",
            Self::S7 => "S7",
            Self::S8 => "S8",
            Self::S9 => "S9",
            Self::G1 => "G1",
            Self::G2 => "G2",
            Self::A1 => "A1",
            Self::A2 => "A2",
            Self::A3 => "A3",
            Self::A4 => "A4",
            Self::A5 => "A5",
            Self::Errors => "E",
            Self::Faults => "F",
            Self::Names => "N",
            Self::Workload => "W",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Self::S1 => "Lease exclusivity",
            Self::S2 => "Fence monotonicity",
            Self::S3 => "Terminal irreversibility",
            Self::S4 => "Shard coverage",
            Self::S5 => "Idempotency",
            Self::S6 => "Progress",
            Self::S7 => "Cursor",
            Self::S8 => "Durability",
            Self::S9 => "Scanned exactly once",
            Self::G1 => "Gossip convergence",
            Self::G2 => "Gossip speed",
            Self::A1 => "Availability",
            Self::A2 => "Node recovery",
            Self::A3 => "Waits and watches",
            Self::A4 => "Readiness",
            Self::A5 => "Stable leader",
            Self::Errors => "Errors have a cause",
            Self::Faults => "Faults took effect",
            Self::Names => "Unambiguous names",
            Self::Workload => "Checks of the workload",
        }
    }

    /// Checks the part that the model does not cover.
    pub(crate) fn check(self, facts: &Facts<'_>) -> Tally {
        let mut tally = match self {
            Self::S1 => s1::check(facts),
            Self::S4 => jobs::check(facts, self, Tally::default()),
            Self::S6 => s6::check(facts),
            Self::S9 => s9::check(facts),
            Self::G1 => g1::check(facts),
            _ => Tally::default(),
        };
        lock::check(facts, self, &mut tally);
        pool::check(facts, self, &mut tally);
        tally
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id())
    }
}
