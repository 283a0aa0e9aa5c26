//! Invariant A3, waits: a queued caller gets a free shard, a watcher sees a change, and a wait ends,
//! within 3 s of when that is due.
//!
//! Each `:wait` op times one such event. The bound, and the periods in which it applies, are those of [A1](super::a1).

use super::a1;
use crate::allowances::Allowance;
use crate::availability::Outage;
use crate::availability::health::Health;
use crate::availability::majority::Window;
use crate::bounds::{Bound, Excuse};
use crate::facts::Facts;
use crate::findings::Tally;
use crate::history::{Call, Value, nanos, seconds};
use crate::periods::Stall;
use crate::rules::Rule;

/// The `:for` of each kind of wait, its rule, and what it means if the event is late.
const KINDS: [(&str, Rule, &str); 4] = [
    ("shard", Rule::LateShard, "a queued caller did not get a free shard"),
    ("change", Rule::LateChange, "a watcher did not see a change"),
    ("timeout", Rule::LateTimeout, "a queued call outlasted its stated wait"),
    (FAILOVER, Rule::LateFailover, "a client with one silent endpoint could not write"),
];
/// Only some histories have this kind. Its silent endpoint adds a client timeout to the bound, as a silent node does.
const FAILOVER: &str = "failover";

#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) tally: Tally,
    /// The kinds of wait that a history with waits has not tested.
    pub(crate) untested: Vec<&'static str>,
    /// The kinds that kept failing while there was no fault.
    pub(crate) failing: Vec<&'static str>,
}

pub(crate) fn check(facts: &Facts<'_>, nodes: &[String], health: &Health<'_>, stall: &Stall<'_>) -> Outcome {
    let windows = a1::windows(facts, nodes, health);
    let all: Vec<&Call<'_>> = facts.calls.iter().filter(|call| call.f() == "wait").collect();
    let mut outcome = Outcome::default();

    for (kind, rule, complaint) in KINDS {
        let is_of_kind = |call: &&Call<'_>| call.input("for").and_then(Value::name) == Some(kind);
        let waits: Vec<&Call<'_>> = all.iter().copied().filter(is_of_kind).collect();
        let (mut has_result, mut in_a_row, mut most_in_a_row) = (false, 0, 0);
        let silence = if kind == FAILOVER { nanos(Excuse::SilentNode.length()) } else { 0 };
        let allowance = |from, to| silence + stall(from, to);

        for wait in &waits {
            let times = wait.output_int("due").zip(wait.end_time()).map(|(from, to)| Outage { from, to });
            let happened = times.is_some() && wait.output("happened?") == Some(&Value::Bool(true));
            let problem = times.and_then(|delay| match delay.from.saturating_sub(delay.to) {
                early if kind == "timeout" && happened && early > nanos(Excuse::EarlyEnd.length()) => {
                    let message =
                        format!("a queued call was refused {} before its stated wait had ended", seconds(early));
                    Some((Rule::EarlyTimeout, message))
                }
                _ if delay.length() <= nanos(Bound::Wait.base()) => None,
                _ => {
                    let message =
                        windows.iter().find_map(|window| lateness(complaint, delay, window, health, &allowance));
                    Some((rule, message?))
                }
            });

            let recently = wait.time().saturating_sub(health.usual(Bound::Recovery));
            if happened || problem.is_some() {
                outcome.tally.count += 1;
                if let Some((rule, message)) = problem {
                    outcome.tally.report(rule, [facts.violation(message, [wait.end()])]);
                }
                (has_result, in_a_row) = (true, 0);
            } else if health.is_undisturbed(recently, wait.end_time().unwrap_or(i64::MAX)) {
                in_a_row += 1;
                most_in_a_row = most_in_a_row.max(in_a_row);
            }
        }

        // Only the local tier times failovers, so their absence from a history is no sign of a problem.
        let tries = if waits.is_empty() && kind != FAILOVER { all.len() } else { waits.len() };
        if most_in_a_row >= Allowance::FailedWaits.count() {
            outcome.failing.push(kind);
        } else if !has_result && tries >= Allowance::FailedWaits.count() {
            outcome.untested.push(kind);
        }
    }
    outcome
}

/// The violation, if the part of the delay that lies in this window exceeds the bound.
fn lateness(
    complaint: &str,
    delay: Outage,
    window: &Window<'_>,
    health: &Health<'_>,
    allowance: &dyn Fn(i64, i64) -> i64,
) -> Option<String> {
    let part = Some(delay.within(window)).filter(|part| part.from < part.to)?;
    let bound = a1::bound(Bound::Wait, health, &window.majority, part) + allowance(part.from, part.to);
    (part.length() > bound).then(|| {
        format!(
            "{complaint} for {} from {} (bound {}), although {} were connected and had no fault",
            seconds(part.length()),
            seconds(part.from),
            seconds(bound),
            window.majority.join(", ")
        )
    })
}
