//! The results table: `rows.tsv`, and the Markdown tables generated from it.

use std::cmp::Reverse;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use gossip_check::judge::Validity;
use gossip_testkit::record::coverage;
use gossip_testkit::record::events::Counts;
use gossip_testkit::record::result::RunResult;

use crate::counts;
use crate::settings::Part;

/// The file with one row on each line. Tabs separate the fields of [`Row`], and `-` marks an empty field.
pub(crate) const FILE: &str = "rows.tsv";

/// How often a run with too little evidence is repeated. No other run is.
pub(crate) const MAX_REPEATS: usize = 2;

/// The note of a repeated run starts with this text, once for each earlier attempt.
const REPEATED: &str = "repeated after an unknown verdict";

/// In a stored note, this text precedes each substitute for a fault.
const SUBSTITUTE: &str = "substitute: ";

/// The verdict of a row.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Verdict {
    /// The verdict of a test.
    Test(Validity),
    /// The verdict of the search for a planted bug, which passes if the bug is caught.
    Mutant(Validity),
    /// No test caught a generated mutation, and none is known to have caught it before.
    Survived,
    /// The step cannot run on this machine.
    Skipped,
}

impl Verdict {
    /// The word in text for people.
    pub(crate) fn word(self) -> &'static str {
        if let Verdict::Test(validity) = self { validity.word() } else { self.stored() }
    }

    /// The value in [`FILE`].
    fn stored(self) -> &'static str {
        match self {
            Verdict::Test(Validity::True) => "valid",
            Verdict::Test(Validity::Unknown) => "unknown",
            Verdict::Test(Validity::False) => "INVALID",
            Verdict::Mutant(Validity::True) => "caught",
            Verdict::Mutant(Validity::Unknown) => "unproven",
            Verdict::Mutant(Validity::False) => "MISSED",
            Verdict::Survived => "survived",
            Verdict::Skipped => "skipped",
        }
    }

    /// Parses a verdict. An unrecognized word means unknown.
    fn parse(word: &str) -> Verdict {
        let statuses = [Validity::True, Validity::Unknown, Validity::False];
        let mut all = statuses
            .map(Verdict::Test)
            .into_iter()
            .chain(statuses.map(Verdict::Mutant))
            .chain([Verdict::Survived, Verdict::Skipped]);
        all.find(|verdict| verdict.stored() == word).unwrap_or(Verdict::Test(Validity::Unknown))
    }

    pub(crate) fn status(self) -> Option<Validity> {
        match self {
            Verdict::Test(status) | Verdict::Mutant(status) => Some(status),
            Verdict::Survived => Some(Validity::True),
            Verdict::Skipped => None,
        }
    }
}

/// One run, one planted bug or one skipped step.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) part: Part,
    /// The name of the workload, simulator fault level, Maelstrom run, planted bug or step.
    pub(crate) what: String,
    pub(crate) nemesis: String,
    pub(crate) nodes: String,
    pub(crate) seed: String,
    pub(crate) verdict: Verdict,
    pub(crate) seconds: Option<u64>,
    /// See [`counts`].
    pub(crate) checks: String,
    pub(crate) note: String,
    /// The substitutes for faults that the machine cannot inject.
    pub(crate) substitutes: Vec<String>,
    /// The command that repeats the run.
    pub(crate) command: String,
    /// The run's own folder. It is not stored in [`FILE`].
    pub(crate) folder: Option<PathBuf>,
}

impl Row {
    /// A row without a command. Unless it gets one, it is recorded with the command that repeats the whole part.
    pub(crate) fn new(part: Part, what: &str, verdict: Verdict, note: impl Into<String>) -> Row {
        Row {
            part,
            what: what.into(),
            nemesis: String::new(),
            nodes: String::new(),
            seed: String::new(),
            verdict,
            seconds: None,
            checks: String::new(),
            note: note.into(),
            substitutes: Vec::new(),
            command: String::new(),
            folder: None,
        }
    }

    pub(crate) fn unknown(part: Part, what: &str, note: impl Into<String>) -> Row {
        Row::new(part, what, Verdict::Test(Validity::Unknown), note)
    }

