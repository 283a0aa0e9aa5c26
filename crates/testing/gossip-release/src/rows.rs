//! The results table: `rows.tsv`, and the Markdown tables generated from it.

use std::fmt::Write as _;

use gossip_harness::coverage;
use gossip_harness::events::Counts;
use gossip_harness::result::{RunResult, Status};

use crate::settings::Tier;

/// The file with one row on each line. Tabs separate the fields of [`Row`], and `-` marks an empty field.
pub(crate) const FILE: &str = "rows.tsv";

/// How often a run with an unknown verdict is repeated. A failure never is.
pub(crate) const MAX_REPEATS: usize = 2;

/// The note of a repeated run starts with this text, once for each earlier attempt.
pub(crate) const REPEATED: &str = "repeated after an unknown verdict";

/// The name of a run's longest outage among its counts.
pub(crate) const OUTAGE_MS: &str = "outage-ms";

/// The verdict of a row.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Verdict {
    /// The verdict of a test.
    Test(Status),
    /// The verdict of the search for a planted bug, which passes if the bug is caught.
    Mutant(Status),
    /// No test caught a generated mutation, and none is known to have caught it before.
    Survived,
    /// The step cannot run on this machine.
    Skipped,
}

impl Verdict {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Verdict::Test(Status::Pass) => "valid",
            Verdict::Test(Status::Unknown) => "unknown",
            Verdict::Test(Status::Fail) => "INVALID",
            Verdict::Mutant(Status::Pass) => "caught",
            Verdict::Mutant(Status::Unknown) => "unproven",
            Verdict::Mutant(Status::Fail) => "MISSED",
            Verdict::Survived => "survived",
            Verdict::Skipped => "skipped",
        }
    }

    /// Parses a verdict. An unrecognized word means unknown.
    fn parse(word: &str) -> Verdict {
        let statuses = [Status::Pass, Status::Unknown, Status::Fail];
        let mut all = statuses
            .map(Verdict::Test)
            .into_iter()
            .chain(statuses.map(Verdict::Mutant))
            .chain([Verdict::Survived, Verdict::Skipped]);
        all.find(|verdict| verdict.word() == word).unwrap_or(Verdict::Test(Status::Unknown))
    }

    pub(crate) fn status(self) -> Option<Status> {
        match self {
            Verdict::Test(status) | Verdict::Mutant(status) => Some(status),
            Verdict::Survived => Some(Status::Pass),
            Verdict::Skipped => None,
        }
    }
}

/// One run, one planted bug or one skipped step.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) tier: Tier,
    /// The name of the workload, simulator fault level, Maelstrom run, planted bug or step.
    pub(crate) what: String,
    pub(crate) nemesis: String,
    pub(crate) nodes: String,
    pub(crate) seed: String,
    pub(crate) verdict: Verdict,
    pub(crate) seconds: Option<u64>,
    /// The number of comparisons that each check made.
    pub(crate) checks: String,
    pub(crate) note: String,
    /// The command that repeats the run.
    pub(crate) command: String,
}

impl Row {
    /// A row whose command repeats the whole tier.
    pub(crate) fn new(tier: Tier, what: &str, verdict: Verdict, note: impl Into<String>) -> Row {
        Row {
            tier,
            what: what.into(),
            nemesis: String::new(),
            nodes: String::new(),
            seed: String::new(),
            verdict,
            seconds: None,
            checks: String::new(),
            note: note.into(),
            command: format!("make nightly ARGS={}", tier.name()),
        }
    }

    pub(crate) fn unknown(tier: Tier, what: &str, note: impl Into<String>) -> Row {
        Row::new(tier, what, Verdict::Test(Status::Unknown), note)
    }

    /// The value of each of the row's [counts](check_counts).
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&str, u64)> {
        let counts = self.checks.split(", ").filter_map(|count| count.split_once(' '));
        counts.filter_map(|(name, count)| Some((name, count.parse().ok()?)))
    }

    /// The fields after the tier, without the characters that would end a cell in TSV or Markdown.
    pub(crate) fn cells(&self) -> [String; 9] {
        let seconds = self.seconds.map(|seconds| seconds.to_string()).unwrap_or_default();
        let Row { what, nemesis, nodes, seed, checks, note, command, .. } = self;
        let cells: [&str; 9] = [what, nemesis, nodes, seed, self.verdict.word(), &seconds, checks, note, command];
        cells.map(
            |cell| if cell.is_empty() { "-".into() } else { cell.replace(['\t', '\n', '\r'], " ").replace('|', "/") },
        )
    }

    pub(crate) fn parse(line: &str) -> Result<Row, String> {
        let fields: Vec<&str> = line.split('\t').map(|field| if field == "-" { "" } else { field }).collect();
        let [tier, what, nemesis, nodes, seed, verdict, seconds, checks, note, command] = fields[..] else {
            return Err(format!("{} fields instead of 10", fields.len()));
        };
        Ok(Row {
            nemesis: nemesis.into(),
            nodes: nodes.into(),
            seed: seed.into(),
            seconds: seconds.parse().ok(),
            checks: checks.into(),
            command: command.into(),
            ..Row::new(Tier::parse(tier)?, what, Verdict::parse(verdict), note)
        })
    }
}

