//! Why a history gave the judge nothing to judge.

use std::collections::BTreeSet;

use crate::facts::is_judged;
use crate::history::{Call, Op};

/// How many unknown operations a message lists.
const MOST_NAMES: usize = 10;

/// `calls` are those that are judged.
pub(super) fn of_nothing_judged(ops: &[Op], calls: &[Call<'_>]) -> String {
    let unknown: BTreeSet<&str> =
        ops.iter().filter(|op| op.is_client() && !is_judged(&op.f)).map(|op| op.f.as_str()).collect();
    let answered = calls.iter().filter(|call| call.ok()).count();
    let about = ["shard", "run", "node"];
    if !ops.iter().any(Op::is_client) {
        "there is no operation of a client in the history".to_owned()
    } else if calls.is_empty() {
        let names: Vec<String> = unknown.iter().take(MOST_NAMES).map(|f| format!(":{f}")).collect();
        let more = if unknown.len() > MOST_NAMES { " and more" } else { "" };
        format!("none of its operations is known here ({}{more}): it is another workload's history", names.join(", "))
    } else if !calls.iter().any(|call| about.iter().any(|key| call.output(key).is_some())) {
        "its operations name no shard, run or node: it is another workload's history".to_owned()
    } else {
        format!("there was nothing to compare: {answered} of {} operations were answered", calls.len())
    }
}