    /// The value of each of the row's [`counts`].
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&str, u64)> {
        let counts = self.checks.split(", ").filter_map(|count| count.split_once(' '));
        counts.filter_map(|(name, count)| Some((name, count.parse().ok()?)))
    }

    /// One of the row's [`counts`].
    pub(crate) fn value<T: FromStr>(&self, name: &str) -> Option<T> {
        self.checks.split(", ").find_map(|entry| entry.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// The properties and invariants that failed.
    pub(crate) fn failures(&self) -> impl Iterator<Item = &str> {
        self.counts().filter_map(|(name, _)| name.strip_prefix(counts::FAILED))
    }

    /// Adds the counts and the substituted faults of the row's run.
    pub(crate) fn with_result(self, result: Option<&RunResult>) -> Row {
        let Some(result) = result else { return self };
        Row { checks: counts::of_run(result), substitutes: result.substitutes.iter().cloned().collect(), ..self }
    }

    /// The note as it is shown and stored.
    pub(crate) fn full_note(&self) -> String {
        let substitutes = self.substitutes.iter().map(|text| format!("{SUBSTITUTE}{}", text.replace(';', ",")));
        note(&[], [self.note.clone()].into_iter().chain(substitutes))
    }

    /// The number of earlier attempts that had no verdict.
    pub(crate) fn repeats(&self) -> usize {
        self.note.matches(REPEATED).count()
    }

    /// Whether the row has a verdict other than a pass.
    pub(crate) fn is_problem(&self) -> bool {
        self.verdict.status().is_some_and(|status| status != Validity::True)
    }

    /// Whether the run saw something that no repeat may replace.
    pub(crate) fn has_finding(&self) -> bool {
        self.verdict.status() == Some(Validity::False) || self.value::<u64>(counts::UNEXPLAINED).is_some()
    }

    /// Whether both rows have the same outcome of the same run. Two different problems are never the same outcome.
    pub(crate) fn duplicates(&self, other: &Row) -> bool {
        let is_same_test = self.part == other.part && self.what == other.what && self.nemesis == other.nemesis;
        let is_same_run = is_same_test && self.seed == other.seed && self.command == other.command;
        is_same_run && self.verdict == other.verdict && (!self.is_problem() || self.note == other.note)
    }

    /// Whether the nodes ran without the test tuning.
    pub(crate) fn has_shipped_settings(&self) -> bool {
        self.command.contains(" --node-flags")
    }

    /// The row as an item of a list.
    pub(crate) fn describe(&self) -> String {
        let [what, nemesis, _, _, verdict, _, _, note, _] = self.cells();
        let note = if self.full_note().is_empty() { String::new() } else { format!(" ({note})") };
        let what = if self.what.is_empty() { String::new() } else { format!(", {what}") };
        let nemesis = if self.nemesis.is_empty() { String::new() } else { format!(": {nemesis}") };
        format!("{verdict}: {}{what}{nemesis}{note}", self.part.name())
    }

    /// Like [`Row::describe`], with what is needed to investigate it. `out` is the folder of all results.
    pub(crate) fn describe_with_next_step(&self, out: &Path) -> String {
        let folder = self.folder.as_deref().filter(|folder| folder.exists()).unwrap_or(out);
        format!("{}\n  - folder: `{}`\n  - repeat it: `{}`", self.describe(), folder.display(), self.command)
    }

    /// The fields after the part, without the characters that would end a cell in TSV or Markdown.
    pub(crate) fn cells(&self) -> [String; 9] {
        let seconds = self.seconds.map(|seconds| seconds.to_string()).unwrap_or_default();
        let note = self.full_note();
        let Row { what, nemesis, nodes, seed, checks, command, .. } = self;
        let cells: [&str; 9] = [what, nemesis, nodes, seed, self.verdict.word(), &seconds, checks, &note, command];
        cells.map(
            |cell| if cell.is_empty() { "-".into() } else { cell.replace(['\t', '\n', '\r'], " ").replace('|', "/") },
        )
    }

    pub(crate) fn parse(line: &str) -> Result<Row, String> {
        let fields: Vec<&str> = line.split('\t').map(|field| if field == "-" { "" } else { field }).collect();
        let [part, what, nemesis, nodes, seed, verdict, seconds, checks, note, command] = fields[..] else {
            return Err(format!("{} fields instead of 10", fields.len()));
        };
        let remarks: Vec<&str> = note.split("; ").filter(|remark| !remark.starts_with(SUBSTITUTE)).collect();
        Ok(Row {
            substitutes: note
                .split("; ")
                .filter_map(|remark| remark.strip_prefix(SUBSTITUTE))
                .map(Into::into)
                .collect(),
            nemesis: nemesis.into(),
            nodes: nodes.into(),
            seed: seed.into(),
            seconds: seconds.parse().ok(),
            checks: checks.into(),
            command: command.into(),
            ..Row::new(Part::parse(part)?, what, Verdict::parse(verdict), remarks.join("; "))
        })
    }
}

/// A note that lists why each earlier attempt had no verdict, and then the remarks on the last one.
pub(crate) fn note(earlier: &[String], remarks: impl IntoIterator<Item = String>) -> String {
    let earlier = earlier.iter().map(|reason| format!("{REPEATED} ({reason})"));
    earlier.chain(remarks).filter(|remark| !remark.is_empty()).collect::<Vec<_>>().join("; ")
}

/// The highest value of a count, with its row.
pub(crate) fn highest<'a>(name: &str, rows: impl IntoIterator<Item = &'a Row>) -> Option<(u64, &'a Row)> {
    rows.into_iter().filter_map(|row| Some((row.value(name)?, row))).max_by_key(|(value, _)| *value)
}

