//! One picture of the whole run: each node's faults and leadership, the acknowledged writes, and the violations.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::escape;
use super::scale::{GUTTER, Scale, WIDTH};
use crate::availability::is_acknowledged_write;
use crate::facts::Facts;
use crate::facts::leaders::terms;
use crate::faults::Effect;
use crate::faults::spans::Span;
use crate::history::{Name, seconds};
use crate::judge::Verdict;
use crate::report::excerpt::describe;

/// The height of one row of a node's lane, and of the plot of writes.
const ROW: f64 = 9.0;
const PLOT: f64 = 70.0;
/// The number of bars in the plot of writes.
const BARS: usize = 200;
/// Shorter outages are not highlighted, in nanoseconds.
const SHORTEST_OUTAGE: i64 = 1_000_000_000;

/// The style of a fault is that of its first effect in this list: row, CSS class and legend.
/// Faults in different rows may overlap.
const STYLES: [(Effect, usize, &str, &str); 11] = [
    (Effect::RemovesNode, 0, "removed", "removed"),
    (Effect::LosesData, 0, "lost", "power loss"),
    (Effect::StopsNode, 0, "killed", "killed"),
    (Effect::PausesNode, 0, "paused", "paused"),
    (Effect::InterruptsNode, 0, "paused", "interrupted"),
    (Effect::RestartsNode, 0, "restarted", "restarted"),
    (Effect::CutsLinks, 1, "partitioned", "partitioned"),
    (Effect::NarrowsLinks, 1, "narrow", "narrow links"),
    (Effect::DisruptsClients, 2, "clients", "client fault"),
    (Effect::SlowsSyncs, 3, "slow", "slow syncs"),
    (Effect::SkewsClocks, 4, "skewed", "clock skew"),
];

fn style(span: &Span<'_>) -> (usize, &'static str, &'static str) {
    let found = STYLES.iter().find(|(effect, ..)| span.has(&[*effect]));
    found.map_or((2, "other", "other fault"), |&(_, row, class, legend)| (row, class, legend))
}

struct Picture {
    svg: String,
    scale: Scale,
    /// The top of the next lane.
    y: f64,
}

pub(super) fn overview(nodes: &[String], verdict: &Verdict, facts: &Facts<'_>, spans: &[Span<'_>]) -> String {
    let mut picture = Picture { svg: String::new(), scale: Scale::new(facts.ops), y: 4.0 };
    picture.violations(verdict);

    let terms = terms(facts.ops);
    let mut nodes: Vec<Name<'_>> = nodes.iter().map(Name::from).collect();
    let seen = spans.iter().filter_map(|span| span.node.clone()).chain(terms.iter().map(|term| term.leader.clone()));
    let unlisted: BTreeSet<Name<'_>> = seen.filter(|node| !nodes.contains(node)).collect();
    nodes.extend(unlisted);

    let rows: BTreeSet<usize> = spans.iter().filter(|span| span.node.is_some()).map(|span| style(span).0).collect();
    for node in &nodes {
        let top = picture.lane(node, ROW * (rows.len().max(1) + 1) as f64);
        for term in terms.iter().filter(|term| term.leader == *node) {
            picture.bar(
                "leader",
                (term.from, term.to),
                (top, ROW - 1.0),
                &format!("{node} leads in term {}", term.term),
            );
        }
        for span in spans.iter().filter(|span| span.node.as_ref() == Some(node)) {
            picture.fault(span, top + ROW * (1 + rows.range(..style(span).0).count()) as f64);
        }
    }

    for (name, is_of_scanners) in [("workers", false), ("scanners", true)] {
        let is_own = |span: &&Span<'_>| span.has(&[Effect::DisruptsScanners]) == is_of_scanners;
        let own: Vec<&Span<'_>> = spans.iter().filter(|span| span.node.is_none()).filter(is_own).collect();
        if !own.is_empty() {
            let top = picture.lane(name, ROW + 2.0);
            own.iter().for_each(|span| picture.fault(span, top + 1.0));
        }
    }
    picture.writes(verdict, facts);

    let Picture { mut svg, scale, y } = picture;
    scale.axis(&mut svg, y + 10.0);
    let unknown = if terms.is_empty() { " This history does not record the leader." } else { "" };
    format!(
        "<h2>The whole run</h2>\n<svg class=\"timeline overview\" viewBox=\"0 0 {WIDTH} {:.0}\" role=\"img\">{svg}</svg>\n\
         <p class=legend>{}<br><small>Point at a bar for details.{unknown}</small></p>\n",
        y + 16.0,
        legend(spans)
    )
}

