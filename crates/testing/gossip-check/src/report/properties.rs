//! The rows of the report's table. The main properties are always listed, whether or not the run checked them.

use crate::guarantees::{Invariant, Property};
use crate::judge::{Check, Validity, Verdict};

/// The table begins with a row for each of these.
static FIRST_ROWS: [Invariant; 4] = [Invariant::S1, Invariant::S2, Invariant::S3, Invariant::S4];

pub(super) struct Row {
    pub(super) property: Property,
    /// `None` if the property was not checked.
    pub(super) status: Option<Validity>,
    pub(super) count: u64,
    /// The reason for the status, or a remark. May be empty.
    pub(super) note: String,
    /// How many anomalies fail the row, and since when. Empty unless it failed.
    pub(super) anomalies: String,
}

impl Row {
    pub(super) fn word(&self) -> &'static str {
        self.status.map_or("not checked", Validity::word)
    }
}

/// The ids of the main properties whose row says FAIL.
pub fn failed_properties(verdict: &Verdict) -> Vec<String> {
    let main = main_properties(verdict);
    main.iter().filter(|row| row.status == Some(Validity::False)).map(|row| row.property.id.to_owned()).collect()
}

/// The id and the count of each main property and each invariant whose status is PASS.
pub fn passed_checks(verdict: &Verdict) -> impl Iterator<Item = (&'static str, u64)> {
    let main = main_properties(verdict);
    let main = main.into_iter().filter(|row| row.status == Some(Validity::True));
    // Other checkers decide linearizability too, so only its row counts.
    let checks = verdict.checks.iter().filter(|check| check.id != Invariant::L);
    let passed = checks.filter(|check| status(check) == Some(Validity::True));
    main.map(|row| (row.property.id, row.count)).chain(passed.map(|check| (check.id.id(), check.count)))
}

/// The rows that every report has, and those of the run's other checks.
pub(super) fn table(verdict: &Verdict) -> [Vec<Row>; 2] {
    let first = FIRST_ROWS.iter().map(|id| row(verdict, Property::of(id)));
    let is_among_first = |row: &Row| row.property.invariants.iter().all(|id| FIRST_ROWS.contains(id));
    let remaining = main_properties(verdict).into_iter().filter(|row| !is_among_first(row));

    let others = Property::others(|id| verdict.check(id).is_some());
    [first.chain(remaining).collect(), others.map(|property| row(verdict, property)).collect()]
}

pub(super) fn linearizability(verdict: &Verdict) -> Row {
    row(verdict, Property::of(&Invariant::L))
}

fn main_properties(verdict: &Verdict) -> [Row; 8] {
    let mut main = Property::MAIN.map(|property| row(verdict, property));
    let of_scan = main.iter_mut().filter(|row| row.property.invariants == [Invariant::S9]);
    for (row, half) in of_scan.zip(&verdict.scan) {
        narrow_to_half(row, verdict, half);
    }
    main
}

fn status(check: &Check) -> Option<Validity> {
    let was_checked = match check.validity {
        Validity::True => check.count > 0,
        Validity::Unknown => check.required && (check.count > 0 || check.note.is_some()),
        Validity::False => true,
    };
    was_checked.then_some(check.validity)
}

fn row(verdict: &Verdict, property: Property) -> Row {
    let checks = property.invariants.iter().map(|&id| verdict.check(id));
    let count = checks.clone().flatten().map(|check| check.count).sum();
    let mut notes: Vec<String> = property.invariants.iter().filter_map(|&id| note(verdict, id)).collect();
    notes.dedup();

    // A property passes only if all its parts were checked.
    let parts: Vec<Option<Validity>> = checks.map(|check| check.and_then(status)).collect();
    let worst = parts.iter().flatten().copied().max();
    let status = worst.filter(|worst| *worst != Validity::True || !parts.contains(&None));
    let mut row = Row { property, status, count, note: notes.join("; "), anomalies: String::new() };

    let is_violated = verdict.findings().any(|finding| property.invariants.iter().any(|&id| finding.violates(id)));
    let undecided = verdict.checkers.iter().find(|checker| {
        checker.validity == Validity::Unknown && checker.guarantee.is_some_and(|id| property.invariants.contains(&id))
    });
    if is_violated {
        row.status = Some(Validity::False);
    } else if let Some(checker) = undecided.filter(|_| row.status != Some(Validity::Unknown)) {
        row.status = Some(Validity::Unknown);
        row.note = format!("{}: {}", checker.name, checker.detail);
    }
    row
}

/// The check's own note, or else why it has no result.
fn note(verdict: &Verdict, id: Invariant) -> Option<String> {
    let check = verdict.check(id);
    let own = check.and_then(|check| check.note.clone());
    if own.is_some() || matches!(check.and_then(status), Some(Validity::True | Validity::False)) {
        return own;
    }

    let has_stopped_early = verdict.linearizability().validity == Validity::False;
    let reason = match id {
        Invariant::S3 | Invariant::S4 | Invariant::S5 if has_stopped_early => {
            "no call tested it before the first violation in its run"
        }
        Invariant::S3 | Invariant::S4 | Invariant::S5 if verdict.has_unplaced_shards => {
            "no call tested it outside the runs that the replay left out"
        }
        Invariant::S9 => verdict.diagnostics.scan_skipped.as_deref().unwrap_or(id.why_unchecked()),
        Invariant::G2 if check.is_none() => "no bound applies: one node, a short run, or none was given",
        _ => id.why_unchecked(),
    };
    let is_required = check.is_some_and(|check| check.required);
    Some(if is_required { format!("required, but {reason}") } else { reason.to_owned() })
}

/// Shows one half of invariant S9. Another checker's violation of S9 belongs to neither half, and fails both.
fn narrow_to_half(row: &mut Row, verdict: &Verdict, half: &Check) {
    let attributed: usize = verdict.scan.iter().map(|half| half.violations.len()).sum();
    if verdict.check(Invariant::S9).is_some_and(|check| check.count > 0 && check.violations.len() <= attributed) {
        row.status = status(half);
        row.count = half.count;
        row.note = if row.status.is_none() { "the scans contained nothing of this kind" } else { "" }.to_owned();
    }
}
