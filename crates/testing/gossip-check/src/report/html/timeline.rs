//! Each shard's timeline: leases as granted and as seen by their holders, with critical sections, faults and violations.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Write as _;

use super::escape;
use super::faults::Fault;
use crate::facts::Facts;
use crate::facts::leases::Lease;
use crate::history::Name;
use crate::judge::Violation;

const WIDTH: f64 = 1000.0;
const GUTTER: f64 = 90.0;
const LANE: f64 = 18.0;

/// The maximum number of shards drawn. Those with violations come first.
const MAX_SHARDS: usize = 100;
/// The number of timelines that start expanded.
const MAX_EXPANDED: usize = 10;
/// The width of a violation's label.
const MARK: f64 = 20.0;
/// The maximum number of bars per shard.
const MAX_BARS: usize = 2000;

/// The input of the timelines.
pub(super) struct TimelineInput<'s, 'a> {
    pub(super) facts: &'s Facts<'a>,
    pub(super) faults: &'s [Fault],
    /// The violations in page order, with their invariant ids.
    pub(super) violations: &'s [(&'static str, &'s Violation)],
}

struct Bar {
    lane: usize,
    from: f64,
    to: f64,
    class: String,
    title: String,
    label: String,
}

/// One drawing for each shard that was ever leased, those with violations first.
pub(super) fn timelines(input: &TimelineInput<'_, '_>) -> String {
    let scale = Scale::new(input.facts);
    let clock = LeaseClock::new(input.facts);
    let marked = marked_shards(input);
    let mut shards: Vec<(&Name<'_>, &Vec<Lease<'_>>)> =
        input.facts.leases.iter().filter(|(_, l)| !l.is_empty()).collect();
    shards.sort_by_key(|(shard, _)| (!marked.contains(shard.as_ref()), *shard));
    let mut out = String::new();
    for (n, (shard, leases)) in shards.iter().take(MAX_SHARDS).enumerate() {
        let open = if n < MAX_EXPANDED { " open" } else { "" };
        let _ =
            write!(out, "<details{open}><summary>{} <small>{} leases</small></summary>", escape(shard), leases.len());
        out.push_str(&timeline(input, shard, leases, &scale, &clock));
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

fn timeline(
    input: &TimelineInput<'_, '_>,
    shard: &str,
    leases: &[Lease<'_>],
    scale: &Scale,
    clock: &LeaseClock,
) -> String {
    let mut bars: Vec<Bar> = leases.iter().flat_map(|lease| lease_bars(lease, clock)).collect();
    bars.extend(section_bars(input.facts, shard));
    let left_out = bars.len().saturating_sub(MAX_BARS);
    bars.truncate(MAX_BARS);
    let lanes = if bars.iter().any(|b| b.lane == 2) { 3 } else { 2 };
    let height = LANE * (lanes as f64 + 1.0) + 6.0;
    let mut svg = format!("<svg class=\"timeline\" viewBox=\"0 0 {WIDTH} {height}\" role=\"img\">");
    for fault in input.faults {
        let (x, width) = scale.stretch(fault.from, fault.to);
        let title = escape(&fault.what);
        let _ = write!(
            svg,
            "<rect class=\"fault\" x=\"{x:.1}\" y=\"0\" width=\"{width:.1}\" height=\"{height:.0}\"><title>{title}</title></rect>"
        );
    }
    for (lane, name) in ["granted", "believed", "sections"].iter().enumerate().take(lanes) {
        let _ = write!(svg, "<text class=\"lane\" x=\"0\" y=\"{:.0}\">{name}</text>", lane_top(lane) + 12.0);
    }
    for bar in &bars {
        draw(&mut svg, bar, scale);
    }
    axis(&mut svg, scale, height - 4.0);
    marks(&mut svg, input, shard, scale, height);
    svg.push_str("</svg>");
    if left_out > 0 {
        let _ = write!(svg, "<p>{left_out} later bars are not drawn.</p>");
    }
    svg
}

fn lane_top(lane: usize) -> f64 {
    2.0 + LANE * lane as f64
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
        let title =
            format!("{worker} believed it held fence {fence} from {from} to {to} ns, after op {}", call.invoke.index);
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
            let title = format!("{worker} was in a critical section from {from} to {to} ns");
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

fn axis(svg: &mut String, scale: &Scale, y: f64) {
    for step in 0..=10 {
        let seconds = scale.from + (scale.to - scale.from) * f64::from(step) / 10.0;
        let _ = write!(svg, "<text class=\"axis\" x=\"{:.1}\" y=\"{y:.0}\">{seconds:.1}s</text>", scale.x(seconds));
    }
}

/// Draws a line for each violation on the shard, linked to its trace. Violations whose labels would overlap share one
/// line.
fn marks(svg: &mut String, input: &TimelineInput<'_, '_>, shard: &str, scale: &Scale, height: f64) {
    let places = input.facts.by_shard.get(shard).map(Vec::as_slice).unwrap_or_default();
    let indices: BTreeSet<u64> = input
        .facts
        .shard_calls(places)
        .flat_map(|c| std::iter::once(c.invoke).chain(c.completion).map(|op| op.index))
        .collect();
    let touching = (0..input.violations.len())
        .filter(|&n| input.violations[n].1.ops.iter().any(|op| indices.contains(op)))
        .map(|n| (scale.x(super::nanos(input.violations[n].1.time)), n));
    let mut marks: Vec<(f64, usize)> = touching.collect();
    marks.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
    let mut rest = &marks[..];
    while let Some(&(x, n)) = rest.first() {
        let near = rest.partition_point(|(other, _)| *other < x + MARK);
        rest = &rest[near..];
        let (id, violation) = input.violations[n];
        let title = escape(&violation.message);
        let more = if near > 1 { format!(" (and {} more here)", near - 1) } else { String::new() };
        let _ = write!(
            svg,
            "<a href=\"#violation-{n}\"><line class=\"violation\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"0\" y2=\"{height:.0}\"><title>{id}: \
             {title}{more}</title></line><text class=\"violation\" x=\"{:.1}\" y=\"11\">{id}</text></a>",
            x + 3.0
        );
    }
}

/// Picks one of eight colors from the worker's name, so that it is the same in every timeline.
fn worker_color(worker: &str) -> u32 {
    worker.bytes().fold(0u32, |sum, b| sum.wrapping_mul(31).wrapping_add(u32::from(b))) % 8
}

/// Maps the recorder's time, in seconds, to x coordinates.
struct Scale {
    from: f64,
    to: f64,
}

impl Scale {
    fn new(facts: &Facts<'_>) -> Self {
        let times = facts.ops.iter().map(|op| op.time);
        let from = times.clone().min().unwrap_or(0);
        let to = times.max().unwrap_or(0);
        Self { from: super::nanos(from), to: super::nanos(to.max(from + 1)) }
    }

    fn x(&self, seconds: f64) -> f64 {
        let share = ((seconds - self.from) / (self.to - self.from)).clamp(0.0, 1.0);
        GUTTER + share * (WIDTH - GUTTER - 40.0)
    }

    fn stretch(&self, from: i64, to: i64) -> (f64, f64) {
        let x = self.x(super::nanos(from));
        (x, (self.x(super::nanos(to)) - x).max(1.0))
    }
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
