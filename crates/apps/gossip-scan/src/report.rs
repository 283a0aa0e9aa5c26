//! Reports of a scan, for people and for programs.

mod collect;
pub mod display;
mod html;
pub mod ignored;
mod redact;
mod sarif;
mod screen;
mod sql;

pub use collect::Collector;

use crate::confidence::{Confidence, Evidence};
use crate::item::{Found, Item, Key, REDACTED, RuleInfo};
use serde::Serialize;
use sql::Dialect;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// For people: grouped by secret
    Text,
    /// One JSON object on each line, with the field names of gitleaks
    Jsonl,
    /// The same objects in one array, like the json format of gitleaks
    Json,
    /// SARIF 2.1.0, for code hosts
    Sarif,
    /// SQL that inserts new findings: | (umask 077; sqlite3 secrets.db)
    Sqlite,
    /// SQL that inserts new findings: | psql
    Postgres,
    /// One self-contained page with a filter
    Html,
}

/// The findings and the unscanned files, sorted by path.
#[derive(Debug)]
pub struct Report {
    /// The directory that relative paths resolve against. A database holds reports from many folders, so it needs absolute paths.
    root: Vec<u8>,
    rules: BTreeMap<String, RuleInfo>,
    items: Vec<Item>,
    /// The number of findings that a baseline or ignore list removed.
    accepted: usize,
    below_min_confidence: usize,
    warnings: BTreeSet<String>,
}

/// A finding, with the index of the first finding of the same secret.
struct Grouped<'a> {
    rank: u8,
    group: usize,
    file: &'a Key,
    found: &'a Found,
}

/// All findings by group, with the most likely production secrets first.
struct BySecret<'a>(Vec<Grouped<'a>>);

impl<'a> BySecret<'a> {
    /// The findings of each secret. No group is empty.
    fn groups(&self) -> impl Iterator<Item = &[Grouped<'a>]> {
        self.0.chunk_by(|a, b| a.group == b.group)
    }
}

/// The lower, the more likely a finding is a production secret.
fn rank(file: &Key, found: &Found) -> u8 {
    let is_test = crate::model::is_test_or_manual(&display::place(file, found));
    match (found.evidence.confidence, is_test) {
        (Confidence::High, false) => 0,
        (Confidence::Medium, false) => 1,
        (Confidence::High, true) => 2,
        (Confidence::Medium, true) => 3,
        (Confidence::Low, false) => 4,
        (Confidence::Low, true) => 5,
    }
}

