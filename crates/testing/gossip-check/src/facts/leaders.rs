//! Who led when, according to the `:leader` and `:term` that nodes report in `:publish` ops.

use crate::faults::Effect;
use crate::faults::spans::spans;
use crate::history::{Name, Op, OpType, Value, name};

/// A leader's term, from its first report until a later term is reported or the leader stops. Times are in nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Term<'a> {
    pub(crate) leader: Name<'a>,
    pub(crate) term: i64,
    pub(crate) from: i64,
    pub(crate) to: i64,
}

/// The terms in order. A node that is cut off still reports an old leader, so reports of earlier terms are ignored.
pub(crate) fn terms(ops: &[Op]) -> Vec<Term<'_>> {
    let mut terms: Vec<Term<'_>> = Vec::new();
    for op in ops.iter().filter(|op| op.f == "publish" && op.typ == OpType::Ok) {
        let Some(term) = op.value.get("term").and_then(Value::as_i64) else { continue };
        let leader = op.value.some("leader").map(name);
        if let Some(last) = terms.last_mut() {
            let is_own_report = op.value.some("node").is_some_and(|node| name(node) == last.leader);
            if term > last.term || (term == last.term && is_own_report && leader.is_none()) {
                last.to = last.to.min(op.time);
            }
            if term <= last.term {
                continue;
            }
        }
        terms.extend(leader.map(|leader| Term { leader, term, from: op.time, to: i64::MAX }));
    }
    for span in spans(ops).iter().filter(|span| span.has(&[Effect::StopsNode])) {
        for term in terms.iter_mut().filter(|term| span.node.as_ref() == Some(&term.leader) && term.from < span.from) {
            term.to = term.to.min(span.from);
        }
    }
    terms
}