fn legend(spans: &[Span<'_>]) -> String {
    let faults: BTreeSet<_> = spans.iter().map(style).collect();
    let faults = faults.into_iter().map(|(_, class, legend)| (class, legend));
    let writes = [("writes", "acknowledged writes"), ("outage", "none for 1 s or more")];
    let entry = |(class, legend)| format!("<span><i class={class}></i>{legend}</span> ");
    [("leader", "leader")].into_iter().chain(faults).chain(writes).map(entry).collect()
}

impl Picture {
    /// Adds a labelled lane, and returns its top.
    fn lane(&mut self, name: &str, height: f64) -> f64 {
        let top = self.y;
        self.y += height + 5.0;
        self.bar("lane", (i64::MIN, i64::MAX), (top, height), name);
        let _ = write!(self.svg, "<text x=\"6\" y=\"{:.0}\">{}</text>", top + height / 2.0 + 4.0, escape(name));
        top
    }

    fn bar(&mut self, class: &str, (from, to): (i64, i64), (y, height): (f64, f64), title: &str) {
        let (x, width) = self.scale.stretch(from, to);
        let _ = write!(
            self.svg,
            "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\"><title>{}</title></rect>",
            escape(title)
        );
    }

    fn fault(&mut self, span: &Span<'_>, y: f64) {
        self.bar(style(span).1, (span.from, span.to), (y, ROW - 1.0), &describe(std::slice::from_ref(span)));
    }

    /// One lane for each violated invariant.
    fn violations(&mut self, verdict: &Verdict) {
        let ids: BTreeSet<&str> = verdict.violations().map(|(id, _)| id.id()).collect();
        for id in ids {
            let top = self.lane(&format!("{id} violated"), ROW + 2.0);
            let own =
                verdict.violations().enumerate().filter(|(_, (of, found))| of.id() == id && !found.ops.is_empty());
            self.scale.marks(&mut self.svg, own.collect(), top + 1.0);
        }
    }

    fn writes(&mut self, verdict: &Verdict, facts: &Facts<'_>) {
        let top = self.lane("writes", PLOT);
        for outage in verdict.availability.outages.iter().filter(|outage| outage.length() >= SHORTEST_OUTAGE) {
            let title = format!("no write was acknowledged for {}", seconds(outage.length()));
            self.bar("outage", (outage.from, outage.to), (top, PLOT), &title);
        }

        let (start, end) = self.scale.range();
        let step = end.saturating_sub(start) / BARS as i64 + 1;
        let mut counts = [0u32; BARS];
        for time in facts.calls.iter().filter(|call| is_acknowledged_write(call)).filter_map(|call| call.end_time()) {
            counts[((time.saturating_sub(start) / step) as usize).min(BARS - 1)] += 1;
        }

        // The final phase is not rate-limited. A scale that fits it would flatten the rest of the run.
        let mut sorted: Vec<u32> = counts.into_iter().filter(|count| *count > 0).collect();
        sorted.sort_unstable();
        let Some(&highest) = sorted.last() else { return };
        let full = highest.min(sorted[sorted.len() * 9 / 10] * 3 / 2);

        let rate = |count: u32| f64::from(count) * 1e9 / step as f64;
        for (bar, &count) in (0..).zip(&counts).filter(|(_, count)| **count > 0) {
            let height = (PLOT * f64::from(count.min(full)) / f64::from(full)).max(1.0);
            let from = start + bar * step;
            let title = format!("{:.0} writes per second at {}", rate(count), seconds(from));
            self.bar("writes", (from, from.saturating_add(step)), (top + PLOT - height, height), &title);
        }

        let (x, y) = (GUTTER - 4.0, top + 9.0);
        let _ = write!(
            self.svg,
            "<text class=\"axis\" text-anchor=\"end\" x=\"{x}\" y=\"{y:.0}\">{:.0}/s</text>",
            rate(full)
        );
    }
}
