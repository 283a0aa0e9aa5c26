//! The rows of the report's table. The eight main properties are always listed, whether or not the run checked them.

use crate::invariants::Invariant;
use crate::judge::{Check, Validity, Verdict};

/// The start of the note in which a test tier explains why it ran no scan.
const NO_SCAN: &str = "scan not checked: ";
/// The other checkers that decide linearizability.
const LINEARIZABILITY_CHECKERS: [&str; 2] = ["Knossos", "Elle"];

/// Ordered so that a property with several parts has the greatest of their statuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Pass,
    NotChecked,
    Unknown,
    Fail,
}

impl Status {
    fn of(validity: Validity, is_required: bool) -> Self {
        match validity {
            Validity::True => Status::Pass,
            Validity::False => Status::Fail,
            Validity::Unknown if is_required => Status::Unknown,
            Validity::Unknown => Status::NotChecked,
        }
    }

    fn of_check(check: &Check) -> Self {
        if check.count == 0 && check.validity == Validity::True {
            return Status::NotChecked;
        }
        let is_undecided = check.count > 0 || check.note.is_some();
        Status::of(check.validity, check.required && is_undecided)
    }

    pub(super) fn word(self) -> &'static str {
        match self {
            Status::Pass => "PASS",
            Status::NotChecked => "not checked",
            Status::Unknown => "UNKNOWN",
            Status::Fail => "FAIL",
        }
    }
}

pub(super) struct Row {
    /// The name, with the ids of its invariants.
    pub(super) title: String,
    pub(super) status: Status,
    pub(super) count: u64,
    /// The reason for the status, or a remark. May be empty.
    pub(super) note: String,
}

/// The ids of the eight main properties, in the order of their rows.
pub const MAIN_PROPERTIES: [&str; 8] = [
    "linearizability",
    "fences",
    "gossip-convergence",
    "gossip-speed",
    "terminal-states",
    "split-coverage",
    "exactly-once",
    "secrets",
];

/// Those of [`MAIN_PROPERTIES`] whose row says FAIL.
pub fn failed_properties(verdict: &Verdict) -> Vec<String> {
    let [main, _] = properties(verdict);
    let rows = MAIN_PROPERTIES.into_iter().zip(main);
    rows.filter(|(_, row)| row.status == Status::Fail).map(|(id, _)| id.to_owned()).collect()
}

/// The id and the count of each main property and each invariant whose status is PASS.
pub fn passed_checks(verdict: &Verdict) -> impl Iterator<Item = (&'static str, u64)> {
    let [main, _] = properties(verdict);
    let main = MAIN_PROPERTIES.into_iter().zip(main).filter(|(_, row)| row.status == Status::Pass);
    let invariants = verdict.checks.iter().filter(|check| Status::of_check(check) == Status::Pass);
    main.map(|(id, row)| (id, row.count)).chain(invariants.map(|check| (check.id.id(), check.count)))
}

/// The eight main properties, and the run's other checks.
pub(super) fn properties(verdict: &Verdict) -> [Vec<Row>; 2] {
    use Invariant::{G1, G2, S1, S2, S3, S4, S9};
    let of = |name, ids: &[Invariant]| row(verdict, name, ids);
    let [files, secrets] = &verdict.scan;
    let main = vec![
        linearizability(verdict),
        of("Fences and exclusivity", &[S1, S2]),
        of("Gossip convergence", &[G1]),
        of("Gossip speed, O(log n)", &[G2]),
        of("Terminal states", &[S3]),
        of("Split coverage", &[S4]),
        scan_half(verdict, "Exactly-once commit", files),
        scan_half(verdict, "No missed or duplicate secret", secrets),
    ];
    let others = verdict.checks.iter().filter(|check| ![S1, S2, S3, S4, S9, G1, G2].contains(&check.id));
    [main, others.map(|check| of(check.name, &[check.id])).collect()]
}

