//! Each shard's timeline: leases as granted and as seen by their holders,
//! with critical sections, faults and violations.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::fmt::Write as _;

use super::escape;
use super::scale::{Scale, WIDTH};
use crate::facts::Facts;
use crate::facts::leases::Lease;
use crate::guarantees::Invariant;
use crate::history::{Name, seconds};
use crate::judge::Violation;

const LANE: f64 = 18.0;

/// The maximum number of shards drawn.
const MAX_SHARDS: usize = 100;
/// The number of timelines that start expanded.
const MAX_EXPANDED: usize = 10;
/// The height of the strip above the lanes that holds the violations' markers.
const MARKS: f64 = 12.0;
/// The maximum number of bars per shard.
const MAX_BARS: usize = 2000;

/// The input of the timelines.
pub(super) struct TimelineInput<'s, 'a> {
    pub(super) facts: &'s Facts<'a>,
    /// The periods with a fault, in nanoseconds.
    pub(super) faults: &'s [(i64, i64)],
    /// The violations in page order, with their invariant ids.
    pub(super) violations: &'s [(Invariant, &'s Violation)],
}

struct Bar {
    lane: usize,
    from: f64,
    to: f64,
    class: String,
    title: String,
    label: String,
}

/// One drawing for each shard that was ever leased, first those with violations, and then the most contended.
pub(super) fn timelines(input: &TimelineInput<'_, '_>) -> String {
    let clock = LeaseClock::new(input.facts);
    let marked = marked_shards(input);
    let mut shards: Vec<(&Name<'_>, &Vec<Lease<'_>>)> =
        input.facts.leases.iter().filter(|(_, l)| !l.is_empty()).collect();
    shards.sort_by_key(|(shard, leases)| (!marked.contains(shard.as_ref()), Reverse(leases.len()), *shard));
    let mut out = String::new();
    for (n, (shard, leases)) in shards.iter().take(MAX_SHARDS).enumerate() {
        let open = if n < MAX_EXPANDED { " open" } else { "" };
        let _ =
            write!(out, "<details{open}><summary>{} <small>{} leases</small></summary>", escape(shard), leases.len());
        out.push_str(&timeline(input, shard, leases, &clock));
        out.push_str("</details>\n");
    }
    if let Some(left_out) = shards.get(MAX_SHARDS..).filter(|left_out| !left_out.is_empty()) {
        let bad = left_out.iter().filter(|(shard, _)| marked.contains(shard.as_ref())).count();
        let _ = writeln!(out, "<p>{} more shards are not drawn, {bad} of them with violations.</p>", left_out.len());
    }
    out
}

/// Shards that a violation's ops touch.
fn marked_shards(input: &TimelineInput<'_, '_>) -> BTreeSet<String> {
    let by_index: HashMap<u64, usize> = input
        .facts
        .calls
        .iter()
        .enumerate()
        .flat_map(|(i, c)| std::iter::once(c.invoke).chain(c.completion).map(move |op| (op.index, i)))
        .collect();
    let ops = input.violations.iter().flat_map(|(_, v)| &v.ops);
    let calls = ops.filter_map(|index| by_index.get(index)).map(|&i| &input.facts.calls[i]);
    calls.filter_map(|call| call.shard().map(Name::into_owned)).collect()
}

