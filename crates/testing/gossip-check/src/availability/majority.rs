//! Derives from a history's faults when a majority was [healthy](crate::quorum).
//!
//! Every node counts as a member unless it is certainly [outside](Span::outside). All times are in nanoseconds.

use std::collections::BTreeSet;

use super::health::{Health, disables};
use crate::allowances::Exemption;
use crate::faults::Effect;
use crate::faults::spans::Span;
use crate::quorum::{self, Majorities, Moment, Nodes, indexes, set_of};

/// A period in which the same majority was healthy.
pub(crate) struct Window<'n> {
    pub(crate) majority: Vec<&'n str>,
    pub(crate) from: i64,
    pub(crate) to: i64,
}

/// The period in which one fault keeps majorities from being healthy.
pub(crate) struct Disruption<'h, 'a> {
    pub(crate) span: &'h Span<'a>,
    pub(crate) until: i64,
    /// Whether it also affects the majorities that do not include its node.
    pub(crate) affects_all: bool,
}

/// The disruptions, in order of their start.
pub(crate) fn disruptions<'h, 'a>(health: &'h Health<'a>) -> Vec<Disruption<'h, 'a>> {
    let faults = health.spans.iter().filter(|span| disables(span));
    faults.map(|span| Disruption { span, until: health.votes_from(span), affects_all: false }).collect()
}

/// The windows that these disruptions leave. Those of different majorities overlap.
pub(crate) fn windows<'n>(nodes: &'n [String], disruptions: &[Disruption<'_, '_>]) -> Vec<Window<'n>> {
    let absences = disruptions.iter().filter_map(|disruption| disruption.span.outside());
    let faults = disruptions.iter().map(|disruption| disruption.span.from..disruption.until);
    let changes = faults.chain(absences).flat_map(|period| [period.start, period.end]);
    let times: BTreeSet<i64> = changes.chain([i64::MIN]).filter(|time| *time < i64::MAX).collect();

    let mut majorities = Majorities::new(nodes.len());
    let mut windows = Vec::new();
    let mut later = disruptions.iter().peekable();
    let mut active = Vec::new();
    for now in times {
        active.extend(std::iter::from_fn(|| later.next_if(|disruption| disruption.span.from <= now)));
        // A fault without a duration still ends a window, so each time is recorded before and after its faults end.
        windows.extend(record(&mut majorities, now, nodes, &active));
        active.retain(|disruption| now < disruption.until);
        windows.extend(record(&mut majorities, now, nodes, &active));
    }
    windows.extend(majorities.healthy().map(|(majority, from)| quorum::Window { majority, from, to: i64::MAX }));

    windows.sort_by_key(|window| (window.majority.count_ones(), window.majority));
    let names = |majority| indexes(majority).map(|index| nodes[index].as_str()).collect();
    windows.iter().map(|window| Window { majority: names(window.majority), from: window.from, to: window.to }).collect()
}

/// Records the state of the cluster under these disruptions.
fn record(
    majorities: &mut Majorities<i64>,
    now: i64,
    nodes: &[String],
    active: &[&Disruption<'_, '_>],
) -> Vec<quorum::Window<i64>> {
    let index = |name: &str| nodes.iter().position(|node| node == name);
    let mut healthy_voters = set_of(0..nodes.len());
    let mut unreachable: Vec<Nodes> = vec![0; nodes.len()];
    let mut outside = BTreeSet::new();

    for Disruption { span, affects_all, .. } in active {
        if span.outside().is_some_and(|period| period.contains(&now)) {
            outside.insert(&span.node);
        }
        if span.has(&[Effect::CutsLinks]) {
            for (from, to) in span.links().iter().filter_map(|[from, to]| index(from).zip(index(to))) {
                unreachable[from] |= set_of([to]);
            }
        } else if *affects_all {
            healthy_voters = 0;
        } else {
            let is_disabled =
                |node: &usize| Exemption::FaultInMajority.applies_if(span.node.as_deref() == Some(&nodes[*node]));
            healthy_voters &= !set_of((0..nodes.len()).filter(is_disabled));
        }
    }

    let members = nodes.len().saturating_sub(outside.len());
    majorities.record(now, Moment { members, healthy_voters, unreachable: &unreachable })
}

/// The voters between two times. `None` if they may have changed.
pub(crate) fn voters(nodes: &[String], disruptions: &[Disruption<'_, '_>], from: i64, to: i64) -> Option<Vec<String>> {
    let mut voters = nodes.to_vec();
    let removals = disruptions.iter().filter(|disruption| disruption.span.has(&[Effect::RemovesNode]));
    for Disruption { span, .. } in removals.filter(|removal| removal.span.from <= to && from <= removal.until) {
        span.outside().filter(|period| period.start <= from && to < period.end)?;
        voters.retain(|node| span.node.as_deref() != Some(node));
    }
    Some(voters)
}

/// Since when there has always been a healthy majority. That is `time` itself if there is none.
pub(crate) fn healthy_since(windows: &[Window<'_>], time: i64) -> i64 {
    let mut since = time;
    while let Some(window) = windows.iter().find(|window| window.from < since && since <= window.to) {
        since = window.from;
    }
    since
}