/// The evidence of the group's highest-confidence finding.
fn best_evidence(group: &[Grouped<'_>]) -> Evidence {
    let all = group.iter().rev().map(|finding| finding.found.evidence);
    all.max_by_key(|evidence| evidence.confidence).unwrap_or_default()
}

impl Report {
    /// `root` is the folder or bucket that relative paths resolve against.
    pub fn new(root: &Path, rules: Vec<RuleInfo>) -> Self {
        let rules = rules.into_iter().map(|rule| (rule.id.clone(), rule)).collect();
        let root = root.as_os_str().as_bytes().to_vec();
        Self { root, rules, items: Vec::new(), accepted: 0, below_min_confidence: 0, warnings: BTreeSet::new() }
    }

    /// Adds an item under its name in the report. Clean items are dropped.
    pub fn push(&mut self, mut name: Key, mut item: Item) {
        if !item.is_clean() {
            // The key of a listing that failed midway ends with a zero byte.
            name.0.truncate(name.0.strip_suffix(b"\0").map_or(name.0.len(), <[u8]>::len));
            name.0.extend(name.0.is_empty().then_some(b'.'));
            item.found.shrink_to_fit();
            self.items.push(Item { key: name, ..item });
        }
    }

    pub fn accepted(&self) -> usize {
        self.accepted
    }

    pub fn below_min_confidence(&self) -> usize {
        self.below_min_confidence
    }

    pub fn is_complete(&self) -> bool {
        self.skipped().next().is_none()
    }

    /// Warnings about the inputs, and about the limits of the tools that read this format.
    pub fn warnings(&self, format: Format) -> impl Iterator<Item = String> {
        self.warnings.iter().cloned().chain((format == Format::Sarif).then(|| self.sarif_warning()).flatten())
    }

    fn by_secret(&self) -> BySecret<'_> {
        let numbered = self.findings().enumerate();
        let mut all: Vec<_> =
            numbered.map(|(group, (file, found))| Grouped { rank: rank(file, found), group, file, found }).collect();
        // A finding for a whole file has no text to compare.
        fn secret<'a>(one: &Grouped<'a>) -> impl Ord + use<'a> {
            (one.found.secret, &one.found.rule, (one.found.start_line == 0).then_some(one.file))
        }
        all.sort_by_key(secret);
        for same in all.chunk_by_mut(|a, b| secret(a) == secret(b)) {
            let first = same[0].group;
            let rank = same.iter().map(|one| one.rank).min().unwrap_or_default();
            same.iter_mut().for_each(|one| (one.rank, one.group) = (rank, first));
        }
        all.sort_by_key(|one| (one.rank, one.group));
        BySecret(all)
    }

    pub fn findings(&self) -> impl Iterator<Item = (&Key, &Found)> {
        self.items.iter().flat_map(|item| item.found.iter().map(|found| (&item.key, found)))
    }

    /// The files that were not scanned completely, with the reasons.
    pub fn skipped(&self) -> impl Iterator<Item = (&Key, &str)> {
        self.items.iter().filter_map(|item| Some((&item.key, item.skipped.as_deref()?)))
    }

    pub fn write(&self, format: Format, out: &mut dyn Write) -> io::Result<()> {
        match format {
            Format::Text => self.write_text(out),
            Format::Jsonl => self.write_jsonl(out),
            Format::Json => self.write_json(out),
            Format::Sarif => self.write_sarif(out),
            Format::Sqlite => self.write_sql(Dialect::Sqlite, out),
            Format::Html => self.write_html(out),
            Format::Postgres => self.write_sql(Dialect::Postgres, out),
        }
    }

    fn write_jsonl(&self, out: &mut dyn Write) -> io::Result<()> {
        for (file, found) in self.findings() {
            writeln!(out, "{}", display::json(&self.record(file, found))?)?;
        }
        Ok(())
    }

    fn write_json(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut before = "[\n";
        for (file, found) in self.findings() {
            write!(out, "{before}{}", display::json(&self.record(file, found))?)?;
            before = ",\n";
        }
        out.write_all(if before.starts_with('[') { b"[]\n" } else { b"\n]\n" })
    }

    fn record<'f>(&'f self, file: &'f Key, found: &'f Found) -> Record<'f> {
        let rule = self.rules.get(&found.rule);
        let commit = found.commit.as_deref();
        let is_file = found.start_line == 0;
        let path = display::place(file, found);
        let (secret, matched): (&str, Cow<'_, str>) = match &found.text {
            _ if is_file => ("", format!("file detected: {path}").into()),
            Some(text) => (text.secret.as_str(), text.matched.as_str().into()),
            None => (REDACTED, REDACTED.into()),
        };
        Record {
            rule_id: &found.rule,
            description: rule.map_or("", |rule| rule.description.as_str()),
            start_line: found.start_line,
            end_line: found.end_line,
            start_column: found.start_column,
            end_column: found.end_column,
            matched,
            secret,
            fingerprint: ignored::fingerprint(&path, found),
            stable_fingerprint: ignored::stable_fingerprint(&path, found),
            file: path,
            symlink_file: "",
            commit: commit.map_or("", |commit| commit.id.as_str()),
            entropy: found.entropy as f32,
            author: commit.map_or("", |commit| commit.author.as_str()),
            email: commit.map_or("", |commit| commit.email.as_str()),
            date: commit.map_or("", |commit| commit.date.as_str()),
            message: commit.map_or("", |commit| commit.message.as_str()),
            tags: rule.map_or(&[][..], |rule| rule.tags.as_slice()),
            confidence: found.evidence.confidence,
            confidence_reason: found.evidence.reason.to_string(),
            secret_check: found.check,
        }
    }
}

/// A finding with gitleaks' field names.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Record<'a> {
    #[serde(rename = "RuleID")]
    rule_id: &'a str,
    description: &'a str,
    start_line: u64,
    end_line: u64,
    start_column: u64,
    end_column: u64,
    #[serde(rename = "Match")]
    matched: Cow<'a, str>,
    secret: &'a str,
    file: Cow<'a, str>,
    symlink_file: &'a str,
    commit: &'a str,
    entropy: f32,
    author: &'a str,
    email: &'a str,
    date: &'a str,
    message: &'a str,
    tags: &'a [String],
    fingerprint: String,
    /// This and the following fields are not in gitleaks.
    confidence: Confidence,
    confidence_reason: String,
    stable_fingerprint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret_check: Option<u16>,
}
