//! What a scan found, for people and programs.

pub mod display;
pub mod ignored;
mod sarif;
mod screen;
mod sql;

use crate::item::{Found, Item, Key};
use crate::rules::Rules;
use serde::{Deserialize, Serialize};
use sql::Dialect;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// For people: grouped by secret
    Text,
    /// One JSON object a line, with the field names of gitleaks
    Jsonl,
    /// The same as one JSON array: the format json of gitleaks
    Json,
    /// SARIF 2.1.0, for code hosts
    Sarif,
    /// SQL that adds what is new: | sqlite3 secrets.db
    Sqlite,
    /// SQL that adds what is new: | psql
    Postgres,
}

/// Stands where a secret would.
const HIDDEN: &str = "REDACTED";

/// What a report says of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleInfo {
    pub id: String,
    pub description: String,
    pub documentation: String,
    pub tags: Vec<String>,
}

/// What was found and what was not scanned, by path.
#[derive(Debug)]
pub struct Report {
    /// Where relative names start: a database has reports from many places.
    root: Vec<u8>,
    rules: BTreeMap<String, RuleInfo>,
    items: Vec<Item>,
}

impl Report {
    /// `root`: the folder or bucket in which relative names start.
    pub fn new(root: &Path, rules: Vec<RuleInfo>) -> Self {
        let rules = rules.into_iter().map(|rule| (rule.id.clone(), rule)).collect();
        Self { root: root.as_os_str().as_bytes().to_vec(), rules, items: Vec::new() }
    }

    /// Adds an item under the name that the report has for it. Clean ones need no place.
    pub fn push(&mut self, mut name: Key, item: Item) {
        if !item.is_clean() {
            // A listing that failed midway ends its key in a byte that no name has.
            name.0.truncate(name.0.strip_suffix(b"\0").map_or(name.0.len(), <[u8]>::len));
            self.items.push(Item { key: name, ..item });
        }
    }

    pub fn findings(&self) -> impl Iterator<Item = (&Key, &Found)> {
        self.items.iter().flat_map(|item| item.found.iter().map(|found| (&item.key, found)))
    }

    /// What could not be read, or not wholly, and why.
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
            None => (HIDDEN, HIDDEN.into()),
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
            file: path,
            symlink_file: "",
            commit: commit.map_or("", |commit| commit.id.as_str()),
            entropy: found.entropy as f32,
            author: commit.map_or("", |commit| commit.author.as_str()),
            email: commit.map_or("", |commit| commit.email.as_str()),
            date: commit.map_or("", |commit| commit.date.as_str()),
            message: commit.map_or("", |commit| commit.message.as_str()),
            tags: rule.map_or(&[][..], |rule| rule.tags.as_slice()),
        }
    }
}

impl Rules {
    pub fn infos(&self) -> Vec<RuleInfo> {
        let info = |rule: &crate::rules::Rule| RuleInfo {
            id: rule.id.clone(),
            description: rule.description.clone(),
            documentation: rule.documentation.clone(),
            tags: rule.tags.clone(),
        };
        self.iter().map(info).collect()
    }
}

/// A finding with the names that gitleaks gives its fields.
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
}
