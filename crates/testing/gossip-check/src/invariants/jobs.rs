//! Checks jobs: every good item is processed, and exactly the bad ones are reported as failed.
//!
//! A lost item or a wrong report violates invariant S4. A job that does not finish,
//! or that gives up on a good item, violates invariant S6 (progress),
//! because a machine that is starved of CPU can cause that too.
//!
//! A `:read-job` invocation lists a job's `:items`, and the `:bad` ones that no worker can process. Its completion adds
//! `:processed`, `:failed`, the `:exit-code` that reported the outcome, and optionally `:exit-code-after-skip`. An item
//! may be processed more than once. With `:results-exit-code`, `:processed` is the output of `run results`,
//! which must have each item once, in input order.

use std::collections::BTreeSet;

use super::Invariant;
use crate::facts::Facts;
use crate::findings::Tally;
use crate::history::{Call, Name, Value, name};
use crate::rules::Rule;

/// The maximum number of items listed in a message.
const MAX_EXAMPLES: usize = 3;

/// The exit code of `run results` if an item has no result.
const INCOMPLETE: i64 = 5;

/// Returns `tally` with the violations of `invariant` added.
pub(super) fn check(facts: &Facts<'_>, invariant: Invariant, mut tally: Tally) -> Tally {
    for call in facts.calls.iter().filter(|call| call.f() == "read-job") {
        let job = call.input("job").map(name).unwrap_or_default();
        let position = call.completed_at.unwrap_or(call.at);
        tally.count += 1;
        for (rule, problem) in problems(call).into_iter().filter(|(rule, _)| rule.invariant() == Some(invariant)) {
            tally.report(rule, [facts.violation(format!("{job}: {problem}"), [position])]);
        }
    }
    tally
}

fn problems(call: &Call<'_>) -> Vec<(Rule, String)> {
    if !call.ok() {
        let error = call.completion.and_then(|op| op.error.as_ref());
        return vec![(
            Rule::JobUnread,
            format!("the job's outcome could not be read: {}", error.unwrap_or(&Value::Nil)),
        )];
    }

    let list = |key| call.output(key).and_then(Value::items).unwrap_or_default();
    let set = |key| list(key).iter().map(name).collect::<BTreeSet<Name<'_>>>();
    let [items, bad, processed, failed] = ["items", "bad", "processed", "failed"].map(set);
    let good = &items - &bad;
    let differences = [
        (Rule::JobLostItem, &(&good - &processed) - &failed, "items were neither processed nor reported as failed"),
        (
            Rule::JobUnexpectedItem,
            &processed - &good,
            "items were processed although they must fail or are not in the list",
        ),
        (Rule::JobUnreportedFailure, &bad - &failed, "failing items are not reported as failed"),
        (Rule::JobGoodItemFailed, &failed - &bad, "items are wrongly reported as failed"),
    ];

    let mut problems = Vec::new();
    for (rule, items, description) in differences.into_iter().filter(|(_, items, _)| !items.is_empty()) {
        let examples: Vec<&str> = items.iter().take(MAX_EXAMPLES).map(AsRef::as_ref).collect();
        problems.push((rule, format!("{} {description}, such as {}", items.len(), examples.join(", "))));
    }

    if failed.len() < list("failed").len() {
        problems.push((Rule::JobRepeatedFailure, "an item is reported as failed more than once".to_owned()));
    }
    if (call.output_int("exit-code") == Some(0)) != bad.is_empty() {
        let problem = format!("the exit code is wrong for a job with {} failing items", bad.len());
        problems.push((Rule::JobExitCode, problem));
    }

    if let Some(code) = call.output_int("results-exit-code") {
        let in_order = list("items").iter().filter(|item| processed.contains(&name(item)));
        if !in_order.eq(list("processed")) {
            problems.push((
                Rule::JobResultOrder,
                "the stored results repeat an item, or are not in input order".to_owned(),
            ));
        }
        if code != if bad.is_empty() { 0 } else { INCOMPLETE } {
            let problem = format!("`run results` exits with {code} for a job with {} failing items", bad.len());
            problems.push((Rule::JobResultsExitCode, problem));
        }
    }

    if let Some(code) = call.output_int("exit-code-after-skip").filter(|code| *code != 0) {
        problems
            .push((Rule::JobExitCodeAfterSkip, format!("the exit code is {code} after the failed items were skipped")));
    }
    problems
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::messages;

    #[test]
    fn an_item_may_be_processed_twice() {
        let history = "{:process 0 :type :invoke :f :read-job :time 1 :value {:job j :items [a b c] :bad [b]}}
            {:process 0 :type :ok :f :read-job :time 2 :value {:processed [a c a] :failed [b] :exit-code 5}}";
        assert_eq!(messages(history), [""; 0]);
    }
}
