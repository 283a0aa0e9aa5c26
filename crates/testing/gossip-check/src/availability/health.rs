//! When each node was seen to serve after a fault, and how much time slow disks and narrow links can have cost.

use std::collections::HashMap;
use std::time::Duration;

use super::is_acknowledged_write;
use crate::allowances::{Allowance, Exemption};
use crate::bounds::{Bound, Excuse, Faults};
use crate::facts::is_fresh;
use crate::faults::spans::{Span, spans};
use crate::faults::{Effect, LARGE_WRITE};
use crate::history::{Call, Name, Op, Value, duration, name, nanos};
use crate::periods::Periods;

/// A longer time between two probes says too little about a recovery, in nanoseconds.
const LONGEST_GAP: i64 = 5_000_000_000;

/// A call that shows the state of one node.
pub(crate) struct Probe<'a> {
    pub(crate) call: Call<'a>,
    pub(crate) end: i64,
    /// The log index up to which the node served. `None` if it did not respond, or knew no leader.
    pub(crate) index: Option<i64>,
}

pub(crate) struct Health<'a> {
    pub(crate) spans: Vec<Span<'a>>,
    /// When any node had a fault that [`impairs`] it.
    disturbed: Periods,
    /// When any node had a fault that [`disables`] it.
    disabled: Periods,
    /// Each node's probes, in order of invocation.
    probes: HashMap<Name<'a>, Vec<Probe<'a>>>,
    /// For the time of each acknowledgement, the highest log index acknowledged until then.
    committed: Vec<(i64, i64)>,
    pub(crate) large_writes: Vec<Call<'a>>,
    /// By how much the nodes' election timeout exceeds the default.
    extra_election_timeout: Duration,
}

