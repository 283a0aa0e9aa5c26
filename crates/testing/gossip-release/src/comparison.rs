//! What is new since an earlier night. The comparison changes no verdict.

use std::collections::BTreeSet;

use crate::counts;
use crate::environment::{self, Facts};
use crate::results::Results;
use crate::rows::{self, Row, Verdict};
use crate::settings::{Part, Purpose};

/// A figure has risen if it exceeds the earlier one by both amounts. Smaller changes occur between any two nights.
struct Tolerance {
    percent: f64,
    absolute: f64,
}

const OUTAGE_MS: Tolerance = Tolerance { percent: 25.0, absolute: 500.0 };
const PART_SECONDS: Tolerance = Tolerance { percent: 25.0, absolute: 60.0 };
const COST: Tolerance = Tolerance { percent: 5.0, absolute: 0.0 };

impl Tolerance {
    fn is_exceeded(&self, before: f64, now: f64) -> bool {
        now - before > self.absolute.max(before * self.percent / 100.0)
    }
}

/// The section of the summary.
pub(crate) fn section(earlier: &Results, rows: &[Row], facts: &Facts, purpose: Purpose) -> String {
    let mut lines = Vec::new();
    for part in Part::ALL {
        let nights = Nights { part, before: executed(part, &earlier.rows), now: executed(part, rows) };
        lines.extend(nights.new_failures());
        match (nights.before.is_empty(), nights.now.is_empty()) {
            (true, true) => {}
            (true, false) => lines.push(format!("not compared: part {} did not run then", part.name())),
            (false, true) => lines.push(format!("lost coverage: part {} did not run", part.name())),
            (false, false) => {
                lines.extend(nights.longer_outage(counts::HEALTHY_OUTAGE_MS, "outage with a healthy majority"));
                lines.extend(nights.longer_outage(counts::OUTAGE_MS, "outage"));
                lines.extend(nights.now.iter().filter_map(|row| nights.higher_cost(row)));

                // Each night has other runs, so their time and coverage always differ.
                let rotates = purpose == Purpose::Nightly && Part::WITH_CLUSTER.contains(&part);
                if !rotates {
                    lines.extend(longer_time(part, &earlier.facts, facts));
                    lines.extend(nights.lost_coverage());
                }
            }
        }
    }
    if lines.is_empty() {
        lines.push("no new failure, longer outage, higher cost or lost coverage".into());
    }

    let fact = |name| earlier.facts.get(name).unwrap_or("unknown");
    if earlier.facts.get(environment::ENDED).is_none() {
        lines.push("that night did not finish".into());
    }
    if facts.get(environment::SIZES) != Some(fact(environment::SIZES)) {
        lines.push(format!("that night had other sizes: {}", fact(environment::SIZES)));
    }

    let title =
        format!("New since commit {:.12}, master seed {}", fact(environment::COMMIT), fact(environment::MASTER_SEED));
    rows::list(&title, &lines)
}

fn executed(part: Part, rows: &[Row]) -> Vec<&Row> {
    rows.iter().filter(|row| row.part == part && row.verdict != Verdict::Skipped).collect()
}

fn longer_time(part: Part, before: &Facts, now: &Facts) -> Option<String> {
    let before = before.seconds(part)?;
    let now = now.seconds(part)?;
    let has_risen = PART_SECONDS.is_exceeded(before as f64, now as f64);
    has_risen.then(|| format!("higher cost: part {} took {now} s, up from {before} s", part.name()))
}

/// One part's rows of both nights.
struct Nights<'a> {
    part: Part,
    before: Vec<&'a Row>,
    now: Vec<&'a Row>,
}

impl Nights<'_> {
    fn new_failures(&self) -> impl Iterator<Item = String> {
        let is_new = |row: &Row| !self.before.iter().any(|earlier| is_same_failure(earlier, row));
        let new = self.now.iter().filter(move |row| row.is_problem() && is_new(row));
        new.map(|row| format!("new failure: {}", row.describe()))
    }

    fn longer_outage(&self, count: &str, title: &str) -> Option<String> {
        let part = self.part.name();
        let (now, row) = rows::highest(count, self.now.iter().copied())?;
        let Some((before, _)) = rows::highest(count, self.before.iter().copied()) else {
            return Some(format!("not compared: part {part} measured no {title} then"));
        };
        let has_risen = OUTAGE_MS.is_exceeded(before as f64, now as f64);
        has_risen.then(|| {
            format!("longer {title}: {now} ms, up from {before} ms: {part}, {} under {}", row.what, row.nemesis)
        })
    }

    fn higher_cost(&self, row: &Row) -> Option<String> {
        let now = row.value(counts::COST)?;
        let earlier = self.before.iter().find(|earlier| earlier.what == row.what);
        let Some(before) = earlier.and_then(|earlier| earlier.value(counts::COST)) else {
            return Some(format!("not compared: {} was not measured then", row.what));
        };
        COST.is_exceeded(before, now).then(|| format!("higher cost: {} {now}, up from {before}", row.what))
    }

    fn lost_coverage(&self) -> Option<String> {
        let lost: Vec<&str> = covered(&self.before).difference(&covered(&self.now)).copied().collect();
        (!lost.is_empty()).then(|| format!("lost coverage: part {}: {}", self.part.name(), lost.join(", ")))
    }
}

/// The note has the cause only if the row lists no failed guarantee. Otherwise it has details that vary with the seed.
fn is_same_failure(earlier: &Row, row: &Row) -> bool {
    let is_same_test = earlier.what == row.what && earlier.nemesis == row.nemesis;
    let has_same_cause = match row.failures().next() {
        Some(_) => earlier.failures().eq(row.failures()),
        None => earlier.note == row.note,
    };
    is_same_test && earlier.verdict == row.verdict && has_same_cause
}

/// The names of what the passing rows tested, apart from what rotates with the master seed.
fn covered<'a>(rows: &[&'a Row]) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for row in rows.iter().filter(|row| !row.is_problem()) {
        if Part::WITH_CLUSTER.contains(&row.part) {
            let counted = row.counts().filter(|(name, count)| *count > 0 && counts::is_coverage(name));
            names.extend(counted.map(|(name, _)| name));
            names.insert(row.nemesis.as_str());
        } else if row.part != Part::CargoMutants {
            names.insert(row.what.as_str());
        }
    }
    names
}
