//! The healthy majority of invariants A1 to A4.
//!
//! More than half of the members vote, reach each other, and have no fault that [`disables`] them.
//! Every node counts as a member unless it is certainly [outside](Span::outside).
//! All times are in nanoseconds.

use std::collections::BTreeSet;
use std::ops::Range;

use super::health::{Health, disables};
use crate::allowances::Exemption;
use crate::faults::Effect;
use crate::faults::spans::Span;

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

impl Disruption<'_, '_> {
    fn affects(&self, majority: &[&str]) -> bool {
        if self.span.has(&[Effect::CutsLinks]) {
            return self.span.links().iter().any(|link| link.iter().all(|node| majority.contains(&&node[..])));
        }
        self.affects_all || self.span.node.as_deref().is_some_and(|node| majority.contains(&node))
    }
}

/// The disruptions, in order of their start.
pub(crate) fn disruptions<'h, 'a>(health: &'h Health<'a>) -> Vec<Disruption<'h, 'a>> {
    let faults = health.spans.iter().filter(|span| disables(span));
    faults.map(|span| Disruption { span, until: health.votes_from(span), affects_all: false }).collect()
}

/// The windows that these disruptions leave. Those of different majorities overlap.
pub(crate) fn windows<'n>(nodes: &'n [String], disruptions: &[Disruption<'_, '_>]) -> Vec<Window<'n>> {
    let mut windows = Vec::new();
    for size in 1..=nodes.len() / 2 + 1 {
        let largest_cluster = 2 * size - 1;
        let periods = periods_without(nodes.len().saturating_sub(largest_cluster), disruptions);
        for window in subsets(nodes, size).iter().flat_map(|majority| windows_of(majority, disruptions)) {
            let parts = periods.iter().map(|period| period.start.max(window.from)..period.end.min(window.to));
            let overlapping = parts.filter(|part| part.start <= part.end);
            windows.extend(overlapping.map(|part| Window {
                majority: window.majority.clone(),
                from: part.start,
                to: part.end,
            }));
        }
    }
    windows
}

/// The periods in which no disruption affects these nodes.
fn windows_of<'n>(majority: &[&'n str], disruptions: &[Disruption<'_, '_>]) -> Vec<Window<'n>> {
    let mut windows = Vec::new();
    let mut from = i64::MIN;
    let affects =
        |disruption: &&Disruption<'_, '_>| Exemption::FaultInMajority.applies_if(disruption.affects(majority));
    for Disruption { span, until, .. } in disruptions.iter().filter(affects) {
        if from < span.from {
            windows.push(Window { majority: majority.to_vec(), from, to: span.from });
        }
        from = from.max(*until);
    }
    windows.push(Window { majority: majority.to_vec(), from, to: i64::MAX });
    windows
}

/// The periods in which at least `count` nodes were outside the cluster.
fn periods_without(count: usize, disruptions: &[Disruption<'_, '_>]) -> Vec<Range<i64>> {
    let absences: Vec<_> =
        disruptions.iter().filter_map(|Disruption { span, .. }| Some((&span.node, span.outside()?))).collect();
    let changes = absences.iter().flat_map(|(_, period)| [period.start, period.end]);
    let times = Vec::from_iter(changes.chain([i64::MIN, i64::MAX]).collect::<BTreeSet<i64>>());

    let mut periods: Vec<Range<i64>> = Vec::new();
    for (&from, &to) in times.iter().zip(&times[1..]) {
        let outside: BTreeSet<_> =
            absences.iter().filter(|(_, period)| period.contains(&from)).map(|(node, _)| node).collect();
        match periods.last_mut() {
            _ if outside.len() < count => {}
            Some(last) if last.end == from => last.end = to,
            _ => periods.push(from..to),
        }
    }
    periods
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

/// Every smallest majority of the nodes.
pub(crate) fn majorities(nodes: &[String]) -> Vec<Vec<&str>> {
    subsets(nodes, nodes.len() / 2 + 1)
}

fn subsets(nodes: &[String], size: usize) -> Vec<Vec<&str>> {
    let mut subsets: Vec<Vec<&str>> = vec![Vec::new()];
    for node in nodes {
        let with_node =
            subsets.iter().filter(|subset| subset.len() < size).map(|subset| [&subset[..], &[node.as_str()]].concat());
        subsets.extend(with_node.collect::<Vec<_>>());
    }
    subsets.retain(|subset| subset.len() == size);
    subsets
}
