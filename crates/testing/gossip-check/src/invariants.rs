//! The checks that the [`model`](crate::model) does not cover. Each check has its own file and counts its
//! comparisons. With no comparison its result is *unknown*.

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

use crate::facts::Facts;
use crate::findings::Tally;
use crate::guarantees::Invariant;

/// Checks the part of an invariant that the model does not cover. The match has no wildcard, so that a guarantee
/// without a check does not compile.
pub(crate) fn check(id: Invariant, facts: &Facts<'_>) -> Option<Tally> {
    use Invariant as I;
    let mut tally = match id {
        I::S1 => s1::check(facts),
        I::S4 => jobs::check(facts, id, Tally::default()),
        I::S6 => s6::check(facts),
        I::S9 => s9::check(facts),
        I::G1 => g1::check(facts),
        // The model checks these.
        I::S2 | I::S3 | I::S5 | I::S7 | I::S8 => Tally::default(),
        // These need more than the facts, so `judge` checks them itself.
        I::G2 | I::A1 | I::A2 | I::A3 | I::A4 | I::A5 => return None,
        I::Errors | I::Faults | I::Names | I::Workload | I::L => return None,
    };

    lock::check(facts, id, &mut tally);
    pool::check(facts, id, &mut tally);
    Some(tally)
}
