//! The time axis that the overview and the timelines share.

use std::fmt::Write as _;

use super::{escape, nanos};
use crate::guarantees::Invariant;
use crate::history::Op;
use crate::judge::Violation;

pub(super) const WIDTH: f64 = 1000.0;
/// The space for the names of lanes.
pub(super) const GUTTER: f64 = 90.0;
/// The width and height of a violation's marker.
const MARK: f64 = 9.0;

/// Maps the recorder's time to x coordinates.
pub(super) struct Scale {
    from: i64,
    to: i64,
}

impl Scale {
    pub(super) fn new(ops: &[Op]) -> Self {
        Self::spanning(ops.iter().map(|op| op.time))
    }

    /// The shortest axis that has all these times, in nanoseconds.
    pub(super) fn spanning(times: impl Iterator<Item = i64> + Clone) -> Self {
        let from = times.clone().min().unwrap_or(0);
        Self { from, to: times.max().unwrap_or(0).max(from.saturating_add(1)) }
    }

    /// The first and last time, in nanoseconds.
    pub(super) fn range(&self) -> (i64, i64) {
        (self.from, self.to)
    }

    pub(super) fn x(&self, seconds: f64) -> f64 {
        let share = ((seconds - nanos(self.from)) / nanos(self.to.saturating_sub(self.from).max(1))).clamp(0.0, 1.0);
        GUTTER + share * (WIDTH - GUTTER - 20.0)
    }

    /// The x coordinate and width of an interval in nanoseconds.
    pub(super) fn stretch(&self, from: i64, to: i64) -> (f64, f64) {
        let x = self.x(nanos(from));
        (x, (self.x(nanos(to)) - x).max(1.5))
    }

    /// Labels up to twelve round times.
    pub(super) fn axis(&self, svg: &mut String, y: f64) {
        let length = self.to.saturating_sub(self.from);
        let mut steps = (6..18).flat_map(|power| [1, 2, 5].map(|factor| factor * 10i64.pow(power)));
        let step = steps.find(|step| length / step < 12).unwrap_or(i64::MAX);
        let round_times = (self.from / step..=self.to / step).map(|n| n * step);
        for time in round_times.filter(|time| self.from <= *time).map(nanos) {
            let x = self.x(time);
            let _ =
                write!(svg, "<text class=\"axis\" text-anchor=\"middle\" x=\"{x:.1}\" y=\"{y:.0}\">{time} s</text>");
        }
    }

    /// Draws a linked triangle for each numbered violation. Triangles that would overlap are merged.
    pub(super) fn marks(&self, svg: &mut String, mut violations: Vec<(usize, (Invariant, &Violation))>, y: f64) {
        violations.sort_by_key(|(_, (_, violation))| violation.time);
        let mut rest = &violations[..];
        while let Some(&(number, (id, violation))) = rest.first() {
            let x = self.x(nanos(violation.time));
            let near = rest.partition_point(|(_, (_, other))| self.x(nanos(other.time)) < x + MARK).max(1);
            rest = &rest[near..];
            let title = escape(&violation.message);
            let more = if near > 1 { format!(" (and {} more here)", near - 1) } else { String::new() };
            let _ = write!(
                svg,
                "<a href=\"#violation-{number}\"><path class=\"violation\" d=\"M{:.1} {y:.0}h{MARK}l-{} {MARK}z\">\
                 <title>{id}: {title}{more}</title></path></a>",
                x - MARK / 2.0,
                MARK / 2.0
            );
        }
    }
}