/// A Markdown section with a list, or nothing if there are no lines.
pub(crate) fn list(title: &str, lines: &[String]) -> String {
    if lines.is_empty() { String::new() } else { format!("\n## {title}\n\n- {}\n", lines.join("\n- ")) }
}

/// The lists of the rows that did not pass, and of those that passed only after several attempts.
pub(crate) fn problems(rows: &[Row], describe: impl Fn(&Row) -> String) -> String {
    let mut worst_first: Vec<&Row> = rows.iter().filter(|row| row.is_problem()).collect();
    worst_first.sort_by_key(|row| Reverse(row.verdict.status()));
    let not_passed: Vec<String> = worst_first.into_iter().map(describe).collect();

    let passed = rows.iter().filter(|row| !row.is_problem());
    let repeated: Vec<String> = passed.filter(|row| row.repeats() > 0).map(Row::describe).collect();
    list("Did not pass", &not_passed) + &list("Repeated", &repeated)
}

/// The sums of the [`counts`] of a part's runs.
pub(crate) fn total_counts<'a>(part: Part, rows: impl IntoIterator<Item = &'a Row>) -> Counts {
    let mut sums = Counts::new();
    for (name, count) in rows.into_iter().filter(|row| row.part == part).flat_map(Row::counts) {
        let sum = sums.entry(name.into()).or_default();
        *sum = sum.saturating_add(count);
    }
    sums
}

/// Why a run did not pass, as a short message.
pub(crate) fn reason(result: &RunResult) -> String {
    match result.verdict {
        Validity::True => String::new(),
        _ if !result.violated.is_empty() => format!("violated: {}", result.violated.join(" ")),
        _ => result.reasons.first().cloned().unwrap_or_default(),
    }
}

/// The worst verdict. It is unknown if nothing was run.
pub(crate) fn worst<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Validity {
    rows.into_iter().filter_map(|row| row.verdict.status()).max().unwrap_or(Validity::Unknown)
}

pub(crate) fn to_tsv(rows: &[Row]) -> String {
    let line = |row: &Row| {
        let [what, nemesis, nodes, seed, _, seconds, checks, note, command] = row.cells();
        let verdict = row.verdict.stored().to_owned();
        let fields = [what, nemesis, nodes, seed, verdict, seconds, checks, note, command];
        format!("{}\t{}\n", row.part.name(), fields.join("\t"))
    };
    rows.iter().map(line).collect()
}

/// The distinct items, in the order of their first appearance.
pub(crate) fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = Vec::new();
    for item in items {
        if !seen.contains(&item) {
            seen.push(item);
        }
    }
    seen
}

/// Each part that has rows, with its rows.
pub(crate) fn by_part(rows: &[Row]) -> Vec<(Part, Vec<&Row>)> {
    let parts = distinct(rows.iter().map(|row| row.part));
    parts.into_iter().map(|part| (part, rows.iter().filter(|row| row.part == part).collect())).collect()
}

/// How often each verdict occurs: `118 PASS, 3 UNKNOWN`.
pub(crate) fn tally(rows: &[&Row]) -> String {
    let count = |verdict| format!("{} {}", rows.iter().filter(|row| row.verdict == verdict).count(), verdict.word());
    distinct(rows.iter().map(|row| row.verdict)).into_iter().map(count).collect::<Vec<_>>().join(", ")
}

/// A Markdown section for each part, with a table of its rows. The contract's coverage gets one table for all local
/// runs.
pub(crate) fn sections(rows: &[Row]) -> String {
    let mut text = String::new();
    for (part, rows) in by_part(rows) {
        let _ = write!(text, "\n## {}\n\n{}\n\n", part.name(), tally(&rows));
        text += "| run | nemesis | nodes | seed | verdict | seconds | checks | note | command |\n";
        text += "|---|---|---|---|---|---|---|---|---|\n";
        for row in &rows {
            let [what, nemesis, nodes, seed, verdict, seconds, checks, note, command] = row.cells();
            let checks = counts::abridged(&checks);
            let verdict = if row.verdict.status() == Some(Validity::True) { verdict } else { format!("**{verdict}**") };
            let command = if row.command.is_empty() { command } else { format!("`{command}`") };
            let _ = writeln!(
                text,
                "| {what} | {nemesis} | {nodes} | {seed} | {verdict} | {seconds} | {checks} | {note} | {command} |"
            );
        }
        if part == Part::Local {
            text += "\n### Contract coverage\n\nA missing entry changes only the verdict of a sign-off.\n\n";
            text += &coverage::table(&total_counts(part, rows));
        }
    }
    text
}
