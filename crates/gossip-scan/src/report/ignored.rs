//! Findings that the user knows of: a baseline, which is an earlier report, and `.gitleaksignore`.

use super::{HIDDEN, display};
use crate::item::{Found, Item, Key, SecretId, SecretKey};
use crate::text;
use serde::Deserialize;
use std::collections::HashSet;
use std::io;
use std::path::Path;

/// Names a finding as gitleaks does: commit, where there is one, file, rule and line.
pub fn fingerprint(path: &str, found: &Found) -> String {
    let place = format!("{path}:{}:{}", found.rule, found.start_line);
    found.commit.as_ref().map_or(place.clone(), |commit| format!("{}:{place}", commit.id))
}

#[derive(Debug)]
pub struct Ignored {
    key: SecretKey,
    fingerprints: HashSet<String>,
    /// File, rule and secret: still known when the lines before it change.
    secrets: HashSet<(String, String, SecretId)>,
}

/// What a baseline must say of a finding. Reports have more.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    #[serde(rename = "RuleID")]
    rule_id: String,
    file: String,
    start_line: u64,
    #[serde(default)]
    secret: String,
}

impl Ignored {
    pub fn new(key: SecretKey) -> Self {
        Self { key, fingerprints: HashSet::new(), secrets: HashSet::new() }
    }

    /// Reads a report of gitleaks (JSON) or of this program (JSON lines).
    pub fn read_baseline(&mut self, path: &Path) -> io::Result<()> {
        let bytes = std::fs::read(path)?;
        let text = text::whole(&bytes)?;
        let text = text.trim();
        let entries: Result<Vec<Entry>, _> = if text.starts_with('[') {
            serde_json::from_str(text)
        } else {
            serde_json::Deserializer::from_str(text).into_iter().collect()
        };
        let entries = entries.map_err(|error| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("is not a report from gitleaks (json) or gossip-scan (jsonl): {error}"),
            )
        })?;
        for Entry { rule_id, file, start_line, secret } in entries {
            if secret.is_empty() || secret == HIDDEN || secret.ends_with("...") {
                self.fingerprints.insert(format!("{file}:{rule_id}:{start_line}"));
            } else {
                let id = self.key.id(&secret);
                self.secrets.insert((file, rule_id, id));
            }
        }
        Ok(())
    }

    /// Reads a `.gitleaksignore`: one fingerprint a line. Returns the lines that are none.
    pub fn read_ignore(&mut self, path: &Path) -> io::Result<Vec<String>> {
        self.read_ignore_text(&std::fs::read(path)?)
    }

    /// The same from the content of such a file.
    pub fn read_ignore_text(&mut self, bytes: &[u8]) -> io::Result<Vec<String>> {
        let mut odd = Vec::new();
        for line in text::whole(bytes)?.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let mut parts = line.rsplitn(3, ':');
            let (number, rule, file) = (parts.next(), parts.next(), parts.next());
            match (number.map(str::parse::<u64>), rule, file) {
                (Some(Ok(number)), Some(rule), Some(file)) => {
                    self.fingerprints.insert(format!("{}:{rule}:{number}", file.replace('\\', "/")));
                }
                _ => odd.push(line.to_owned()),
            }
        }
        Ok(odd)
    }

    /// Takes known findings out of an item whose file has this name in reports. Returns how many they were.
    pub fn remove(&self, name: &Key, item: &mut Item) -> usize {
        let before = item.found.len();
        item.found.retain(|found| {
            let path = display::place(name, found);
            !self.fingerprints.contains(&format!("{path}:{}:{}", found.rule, found.start_line))
                && !self.fingerprints.contains(&fingerprint(&path, found))
                && (self.secrets.is_empty()
                    || !self.secrets.contains(&(path.to_string(), found.rule.clone(), found.secret)))
        });
        before - item.found.len()
    }
}
