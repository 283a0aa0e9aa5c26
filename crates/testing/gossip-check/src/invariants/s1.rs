//! Invariant S1, lease exclusivity from the holders' point of view:
//! no two workers rely on the same shard at the same time.
//!
//! A holder relies on its lease from the response until `:believed-until`,
//! or until it sends a request that ends the lease. Times are on the recorder's clock.
//! A critical section is work done in that interval, and must not overlap another holder's section or interval.
//! A section counts only up to its own `:believed-until`: later work is at the holder's risk.
//!
//! The check is skipped if clock rates exceeded the drift margin.
//! The intervals may then overlap, and only the fence (invariant S2) protects the shard.

use crate::facts::Facts;
use crate::facts::leases::Lease;
use crate::findings::Tally;
use crate::history::{Name, name, seconds};
use crate::rules::Rule;

pub(super) fn check(facts: &Facts<'_>) -> Tally {
    let mut tally = Tally::default();
    for (shard, leases) in facts.leases.iter().filter(|_| facts.rates_are_sane) {
        let mut intervals = beliefs_in(leases);
        intervals.extend(sections(facts, shard));
        interval_overlaps(facts, shard, intervals, &mut tally);
    }
    tally
}

/// An interval of real time, in nanoseconds on the recorder's clock.
struct Interval<'a> {
    from: i64,
    to: i64,
    fence: Option<i64>,
    worker: Name<'a>,
    is_section: bool,
    at: usize,
}

impl Interval<'_> {
    fn of_one_lease(&self, other: &Self) -> bool {
        self.fence == other.fence && self.worker == other.worker
    }

    fn text(&self) -> String {
        let fence = self.fence.map_or_else(|| "none".to_owned(), |f| f.to_string());
        let what = if self.is_section { "was in a critical section with" } else { "believed it held" };
        format!("{} {what} fence {fence}", self.worker)
    }
}

/// Intervals of different leases must be disjoint. It suffices to compare each with the earlier interval that ends
/// last: if that belongs to the same lease, any other overlap has already been reported against it.
fn interval_overlaps(facts: &Facts<'_>, shard: &str, mut intervals: Vec<Interval<'_>>, tally: &mut Tally) {
    intervals.sort_by_key(|i| (i.from, i.to));
    let mut reach: Option<&Interval<'_>> = None;
    for b in &intervals {
        if let Some(a) = reach.filter(|a| !a.of_one_lease(b)) {
            let violation = (b.from < a.to).then(|| {
                let (from, until) = (seconds(b.from), seconds(a.to));
                let message = format!("shard {shard}: {} from {from}, but {} until {until}", b.text(), a.text());
                facts.violation(message, [a.at, b.at])
            });
            let rule = if a.is_section || b.is_section { Rule::OverlappingSection } else { Rule::OverlappingBeliefs };
            tally.add(rule, violation);
        }
        if reach.is_none_or(|a| a.to <= b.to) {
            reach = Some(b);
        }
    }
}

fn beliefs_in<'a>(leases: &[Lease<'a>]) -> Vec<Interval<'a>> {
    let mut beliefs = Vec::new();
    for lease in leases {
        for (from, to, call) in lease.beliefs() {
            let worker = lease.worker.clone();
            beliefs.push(Interval { from, to, fence: Some(lease.fence), worker, is_section: false, at: call.at });
        }
    }
    beliefs
}

fn sections<'a>(facts: &Facts<'a>, shard: &str) -> Vec<Interval<'a>> {
    let calls = facts.by_shard.get(shard).map(Vec::as_slice).unwrap_or_default();
    let mut sections = Vec::new();
    for call in facts.shard_calls(calls).filter(|c| c.f() == "section" && c.ok()) {
        let span = (call.output_int("entered"), call.output_int("left"));
        let until = call.output_int("believed-until").unwrap_or(i64::MAX);
        if let (Some(from), Some(to)) = (span.0, span.1.map(|left| left.min(until)))
            && from < to
        {
            let worker = call.output("worker").map(name).unwrap_or_default();
            sections.push(Interval {
                from,
                to,
                fence: call.output_int("fence"),
                worker,
                is_section: true,
                at: call.at,
            });
        }
    }
    sections
}
