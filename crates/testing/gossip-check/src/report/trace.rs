//! The part of a history that shows a violation.

use std::time::Duration;

use crate::facts::{is_grant, made};
use crate::guarantees::Invariant;
use crate::history::{Call, Op, calls};
use crate::judge::{Options, Verdict, Violation, judge};
use crate::wgl::Limits;

/// An excerpt of a history.
#[derive(Debug, Clone)]
pub struct Trace<'a> {
    pub ops: Vec<&'a Op>,
    /// Whether the excerpt violates the invariant by itself. If not, it has the listed calls and their grants.
    pub fails_alone: bool,
}

/// The calls that a violation lists. Adds the grants of their leases and the creation of their
/// shards if they are needed to reproduce the violation.
///
/// The trace is not shrunk by removing calls: without a write, a read of its value would fail for a different reason.
pub fn failing_trace<'a>(ops: &'a [Op], verdict: &Verdict, id: Invariant, violation: &Violation) -> Trace<'a> {
    let all = calls(ops).unwrap_or_default();
    let chosen = |is_wanted: &dyn Fn(&Call<'_>) -> bool| -> Vec<Call<'a>> {
        all.iter().filter(|call| is_wanted(call)).copied().collect()
    };

    let named =
        chosen(&|call| [call.invoke].into_iter().chain(call.completion).any(|op| violation.ops.contains(&op.index)));
    let is_earlier = |call: &Call<'_>| call.ok() && Some(&call.invoke.index) < violation.ops.last();
    let grants = chosen(&|call| {
        let uses_its_lease =
            |other: &Call<'_>| other.shard() == call.shard() && other.input("fence") == call.output("fence");
        is_earlier(call) && is_grant(call.f()) && named.iter().any(uses_its_lease)
    });
    let creations = chosen(&|call| {
        is_earlier(call)
            && made(call).any(|(shard, _)| named.iter().any(|other| other.shard().as_ref() == Some(&shard)))
    });

    let limits = Limits { time: Duration::from_secs(1), ..Limits::default() };
    let options = Options { rates_are_sane: Some(verdict.rates_are_sane), limits, replay: false, ..Options::default() };
    // Add context step by step, until the excerpt has the same violation on its own.
    let mut part = Vec::new();
    for more in [&named, &grants, &creations] {
        part.extend(more);
        let alone: Vec<Op> = sorted(&part).into_iter().cloned().collect();
        let is_same = |(of, again): (Invariant, &Violation)| of == id && again.ops.last() == violation.ops.last();
        if judge(&alone, &options).is_ok_and(|verdict| verdict.violations().any(is_same)) {
            return Trace { ops: sorted(&part), fails_alone: true };
        }
    }
    Trace { ops: sorted(&[named, grants].concat()), fails_alone: false }
}

fn sorted<'a>(calls: &[Call<'a>]) -> Vec<&'a Op> {
    let mut ops: Vec<&Op> = calls.iter().flat_map(|c| std::iter::once(c.invoke).chain(c.completion)).collect();
    ops.sort_by_key(|op| op.index);
    ops.dedup_by_key(|op| op.index);
    ops
}
