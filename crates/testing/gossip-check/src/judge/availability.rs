//! Measures availability, and checks invariants A1 and A2.

use super::{Check, Options, finish};
use crate::availability::health::Health;
use crate::availability::{Availability, Writes};
use crate::facts::Facts;
use crate::facts::healing::Healing;
use crate::findings::Tally;
use crate::history::{self, HistoryError};
use crate::invariants::{Invariant, a1, a2};

pub(super) fn check(facts: &Facts<'_>, options: &Options) -> Result<(Availability, Vec<Check>), HistoryError> {
    // `facts` omits the calls of runs with ambiguous names, which show availability like any others.
    let calls = history::calls(facts.ops)?;
    let (writes, health) = (Writes::new(&calls), Health::new(facts.ops, &calls));
    let measured = Availability::measure(&writes, &health);
    let Some(nodes) = &options.availability_of else { return Ok((measured, Vec::new())) };
    let stall = |from, to| options.starvation.stall(from, to);
    let checks = if facts.healing == Healing::Open {
        // The harness failed, so there may be faults that the history does not show.
        let unchecked = |id| finish(id, Tally::default(), false, Some("the faults were not healed".to_owned()));
        vec![unchecked(Invariant::A1), unchecked(Invariant::A2)]
    } else {
        vec![
            finish(Invariant::A1, a1::check(facts, nodes, (&writes, &health), &stall), false, None),
            finish(Invariant::A2, a2::check(facts, nodes.len(), &health, &stall), false, None),
        ]
    };
    Ok((measured, checks))
}