impl<'a> Health<'a> {
    pub(crate) fn new(ops: &'a [Op], calls: &[Call<'a>], extra_election_timeout: Duration) -> Self {
        let mut probes: HashMap<Name<'a>, Vec<Probe<'a>>> = HashMap::new();
        for (node, probe) in calls.iter().filter_map(probe) {
            probes.entry(node).or_default().push(probe);
        }
        let acknowledged = calls.iter().filter(|call| is_acknowledged_write(call)).filter_map(|call| call.completion);
        let index = |op: &Op| op.ext.get("log").and_then(|log| log.get("index")?.as_i64()).unwrap_or(0);
        let mut committed: Vec<(i64, i64)> = acknowledged.map(|op| (op.time, index(op))).collect();
        committed.sort_unstable();
        let mut highest = 0;
        for (_, index) in &mut committed {
            highest = highest.max(*index);
            *index = highest;
        }
        let large_writes = calls.iter().filter(|call| call.f() == LARGE_WRITE && !call.failed()).copied().collect();
        let spans = spans(ops);
        let disturbed = spans.iter().filter(|span| impairs(span)).map(|span| (span.from, span.to)).collect();
        let disabled = spans.iter().filter(|span| disables(span)).map(|span| (span.from, span.to)).collect();
        Health { spans, disturbed, disabled, probes, committed, large_writes, extra_election_timeout }
    }

    /// The basis for [`Bound::under`]: no fault, but this cluster's election timeout.
    pub(crate) fn no_faults(&self) -> Faults<'static> {
        Faults { extra_election_timeout: self.extra_election_timeout, ..Faults::default() }
    }

    /// A bound on fast disks and links, in nanoseconds.
    pub(crate) fn usual(&self, bound: Bound) -> i64 {
        nanos(bound.under(&self.no_faults()))
    }

    /// How much longer than by default a change of leader may take, in nanoseconds.
    pub(crate) fn extra_election_time(&self) -> i64 {
        nanos(self.extra_election_timeout * Excuse::ElectionTimeouts.amount())
    }

    /// The probes of the span's node that began after its end.
    pub(crate) fn probes_after(&self, span: &Span<'a>) -> &[Probe<'a>] {
        let probes = span.node.as_ref().and_then(|node| self.probes.get(node)).map_or(&[][..], Vec::as_slice);
        &probes[probes.partition_point(|probe| probe.call.time() < span.to)..]
    }

    /// Whether no node had a fault between these times.
    pub(crate) fn is_undisturbed(&self, from: i64, to: i64) -> bool {
        !Exemption::AnyFault.applies_if(self.disturbed.overlap(from, to))
    }

    /// The highest log index that was acknowledged at this time.
    pub(crate) fn committed(&self, time: i64) -> i64 {
        self.committed[..self.committed.partition_point(|(at, _)| *at <= time)].last().map_or(0, |(_, index)| *index)
    }

    /// When the span's node was first seen to serve everything that was acknowledged before the fault ended.
    pub(crate) fn serves_again(&self, span: &Span<'a>) -> Option<i64> {
        self.first_serves(span, self.committed(span.to))
    }

    /// When the span's node was first seen to serve this log index, after the fault ended.
    fn first_serves(&self, span: &Span<'a>, index: i64) -> Option<i64> {
        self.probes_after(span).iter().find(|probe| probe.index >= Some(index)).map(|probe| probe.end)
    }

    /// From when the span's node counts towards a majority again. A node that was removed returns as a learner, and
    /// votes only after it has applied its promotion. The service's reports can only shorten that time.
    pub(crate) fn votes_from(&self, span: &Span<'a>) -> i64 {
        if !span.has(&[Effect::RemovesNode]) {
            return span.to;
        }

        // The leader promotes a node only after it has heard that the node caught up.
        let caught_up = self.serves_again(span).unwrap_or(i64::MAX);
        let promoted = self.disabled.end_of_gap(caught_up, nanos(Excuse::Promotion.length()));
        let later = self.committed.partition_point(|(time, _)| *time < promoted);
        // After a stall, the promotion is committed together with this write, and the node learns of both later.
        let applied = |&(time, index): &(i64, i64)| Some(self.first_serves(span, index)?.max(time));
        let observed = self.committed.get(later).and_then(applied).unwrap_or(i64::MAX);

        // Any fault may interrupt the transfer of the data, or the commit of the promotion.
        let latest = self.disturbed.end_of_gap(span.to, Allowance::Joining.nanos());
        observed.min(latest)
    }

    /// The time between `from` and `to` that narrow links need for the large writes that were in flight after `since`.
    pub(crate) fn transfer_time(&self, since: i64, from: i64, to: i64) -> Duration {
        let of_write = |write: &Call<'_>, rate: i64| {
            let bytes = write.input("bytes")?.as_i64()?.max(0);
            let needed = bytes.saturating_mul(Allowance::TransferMargin.amount() * 1_000_000_000) / rate;
            // An unanswered write may still be on its way.
            let remaining = if write.ok() { 0 } else { needed };
            let end = write.end_time().unwrap_or(i64::MAX).saturating_add(remaining);
            (write.time() < to && since < end).then_some(needed)
        };
        let of_step = |step: &[Span<'_>]| {
            let span = step.first()?;
            let rate = span.link_rate()?;
            let needed =
                self.large_writes.iter().filter_map(|write| of_write(write, rate)).fold(0, i64::saturating_add);
            let narrow_for = span.to.min(to).saturating_sub(span.from.max(from));
            Some(narrow_for.clamp(0, needed))
        };
        duration(self.spans.chunk_by(|a, b| a.op.index == b.op.index).filter_map(of_step).sum())
    }

    /// The time between `from` and `to` that a sequence of `syncs` syncs can have lost
    /// on the slowest disk of these nodes.
    pub(crate) fn disk_time(&self, nodes: &[&str], syncs: u32, from: i64, to: i64) -> Duration {
        let lost = |span: &Span<'_>| {
            let delay = span.sync_delay()?;
            // A sync that is in progress outlasts the fault.
            let slow_for = span.to.saturating_add(delay).min(to).saturating_sub(span.from.max(from));
            Some(slow_for.clamp(0, i64::from(syncs) * delay))
        };
        let of_node =
            |node: &&str| self.spans.iter().filter(|span| span.node.as_deref() == Some(node)).filter_map(lost).sum();
        duration(nodes.iter().map(of_node).max().unwrap_or(0))
    }

    /// The time from the span's end until its node served again.
    /// `None` if the node had another fault first, or was not probed for a long time.
    pub(super) fn recovery_time(&self, span: &Span<'a>) -> Option<i64> {
        let serves = self.serves_again(span)?;
        let ends = self.probes_after(span).iter().map(|probe| probe.end);
        let last_probe = ends.take_while(|end| *end != serves).last().unwrap_or(span.to);
        let is_disturbed = self.spans.iter().any(|other| impairs(other) && other.follows(span, serves));
        (!is_disturbed && serves.saturating_sub(last_probe) < LONGEST_GAP).then(|| serves.saturating_sub(span.to))
    }
}

/// Whether the fault can keep its node from serving. Clock skew and duplicated requests cannot.
pub(crate) fn impairs(span: &Span<'_>) -> bool {
    let duplicates = span.op.value.get("how").and_then(Value::name) == Some("duplicate");
    span.node.is_some() && span.fault.effects() != [Effect::SkewsClocks] && !duplicates
}

/// Whether the fault suspends a bound for its node. Slow disks and narrow links only extend the bound, by
/// [`Health::disk_time`] and [`Health::transfer_time`].
pub(crate) fn disables(span: &Span<'_>) -> bool {
    impairs(span) && span.sync_delay().is_none() && span.link_rate().is_none()
}

fn probe<'a>(call: &Call<'a>) -> Option<(Name<'a>, Probe<'a>)> {
    let op = call.completion?;
    let asked = call.output("node");
    let (node, index) = match call.f() {
        "publish" if call.ok() => {
            let has_no_leader = op.value.get("leader").is_some_and(Value::is_nil);
            (asked, call.output_int("version").filter(|_| !has_no_leader))
        }
        "publish" | "read-view" if !call.ok() => (asked, None),
        "read-run" | "read-shard" if call.ok() && is_fresh(call) => (op.ext.get("node").or(asked), Some(i64::MAX)),
        _ if is_acknowledged_write(call) => (op.ext.get("node"), Some(i64::MAX)),
        _ => return None,
    };
    Some((name(node.filter(|node| !node.is_nil())?), Probe { call: *call, end: op.time, index }))
}