fn row(verdict: &Verdict, name: &str, ids: &[Invariant]) -> Row {
    let mut row = Row { title: String::new(), status: Status::Pass, count: 0, note: String::new() };
    let mut notes: Vec<String> = Vec::new();
    for &id in ids {
        let check = verdict.check(id);
        let status = check.map_or(Status::NotChecked, Status::of_check);
        row.status = row.status.max(status);
        row.count += check.map_or(0, |check| check.count);
        notes.extend(check.and_then(|check| check.note.clone()).or_else(|| reason(verdict, id, status)));
    }
    notes.dedup();
    let ids: Vec<&str> = ids.iter().map(|id| id.id()).collect();
    Row { title: format!("{name} ({})", ids.join(", ")), note: notes.join("; "), ..row }
}

/// Why a check without a note of its own has no result.
fn reason(verdict: &Verdict, id: Invariant, status: Status) -> Option<String> {
    let diagnostics = &verdict.diagnostics;
    let no_scan = diagnostics.notes.iter().chain(&diagnostics.harness).find_map(|note| note.strip_prefix(NO_SCAN));
    let has_stopped_early = linearizability(verdict).status == Status::Fail;
    let reason = match (status, id) {
        (Status::Pass | Status::Fail, _) => return None,
        (_, Invariant::S3 | Invariant::S4 | Invariant::S5) if has_stopped_early => {
            "no call tested it before the first violation in its run"
        }
        (_, Invariant::S3) => "no request went to an ended shard or run",
        (_, Invariant::S4) => "no shard was split",
        (_, Invariant::S9) => no_scan.unwrap_or("the history has no finished scan"),
        (_, Invariant::G2) if verdict.check(id).is_none() => {
            "no bound applies: one node, a short run, or none was given"
        }
        (_, Invariant::G1 | Invariant::G2) => "the history has no gossip views to compare",
        (_, Invariant::S5) => "no retry got a repeated response",
        (_, Invariant::S6) => "the history has no final reads",
        (_, Invariant::A1) => "no write was sent while a majority was healthy",
        (_, Invariant::A2) => "no node was probed after a fault",
        (_, Invariant::A3) => "the history has no timed waits",
        (_, Invariant::A4) => "no poll outside an interruption found a ready node; a single node is not polled",
        (_, Invariant::A5) => "no node was polled twice while the cluster had settled after its faults",
        _ => "no operation in the history tests it",
    };
    let is_required = verdict.check(id).is_some_and(|check| check.required);
    Some(if is_required { format!("required, but {reason}") } else { reason.to_owned() })
}

fn linearizability(verdict: &Verdict) -> Row {
    let found = verdict.linearizability.as_ref();
    let status = found.map_or(Status::NotChecked, |found| Status::of(found.validity, found.note.is_some()));
    let note = found.and_then(|found| found.note.clone()).unwrap_or_else(|| match status {
        Status::NotChecked => "the history has no responses to compare".to_owned(),
        _ => String::new(),
    });
    let mut row = Row { title: "Linearizability (L)".to_owned(), status, count: found.map_or(0, |l| l.count), note };
    for checker in verdict.checkers.iter().filter(|checker| LINEARIZABILITY_CHECKERS.contains(&&checker.name[..])) {
        let status = Status::of(checker.validity, true);
        if status > row.status {
            (row.status, row.note) = (status, format!("{}: {}", checker.name, checker.detail));
        }
    }
    row
}

/// A half of invariant S9. Another checker's violation of S9 belongs to neither half, and fails both.
fn scan_half(verdict: &Verdict, name: &str, half: &Check) -> Row {
    let whole = row(verdict, name, &[Invariant::S9]);
    let attributed: usize = verdict.scan.iter().map(|half| half.violations.len()).sum();
    if verdict.check(Invariant::S9).is_none_or(|check| check.count == 0 || check.violations.len() > attributed) {
        return whole;
    }
    let status = Status::of(half.validity, false);
    let note = if status == Status::NotChecked { "the scans contained nothing of this kind" } else { "" };
    Row { status, count: half.count, note: note.to_owned(), ..whole }
}
