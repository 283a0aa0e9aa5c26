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

use super::Invariant::{self, S4, S6};
use crate::facts::Facts;
use crate::findings::Tally;
use crate::history::{Call, Name, Value, name};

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
        for (_, problem) in problems(call).into_iter().filter(|(violated, _)| *violated == invariant) {
            tally.violations.push(facts.violation(format!("{job}: {problem}"), [position]));
        }
    }
    tally
}

fn problems(call: &Call<'_>) -> Vec<(Invariant, String)> {
    if !call.ok() {
        let error = call.completion.and_then(|op| op.error.as_ref());
        return vec![(S6, format!("the job's outcome could not be read: {}", error.unwrap_or(&Value::Nil)))];
    }

    let list = |key| call.output(key).and_then(Value::items).unwrap_or_default();
    let set = |key| list(key).iter().map(name).collect::<BTreeSet<Name<'_>>>();
    let [items, bad, processed, failed] = ["items", "bad", "processed", "failed"].map(set);
    let good = &items - &bad;
    let differences = [
        (S4, &(&good - &processed) - &failed, "items were neither processed nor reported as failed"),
        (S4, &processed - &good, "items were processed although they must fail or are not in the list"),
        (S4, &bad - &failed, "failing items are not reported as failed"),
        (S6, &failed - &bad, "items are wrongly reported as failed"),
    ];

    let mut problems = Vec::new();
    for (invariant, items, description) in differences.into_iter().filter(|(_, items, _)| !items.is_empty()) {
        let examples: Vec<&str> = items.iter().take(MAX_EXAMPLES).map(AsRef::as_ref).collect();
        problems.push((invariant, format!("{} {description}, such as {}", items.len(), examples.join(", "))));
    }

    if failed.len() < list("failed").len() {
        problems.push((S4, "an item is reported as failed more than once".to_owned()));
    }
    if (call.output_int("exit-code") == Some(0)) != bad.is_empty() {
        problems.push((S4, format!("the exit code is wrong for a job with {} failing items", bad.len())));
    }

    if let Some(code) = call.output_int("results-exit-code") {
        let in_order = list("items").iter().filter(|item| processed.contains(&name(item)));
        if !in_order.eq(list("processed")) {
            problems.push((S4, "the stored results repeat an item, or are not in input order".to_owned()));
        }
        if code != if bad.is_empty() { 0 } else { INCOMPLETE } {
            problems.push((S4, format!("`run results` exits with {code} for a job with {} failing items", bad.len())));
        }
    }

    if let Some(code) = call.output_int("exit-code-after-skip").filter(|code| *code != 0) {
        problems.push((S4, format!("the exit code is {code} after the failed items were skipped")));
    }
    problems
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::messages;

    fn violations(kind: &str, outcome: &str) -> Vec<String> {
        let job = r#":job "j" :items ["a" "b" "c"] :bad ["b"]"#;
        let text = format!(
            "{{:process 0 :type :invoke :f :read-job :time 1 :value {{{job}}}}}\n\
             {{:process 0 :type :{kind} :f :read-job :time 2 :value {{{job} {outcome}}}}}"
        );
        messages(&text)
    }

    #[test]
    fn each_wrong_outcome_is_a_violation_and_a_repeated_item_is_not() {
        let right = r#":processed ["a" "c" "a"] :failed ["b"] :exit-code 5 :exit-code-after-skip 0"#;
        assert_eq!(violations("ok", right), [""; 0]);
        assert!(violations("fail", "")[0].contains("could not be read"));
        for (correct, wrong, message) in [
            (r#""c" "#, "", "S4 j: 1 items were neither processed nor reported as failed, such as c"),
            (r#""c" "#, r#""c" "z" "#, "not in the list, such as z"),
            (r#"["b"]"#, "[]", "failing items are not reported as failed, such as b"),
            (r#"["b"]"#, r#"["a" "b"]"#, "S6 j: 1 items are wrongly reported as failed, such as a"),
            (r#"["b"]"#, r#"["b" "b"]"#, "more than once"),
            (":exit-code 5", ":exit-code 0", "the exit code is wrong"),
            ("skip 0", "skip 5", "the exit code is 5 after"),
            (r#""a"]"#, r#""a"] :results-exit-code 5"#, "the stored results repeat an item"),
            (r#"["a" "c" "a"]"#, r#"["c" "a"] :results-exit-code 5"#, "not in input order"),
            (r#" "a"]"#, "] :results-exit-code 0", "`run results` exits with 0"),
        ] {
            let found = violations("ok", &right.replace(correct, wrong));
            assert!(found.len() == 1 && found[0].contains(message), "{message}: {found:?}");
        }
    }
}