/// The comparisons of each check, the rare events and the contract's coverage, unless zero: `S1 12, guard-lost 2, NOT_OWNER 3`.
pub(crate) fn check_counts(result: &RunResult) -> String {
    let counts = result.checks.iter().chain(&result.events).chain(&result.coverage).filter(|(_, count)| **count > 0);
    let outage = result.longest_outage_s.map(|seconds| format!("{OUTAGE_MS} {:.0}", seconds * 1000.0));
    counts.map(|(id, count)| format!("{id} {count}")).chain(outage).collect::<Vec<_>>().join(", ")
}

/// The part of a note that lists an earlier attempt.
pub(crate) fn earlier_attempt(reason: &str) -> String {
    format!("{REPEATED} ({reason})")
}

/// The sums of the [counts](check_counts) of a tier's runs.
pub(crate) fn total_counts<'a>(tier: Tier, rows: impl IntoIterator<Item = &'a Row>) -> Counts {
    let mut sums = Counts::new();
    for (name, count) in rows.into_iter().filter(|row| row.tier == tier).flat_map(Row::counts) {
        let sum = sums.entry(name.into()).or_default();
        *sum = sum.saturating_add(count);
    }
    sums
}

/// Why a run did not pass, as a short message.
pub(crate) fn reason(result: &RunResult) -> String {
    match result.verdict {
        Status::Pass => String::new(),
        _ if !result.violated.is_empty() => format!("violated: {}", result.violated.join(" ")),
        _ => result.reasons.first().cloned().unwrap_or_default(),
    }
}

/// The worst verdict. It is unknown if nothing was run.
pub(crate) fn worst<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Status {
    rows.into_iter().filter_map(|row| row.verdict.status()).max().unwrap_or(Status::Unknown)
}

pub(crate) fn to_tsv(rows: &[Row]) -> String {
    rows.iter().map(|row| format!("{}\t{}\n", row.tier.name(), row.cells().join("\t"))).collect()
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

/// Each tier that has rows, with its rows.
pub(crate) fn by_tier(rows: &[Row]) -> Vec<(Tier, Vec<&Row>)> {
    let tiers = distinct(rows.iter().map(|row| row.tier));
    tiers.into_iter().map(|tier| (tier, rows.iter().filter(|row| row.tier == tier).collect())).collect()
}

/// How often each verdict occurs: `118 valid, 3 unknown`.
pub(crate) fn tally(rows: &[&Row]) -> String {
    let count = |verdict| format!("{} {}", rows.iter().filter(|row| row.verdict == verdict).count(), verdict.word());
    distinct(rows.iter().map(|row| row.verdict)).into_iter().map(count).collect::<Vec<_>>().join(", ")
}

/// A Markdown section for each tier, with a table of its rows. The contract's coverage gets one table for all local runs.
pub(crate) fn sections(rows: &[Row]) -> String {
    let mut text = String::new();
    for (tier, rows) in by_tier(rows) {
        let _ = write!(text, "\n## {}\n\n{}\n\n", tier.name(), tally(&rows));
        text += "| run | nemesis | nodes | seed | verdict | seconds | checks | note | command |\n";
        text += "|---|---|---|---|---|---|---|---|---|\n";
        for row in &rows {
            let [what, nemesis, nodes, seed, verdict, seconds, checks, note, command] = row.cells();
            let is_shown = |count: &&str| coverage::entries().all(|entry| count.split(' ').next() != Some(entry));
            let checks = checks.split(", ").filter(is_shown).collect::<Vec<_>>().join(", ");
            let verdict = if row.verdict.status() == Some(Status::Pass) { verdict } else { format!("**{verdict}**") };
            let command = if row.command.is_empty() { command } else { format!("`{command}`") };
            let _ = writeln!(
                text,
                "| {what} | {nemesis} | {nodes} | {seed} | {verdict} | {seconds} | {checks} | {note} | {command} |"
            );
        }
        if tier == Tier::Local {
            let _ = write!(text, "\n### Contract coverage\n\n{}", coverage::table(&total_counts(tier, rows)));
        }
    }
    text
}
