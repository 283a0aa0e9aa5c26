//! Explains why a history had nothing to check.

use std::collections::BTreeSet;

use crate::facts::is_judged;
use crate::history::{Call, Op};

/// The maximum number of unknown operations listed in a message.
const MAX_NAMES: usize = 10;

/// Explains why nothing was checked. `calls` are the calls of known operations.
pub(super) fn of_nothing_judged(ops: &[Op], calls: &[Call<'_>]) -> String {
    let unknown: BTreeSet<&str> =
        ops.iter().filter(|op| op.is_client() && !is_judged(&op.f)).map(|op| op.f.as_str()).collect();
    let answered = calls.iter().filter(|call| call.ok()).count();
    let about = ["shard", "run", "node"];
    if !ops.iter().any(Op::is_client) {
        "the history contains no client operations".to_owned()
    } else if calls.is_empty() {
        let names: Vec<String> = unknown.iter().take(MAX_NAMES).map(|f| format!(":{f}")).collect();
        let more = if unknown.len() > MAX_NAMES { " and more" } else { "" };
        format!(
            "none of the operations in the history is known ({}{more}): it belongs to another workload",
            names.join(", ")
        )
    } else if !calls.iter().any(|call| about.iter().any(|key| call.output(key).is_some())) {
        "its operations name no shard, run or node: it belongs to another workload".to_owned()
    } else {
        format!("there was nothing to compare: {answered} of {} operations were answered", calls.len())
    }
}
