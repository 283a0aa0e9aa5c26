//! Invariant G2, gossip latency: a published metadata entry arrives at every reachable node
//! within a time bound, and its version never decreases.
//!
//! A view may lack a published version only within the bound. The time counts from the publication, or from when the
//! nodes became mutually [reachable](reach), whichever is later.
//! Entries published before their owner's last restart do not count.
//!
//! A version in a node's view must not decrease. The exception is a kill, start or replacement:
//! a restarted node resets its version counter, and its old entries may still be in transit.
//!
//! Jepsen records a nemesis step twice. A fault counts from the first record, on the nodes that either record names.
//! A repair counts from the last record. A failed fault counts in full,
//! because it may have been applied in part. A failed repair does not count.
//! After a heal op, nodes that it did not repair still count as down ([`crate::facts::healing`]).
//!
//! The same views show whether the failure detector declares a reachable node [dead](deaths).

mod addresses;
mod deaths;
mod reach;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::deaths::Deaths;
use self::reach::Reachability;
use super::g1::{Versions, versions};
use crate::allowances::{Allowance, Exemption};
use crate::facts::Facts;
use crate::facts::healing::has_failed;
use crate::faults::{Effect, HEAL, completes, declares, is_custom, starts, stops};
use crate::findings::Tally;
use crate::history::{Call, Name, Op, Process, name};
use crate::periods::Stall;
use crate::rules::Rule;

/// Identifies a gossip metadata entry by its owner and its key.
type Fact<'a> = (Name<'a>, Name<'a>);
/// Each metadata entry's publications, sorted by version, as (version, time, position in the history).
type Published<'a> = BTreeMap<Fact<'a>, Vec<(i64, i64, usize)>>;

/// The time limits for a metadata entry to propagate, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) healthy: i64,
    /// The bound while a node is down or a link is cut, when exchanges with that peer are wasted.
    /// Without this bound, `healthy` applies throughout, and every repair restarts the timer for all nodes.
    pub(crate) degraded: Option<i64>,
}

impl Bounds {
    pub(crate) fn longest(self) -> i64 {
        self.healthy.max(self.degraded.unwrap_or(0))
    }

    /// The time in which nodes start and reconnect after a repair.
    fn reconnection(self) -> i64 {
        self.healthy * Allowance::ReconnectionBounds.amount()
    }
}

/// The parts of invariant G2.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Metadata entries that did not arrive within the time bound: a liveness property.
    pub(crate) late: Tally,
    /// Whether any view was compared with a publication, even one that was not yet due.
    pub(crate) has_compared: bool,
    /// Versions that decreased, and wrong addresses: safety properties.
    pub(crate) backwards: Tally,
    /// Reachable nodes that were declared dead.
    pub(crate) false_deaths: Tally,
}

pub(crate) fn check(facts: &Facts<'_>, bounds: Bounds, stall: &Stall<'_>) -> Outcome {
    let mut outcome = Outcome::default();
    let published = published(facts);
    let readers = facts.calls.iter().filter(|c| c.f() == "read-view").filter_map(|c| c.input("node").map(name));
    let nodes = readers.chain(published.keys().map(|(owner, _)| owner.clone())).collect();
    let mut reach = Reachability::new(nodes, bounds);
    let mut nemesis = nemesis_ops(facts).peekable();
    let mut last: BTreeMap<Name<'_>, (&Call<'_>, Versions<'_>)> = BTreeMap::new();
    let mut last_restart = None;
    let mut deaths = Deaths::new(facts);

    for view in facts.calls.iter().filter(|c| c.f() == "read-view" && c.ok()) {
        while let Some((at, op, completion)) = nemesis.next_if(|(at, ..)| *at < view.end()) {
            if may_restart(op) {
                last_restart = Some(at);
            }
            if is_custom(op) {
                reach.take_custom(op, completion);
                continue;
            }
            // A fault that began during a read also exempts that read from the time bound.
            if may_have_taken_effect(op) {
                reach.take(op, op.time);
            }
            // Only the second record names the leader, which is hit at some time between the two.
            // A restarted node may be down until the second.
            if let Some(completion) = completion {
                let is_pending = Exemption::PendingRestart.applies_if(restarts(op));
                reach.take(completion, if is_pending { completion.time } else { op.time });
            }
        }

        let Some(reader) = view.input("node").map(name) else { continue };
        deaths.check(facts, view, &reader, &reach);
        let current = versions(view);
        outcome.has_compared |= published.keys().any(|(owner, _)| reach.since(owner, &reader).is_some());
        check_delays(facts, view, &reader, &current, &published, (&reach, stall), &mut outcome.late);

        if let Some((before, old)) = last.get(&reader)
            && !Exemption::VersionReset.applies_if(last_restart.is_some_and(|at| before.at <= at))
        {
            let is_settled = |owner: &Name<'_>| {
                last_restart.is_none() || reach.since(owner, &reader).is_some_and(|at| at <= before.time())
            };
            check_version_order(facts, view, (before.at, old), &current, &is_settled, &mut outcome.backwards);
        }
        last.insert(reader, (view, current));
    }

    outcome.backwards.report(Rule::WrongAddress, addresses::check(facts));
    Outcome { false_deaths: deaths.tally, ..outcome }
}

