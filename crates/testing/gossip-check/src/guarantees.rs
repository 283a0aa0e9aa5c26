//! The table of guarantees. The checks, the reports, the shrinker and the sign-off read it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The category of a guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// The correctness of the service.
    Correctness,
    /// A time limit that the service must meet.
    TimeBound,
    /// The test itself. A sign-off does not list such a row.
    Test,
}

macro_rules! guarantees {
    ($($name:ident: $id:literal, $title:literal, $class:ident, $unchecked:expr;)*) => {
        /// The invariants, in report order.
        #[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
        pub enum Invariant {
            $(#[doc = $title] $name,)*
        }

        impl Invariant {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            pub fn id(self) -> &'static str {
                match self { $(Self::$name => $id,)* }
            }

            pub fn title(self) -> &'static str {
                match self { $(Self::$name => $title,)* }
            }

            pub fn class(self) -> Class {
                match self { $(Self::$name => Class::$class,)* }
            }

            /// The report's message if the check had nothing to compare.
            pub(crate) fn why_unchecked(self) -> &'static str {
                match self { $(Self::$name => $unchecked,)* }
            }
        }
    };
}

const UNTESTED: &str = "no operation in the history tests it";

// The columns are `id`, `title`, `class` and `why_unchecked`. Each row needs an arm in `invariants::check`.
guarantees! {
    S1: "S1", "Lease exclusivity", Correctness, UNTESTED;
    S2: "S2", "Fence monotonicity", Correctness, UNTESTED;
    S3: "S3", "Terminal irreversibility", Correctness, "no request went to an ended shard or run";
    S4: "S4", "Shard coverage", Correctness, "no shard was split";
    S5: "S5", "Idempotency", Correctness, "no retry got a repeated response";
    S6: "S6", "Progress", Correctness, "the history has no final reads";
    S7: "S7", "Cursor", Correctness, UNTESTED;
    S8: "S8", "Durability", Correctness, UNTESTED;
    S9: "S9", "Scanned exactly once", Correctness, "the history has no finished scan";
    G1: "G1", "Gossip convergence", Correctness, "the history has no gossip views to compare";
    G2: "G2", "Gossip speed", TimeBound, "the history has no gossip views to compare";
    A1: "A1", "Availability", TimeBound, "no write was sent while a majority was healthy";
    A2: "A2", "Node recovery", TimeBound, "no node was probed after a fault";
    A3: "A3", "Waits and watches", TimeBound, "the history has no timed waits";
    A4: "A4", "Readiness", TimeBound,
        "no poll outside an interruption found a ready node; a single node is not polled";
    A5: "A5", "Stable leader", TimeBound, "no node was polled twice while the cluster had settled after its faults";
    Errors: "E", "Errors have a cause", Test, UNTESTED;
    Faults: "F", "Faults took effect", Test, UNTESTED;
    Names: "N", "Unambiguous names", Test, UNTESTED;
    Workload: "W", "Checks of the workload", Test, UNTESTED;
    L: "L", "Linearizability", Correctness, "the history has no responses to compare";
}

impl Invariant {
    /// The service's guarantee with this id, in upper or lower case.
    pub fn from_id(id: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|row| row.class() != Class::Test && row.id().eq_ignore_ascii_case(id))
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id())
    }
}

/// A row in a report or a sign-off.
#[derive(Clone, Copy, Debug)]
pub struct Property {
    pub id: &'static str,
    name: &'static str,
    pub invariants: &'static [Invariant],
}

impl Property {
    /// Every report covers these, whether or not the run checked them. `result.json` and sign-offs use their ids.
    pub const MAIN: [Self; 8] = [
        Self { id: "linearizability", name: "Linearizability", invariants: &[Invariant::L] },
        Self { id: "fences", name: "Fences and exclusivity", invariants: &[Invariant::S1, Invariant::S2] },
        Self { id: "gossip-convergence", name: "Gossip convergence", invariants: &[Invariant::G1] },
        Self { id: "gossip-speed", name: "Gossip speed, O(log n)", invariants: &[Invariant::G2] },
        Self { id: "terminal-states", name: "Terminal states", invariants: &[Invariant::S3] },
        Self { id: "split-coverage", name: "Split coverage", invariants: &[Invariant::S4] },
        Self { id: "exactly-once", name: "Exactly-once commit", invariants: &[Invariant::S9] },
        Self { id: "secrets", name: "No missed or duplicate secret", invariants: &[Invariant::S9] },
    ];

    /// A row for each wanted invariant that no main property includes.
    pub fn others(is_wanted: impl Fn(Invariant) -> bool) -> impl Iterator<Item = Self> {
        let is_main = |row| Self::MAIN.iter().any(|main| main.invariants.contains(row));
        Invariant::ALL.iter().filter(move |&row| is_wanted(*row) && !is_main(row)).map(Self::of)
    }

    /// The row of one invariant.
    pub fn of(invariant: &'static Invariant) -> Self {
        Self { id: invariant.id(), name: invariant.title(), invariants: std::slice::from_ref(invariant) }
    }

    /// The name, with the ids of the invariants.
    pub fn title(&self) -> String {
        let ids: Vec<&str> = self.invariants.iter().map(|row| row.id()).collect();
        format!("{} ({})", self.name, ids.join(", "))
    }
}