fn timeline(input: &TimelineInput<'_, '_>, shard: &str, leases: &[Lease<'_>], clock: &LeaseClock) -> String {
    let mut bars: Vec<Bar> = leases.iter().flat_map(|lease| lease_bars(lease, clock)).collect();
    bars.extend(section_bars(input.facts, shard));
    let left_out = bars.len().saturating_sub(MAX_BARS);
    bars.truncate(MAX_BARS);

    // The axis spans the shard's own life, which is often a small part of the run.
    let violations = violations_on(input, shard);
    let bar_ends = bars.iter().flat_map(|bar| [bar.from, bar.to]).map(|seconds| (seconds * 1e9) as i64);
    let scale = Scale::spanning(bar_ends.chain(violations.iter().map(|(_, (_, violation))| violation.time)));
    let (first, last) = scale.range();

    let lanes = if bars.iter().any(|b| b.lane == 2) { 3 } else { 2 };
    let height = lane_top(lanes + 1);
    let mut svg = format!("<svg class=\"timeline\" viewBox=\"0 0 {WIDTH} {height}\" role=\"img\">");
    for &(from, to) in input.faults.iter().filter(|(from, to)| *from < last && first < *to) {
        let (x, width) = scale.stretch(from, to);
        let _ = write!(svg, "<rect class=\"fault\" x=\"{x:.1}\" y=\"0\" width=\"{width:.1}\" height=\"{height:.0}\"/>");
    }
    for (lane, name) in ["granted", "believed", "sections"].iter().enumerate().take(lanes) {
        let _ = write!(svg, "<text class=\"lane\" x=\"0\" y=\"{:.0}\">{name}</text>", lane_top(lane) + 12.0);
    }

    for bar in &bars {
        draw(&mut svg, bar, &scale);
    }
    scale.axis(&mut svg, height - 4.0);
    scale.marks(&mut svg, violations, 1.0);
    svg.push_str("</svg>");

    if left_out > 0 {
        let _ = write!(svg, "<p>{left_out} later bars are not drawn.</p>");
    }
    svg
}

fn lane_top(lane: usize) -> f64 {
    MARKS + LANE * lane as f64
}

fn lease_bars(lease: &Lease<'_>, clock: &LeaseClock) -> Vec<Bar> {
    let Lease { fence, worker, .. } = lease;
    let class = format!("w{}", worker_color(worker));
    let mut bars = Vec::new();
    if let Some(granted) = lease.granted {
        let ended = lease.ended_at.map(super::nanos);
        let deadline = clock.real(lease.known_deadline);
        let to = ended.map_or(deadline, |e| e.min(deadline));
        let until = lease.known_deadline;
        let title =
            format!("fence {fence} of {worker}: granted at {granted} ms, deadline {until} ms of the lease clock");
        bars.push(Bar {
            lane: 0,
            from: clock.real(granted),
            to,
            class: class.clone(),
            title,
            label: fence.to_string(),
        });
    }
    for (from, to, call) in lease.beliefs() {
        let period = format!("from {} to {}", seconds(from), seconds(to));
        let title = format!("{worker} believed it held fence {fence} {period}, after op {}", call.invoke.index);
        let from = super::nanos(from);
        let to = super::nanos(to);
        bars.push(Bar { lane: 1, from, to, class: class.clone(), title, label: fence.to_string() });
    }
    bars
}

fn section_bars(facts: &Facts<'_>, shard: &str) -> Vec<Bar> {
    let places = facts.by_shard.get(shard).map(Vec::as_slice).unwrap_or_default();
    let sections = facts.shard_calls(places).filter(|c| c.f() == "section" && c.ok());
    sections
        .filter_map(|call| {
            let from = call.output_int("entered")?;
            let to = call.output_int("left")?;
            let worker = call.output("worker").map(crate::history::name).unwrap_or_default();
            let title = format!("{worker} was in a critical section from {} to {}", seconds(from), seconds(to));
            let class = format!("w{}", worker_color(&worker));
            Some(Bar { lane: 2, from: super::nanos(from), to: super::nanos(to), class, title, label: String::new() })
        })
        .collect()
}

fn draw(svg: &mut String, bar: &Bar, scale: &Scale) {
    let x = scale.x(bar.from);
    let y = lane_top(bar.lane);
    let width = (scale.x(bar.to) - x).max(1.0);
    let Bar { class, title, label, .. } = bar;
    let title = escape(title);
    let _ = write!(
        svg,
        "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{y:.0}\" width=\"{width:.1}\" height=\"{:.0}\"><title>{title}</title></rect>",
        LANE - 3.0
    );
    if width > 16.0 && !label.is_empty() {
        let _ = write!(svg, "<text class=\"fence\" x=\"{:.1}\" y=\"{:.0}\">{label}</text>", x + 3.0, y + 11.0);
    }
}

/// The violations that involve a call on the shard, with their numbers.
fn violations_on<'s>(input: &TimelineInput<'s, '_>, shard: &str) -> Vec<(usize, (Invariant, &'s Violation))> {
    let places = input.facts.by_shard.get(shard).map(Vec::as_slice).unwrap_or_default();
    let indices: BTreeSet<u64> = input
        .facts
        .shard_calls(places)
        .flat_map(|c| std::iter::once(c.invoke).chain(c.completion).map(|op| op.index))
        .collect();
    let numbered = input.violations.iter().copied().enumerate();
    numbered.filter(|(_, (_, violation))| violation.ops.iter().any(|op| indices.contains(op))).collect()
}

/// Picks one of eight colors from the worker's name, so that it is the same in every timeline.
fn worker_color(worker: &str) -> u32 {
    worker.bytes().fold(0u32, |sum, b| sum.wrapping_mul(31).wrapping_add(u32::from(b))) % 8
}

/// Maps the lease clock to real time. Each grant's response gives one point, and times between points are interpolated.
/// The mapping is monotonic, so leases that overlap on the lease clock overlap on the page.
struct LeaseClock {
    /// Milliseconds of the lease clock and seconds of real time, both ascending.
    known: Vec<(i64, f64)>,
}

impl LeaseClock {
    fn new(facts: &Facts<'_>) -> Self {
        let calls = facts.leases.values().flatten().flat_map(|l| l.answers.iter().chain(&l.renewals));
        let mut known: Vec<(i64, i64)> =
            calls.filter_map(|c| Some((c.output_int("granted")?, c.end_time()?))).collect();
        known.sort_unstable();
        known.dedup_by_key(|(clock, _)| *clock);
        let mut latest = i64::MIN;
        let raised = known.into_iter().map(|(clock, real)| {
            latest = latest.max(real);
            (clock, super::nanos(latest))
        });
        Self { known: raised.collect() }
    }

    /// Converts a lease clock time to seconds of real time.
    fn real(&self, clock: i64) -> f64 {
        let after = self.known.partition_point(|(known, _)| *known <= clock);
        let Some((from, real)) = after.checked_sub(1).map(|i| self.known[i]) else {
            return self.known.first().map_or(0.0, |(from, real)| real - millis(from - clock));
        };
        match self.known.get(after) {
            Some((to, next)) => real + (next - real) * millis(clock - from) / millis(to - from),
            None => real + millis(clock - from),
        }
    }
}

/// Converts milliseconds to seconds.
fn millis(ms: i64) -> f64 {
    ms as f64 / 1e3
}