fn published<'a>(facts: &Facts<'a>) -> Published<'a> {
    let mut published = Published::new();
    for call in facts.calls.iter().filter(|c| c.f() == "publish" && c.ok()) {
        let (Some(owner), Some(key), Some(version)) =
            (call.output("node"), call.output("key"), call.output_int("version"))
        else {
            continue;
        };
        let time = call.end_time().unwrap_or(i64::MAX);
        published.entry((name(owner), name(key))).or_default().push((version, time, call.end()));
    }
    for times in published.values_mut() {
        times.sort_unstable();
    }
    published
}

/// Reports metadata entries that have not reached the view within the time bound.
fn check_delays<'a>(
    facts: &Facts<'a>,
    view: &Call<'a>,
    reader: &Name<'a>,
    current: &Versions<'a>,
    published: &Published<'a>,
    (reach, stall): (&Reachability<'a>, &Stall<'_>),
    tally: &mut Tally,
) {
    let asked = view.time();
    for ((owner, key), times) in published {
        let Some(since) = reach.since(owner, reader) else { continue };
        let seen = current.get(&(owner.clone(), key.clone())).copied().flatten().unwrap_or(i64::MIN);
        let unseen = &times[times.partition_point(|(version, ..)| *version <= seen)..];
        let started = reach.started(owner);

        // A view shows that gossip is fast only if it has a published version from another node.
        let has_arrived = owner != reader && unseen.len() < times.len();
        tally.count += u64::from(has_arrived);

        let is_exempt = |time: i64| Exemption::EarlierProcess.applies_if(time < started);
        let Some(&(version, time, place)) = unseen.iter().find(|(_, time, _)| !is_exempt(*time)) else { continue };
        let from = time.max(since);
        let age = asked.saturating_sub(from);
        let bound = reach.bound(time, from).saturating_add(stall(from, view.end_time().unwrap_or(asked)));
        let violation = (age > bound).then(|| {
            let seconds = |ns: i64| ns as f64 / 1e9;
            let message = format!(
                "node {reader} has not seen {key} of {owner} at version {version} for {:.1} s (bound {:.1} s)",
                seconds(age),
                seconds(bound)
            );
            facts.violation(message, [place, view.end()])
        });
        tally.report(Rule::LateEntry, violation);
    }
}

fn check_version_order<'a>(
    facts: &Facts<'a>,
    view: &Call<'a>,
    (before, old): (usize, &Versions<'a>),
    current: &Versions<'a>,
    // Whether the entries published before the owner's last restart have had time to propagate.
    is_settled: &dyn Fn(&Name<'a>) -> bool,
    tally: &mut Tally,
) {
    for ((owner, key), was) in old {
        let (Some(was), Some(is)) = (*was, current.get(&(owner.clone(), key.clone())).copied().flatten()) else {
            continue;
        };
        let violation = (is < was && is_settled(owner)).then(|| {
            let reader = view.input("node").map(name).unwrap_or_default();
            let message = format!("node {reader} saw {key} of {owner} at version {was}, then at {is}");
            facts.violation(message, [before, view.end()])
        });
        tally.add(Rule::DecreasingVersion, violation);
    }
}

/// Each nemesis op with its position. The first record of a fault comes with the second.
fn nemesis_ops<'a>(facts: &Facts<'a>) -> impl Iterator<Item = (usize, &'a Op, Option<&'a Op>)> {
    let ops = facts.ops.iter().enumerate().filter(|(_, op)| op.process == Process::Nemesis);
    let mut ops = ops.peekable();
    std::iter::from_fn(move || {
        loop {
            let (at, op) = ops.next()?;
            let next = ops.peek().map(|(_, next)| *next);
            let repair_failed = next.is_some_and(|next| next.f == op.f && leaves_fault_active(next));
            if !repair_failed {
                let completion = if is_custom(op) {
                    next.filter(|next| is_custom(next) && next.ext.get("step") == op.ext.get("step"))
                } else {
                    next.filter(|next| (starts(&op.f, &Effect::DISCONNECTING) || restarts(op)) && completes(op, next))
                };
                return Some((at, op, completion));
            }
        }
    })
}

/// A failed fault may have been applied in part. A failed heal op lists the nodes that it did not repair.
fn may_have_taken_effect(op: &Op) -> bool {
    !op.has_failed() || op.f == HEAL || starts(&op.f, &Effect::DISCONNECTING) || restarts(op)
}

fn restarts(op: &Op) -> bool {
    starts_or_stops(op, Effect::RestartsNode)
}

/// Whether the op should have ended a fault, but did not. A heal op that only reports `not-serving` did end the fault.
fn leaves_fault_active(op: &Op) -> bool {
    let ends = op.f == HEAL || stops(&op.f, &Effect::DISCONNECTING);
    ends && has_failed(op) && op.is_failed_repair()
}

/// Whether the step may have restarted a node, even if it failed.
fn may_restart(op: &Op) -> bool {
    op.f == HEAL || starts_or_stops(op, Effect::StopsNode) || starts_or_stops(op, Effect::RestartsNode)
}

fn starts_or_stops(op: &Op, effect: Effect) -> bool {
    declares(op, &[effect]) || starts(&op.f, &[effect]) || stops(&op.f, &[effect])
}
