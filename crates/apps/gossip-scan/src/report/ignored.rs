//! Findings that the user has accepted: a baseline, which is an earlier report, and `.gitleaksignore`.

use super::{display, redact};
use crate::item::{Found, Key, REDACTED, SecretId, SecretKey};
use crate::text;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::path::Path;

/// Identifies a finding as gitleaks does: by commit (if there is one), file, rule and line.
pub fn fingerprint(path: &str, found: &Found) -> String {
    let commit = found.commit.as_ref().map_or(String::new(), |commit| format!("{}:", commit.id));
    format!("{commit}{path}:{}:{}", found.rule, found.start_line)
}

/// Precedes the last part of a stable fingerprint.
const STABLE_PREFIX: &str = "check-";

/// Identifies a finding by its file, rule and secret, so that it applies on any line and in any commit.
pub fn stable_fingerprint(path: &str, found: &Found) -> String {
    format!("{path}:{}:{STABLE_PREFIX}{:08x}", found.rule, stable_check(found))
}

/// Derived only from what a redacted report shows. A full hash of the secret would confirm a guess.
fn stable_check(found: &Found) -> u32 {
    let entropy = rounded(found.entropy as f32).unwrap_or(0);
    let hash = Sha256::digest(format!("{entropy} {}", found.check.unwrap_or(0)));
    u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])
}

#[derive(Debug)]
pub struct Ignored {
    key: SecretKey,
    /// Keyed by file, then by rule id.
    entries: HashMap<String, HashMap<String, HashSet<(Scope, Identity)>>>,
}

/// The scans in which an entry applies.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Scope {
    Anywhere,
    Commit(String),
    /// Applies to findings in current files, which have no commit.
    CurrentFiles,
}

/// How an entry identifies its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Identity {
    /// The secret itself, which may move to another line.
    Secret(SecretId),
    /// See [`stable_check`].
    Stable(u32),
    Redacted {
        line: u64,
        entropy: Option<u32>,
        check: Option<u16>,
    },
}

/// The fields of a report that a baseline uses.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BaselineEntry {
    #[serde(rename = "RuleID")]
    rule_id: String,
    file: String,
    start_line: u64,
    #[serde(default)]
    secret: String,
    #[serde(default)]
    commit: String,
    #[serde(default)]
    entropy: f32,
    secret_check: Option<u16>,
}

/// The gitleaks rules whose secret includes more text than the equivalent built-in rule's secret.
const LONGER_IN_GITLEAKS: [&str; 5] =
    ["curl-auth-header", "curl-auth-user", "kubernetes-secret-yaml", "private-key", "slack-webhook-url"];

/// The parts of such a secret that a built-in rule may report.
fn shorter_secrets(secret: &str) -> Vec<&str> {
    /// The built-in rules report only this much of a long private key.
    const KEY_LENGTHS: std::ops::Range<usize> = 1_000..1_400;
    if secret.starts_with("-----") {
        return KEY_LENGTHS.filter_map(|length| secret.get(..length)).collect();
    }
    redact::candidates(secret).map(|range| &secret[range]).collect()
}

/// Rounds an entropy for comparison. Zero means that the report does not have it.
fn rounded(entropy: f32) -> Option<u32> {
    (entropy > 0.0).then(|| (entropy * 1e4).round() as u32)
}

/// A path as an ignore list can hold it: on one line, without leading blanks, and with either kind of slash.
fn listed_path(path: &str) -> String {
    display::plain(path).trim_start().replace('\\', "/")
}

/// The parts of a line in an ignore list.
struct Fingerprint<'a> {
    commit: Option<&'a str>,
    file: &'a str,
    rule: &'a str,
    /// The line number or the stable check, as written and parsed.
    last: (&'a str, Identity),
}

impl<'a> Fingerprint<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut parts = line.trim().rsplitn(3, ':');
        let (last, rule, file) = (parts.next()?, parts.next()?, parts.next()?);
        let identity = match last.strip_prefix(STABLE_PREFIX) {
            Some(check) => Identity::Stable(u32::from_str_radix(check, 16).ok().filter(|_| check.len() == 8)?),
            None => Identity::Redacted { line: last.parse().ok()?, entropy: None, check: None },
        };
        let is_commit = |id: &str| matches!(id.len(), 40 | 64) && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        let (commit, file) = match file.split_once(':') {
            Some((commit, file)) if is_commit(commit) => (Some(commit), file),
            _ => (None, file),
        };
        Some(Self { commit, file: file.strip_prefix("./").unwrap_or(file), rule, last: (last, identity) })
    }
}

/// The lines of an ignore list for the files in `folder`, made relative to it. `folder` ends with a slash.
pub(crate) fn lines_below(list: &str, folder: &str) -> String {
    let folder = listed_path(folder);
    let relative = |Fingerprint { commit, file, rule, last: (last, _) }| {
        let commit = commit.map_or(String::new(), |commit| format!("{commit}:"));
        Some(format!("{commit}./{}:{rule}:{last}\n", listed_path(file).strip_prefix(&folder)?))
    };
    list.lines().filter_map(Fingerprint::parse).filter_map(relative).collect()
}

impl Ignored {
    pub fn new(key: SecretKey) -> Self {
        Self { key, entries: HashMap::new() }
    }

    fn insert(&mut self, file: &str, rule: &str, scope: Scope, identity: Identity) {
        let file = listed_path(file.strip_prefix("./").unwrap_or(file));
        let rules = self.entries.entry(file).or_default();
        // The model finds most of the credentials in curl commands.
        for rule in [rule].into_iter().chain(rule.starts_with("curl-auth-").then_some("generic-api-key")) {
            rules.entry(rule.to_owned()).or_default().insert((scope.clone(), identity));
        }
    }

    /// Reads a report in the format `json` or `jsonl`, from gitleaks or this program.
    pub fn read_baseline(&mut self, path: &Path) -> io::Result<()> {
        let bytes = std::fs::read(path)?;
        let text = text::whole(&bytes)?;
        let text = text.trim();
        let entries: Result<Vec<BaselineEntry>, _> = if text.starts_with('[') {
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
        for BaselineEntry { rule_id, file, start_line, secret, commit, entropy, secret_check } in entries {
            let is_redacted = secret.is_empty() || secret == REDACTED || secret.ends_with("...");
            let identity = if is_redacted {
                Identity::Redacted { line: start_line, entropy: rounded(entropy), check: secret_check }
            } else {
                Identity::Secret(self.key.id(&secret))
            };
            let scope = if is_redacted && !commit.is_empty() { Scope::CurrentFiles } else { Scope::Anywhere };
            self.insert(&file, &rule_id, scope, identity);
            if !commit.is_empty() {
                self.insert(&file, &rule_id, Scope::Commit(commit.clone()), identity);
            }
            if secret_check.is_some() || !LONGER_IN_GITLEAKS.contains(&rule_id.as_str()) {
                continue;
            }
            if !is_redacted {
                for part in shorter_secrets(&secret) {
                    self.insert(&file, &rule_id, Scope::Anywhere, Identity::Secret(self.key.id(part)));
                }
            } else if !commit.is_empty() {
                // The entropy differs too, but a line number within a commit cannot change.
                let line = Identity::Redacted { line: start_line, entropy: None, check: None };
                self.insert(&file, &rule_id, Scope::Commit(commit), line);
            }
        }
        Ok(())
    }

    /// Also applies the entries to the same paths below `folder`, which ends with a slash.
    pub fn copy_to(&mut self, folder: &str) {
        for (file, rules) in self.entries.clone() {
            let copies = self.entries.entry(listed_path(&format!("{folder}{file}"))).or_default();
            rules.into_iter().for_each(|(rule, entries)| copies.entry(rule).or_default().extend(entries));
        }
    }

    /// Reads a `.gitleaksignore`, which has one fingerprint on each line, and puts `folder` before its paths. Returns the
    /// numbers of the invalid lines, whose text may be a secret.
    ///
    /// A path can start with `#`, so such a line is a comment only for the files that do not have that name.
    pub fn read_ignore_list(&mut self, text: &str, folder: &str) -> Vec<usize> {
        let mut invalid = Vec::new();
        for (line, position) in text.lines().map(str::trim).zip(1..) {
            match Fingerprint::parse(line) {
                Some(Fingerprint { commit, file, rule, last: (_, identity) }) => {
                    let scope = commit.map_or(Scope::Anywhere, |commit| Scope::Commit(commit.to_owned()));
                    self.insert(&format!("{folder}{file}"), rule, scope, identity);
                }
                None if line.is_empty() || line.starts_with('#') => {}
                None => invalid.push(position),
            }
        }
        invalid
    }

    /// The ids that the entries use, without those of lines that may be comments.
    pub(super) fn rule_ids(&self) -> BTreeSet<&str> {
        let entries = self.entries.iter().filter(|(file, _)| !file.starts_with('#') && !file.contains("/#"));
        entries.flat_map(|(_, rules)| rules.keys()).map(String::as_str).collect()
    }

    /// Whether a finding in the file `name` is accepted under its rule id or one of the `aliases`.
    ///
    /// With `by_commit`, only entries that specify the finding's commit are considered. Use it for a `name` that is
    /// ambiguous without the commit.
    pub(super) fn contains(&self, name: &Key, found: &Found, aliases: &[String], by_commit: bool) -> bool {
        let rules = (!self.entries.is_empty()).then(|| self.entries.get(&listed_path(&display::place(name, found))));
        let Some(rules) = rules.flatten() else { return false };
        let own = found.commit.as_ref().map_or(Scope::CurrentFiles, |commit| Scope::Commit(commit.id.clone()));
        let scopes = [own, Scope::Anywhere];
        let redacted = |entropy, check| Identity::Redacted { line: found.start_line, entropy, check };
        let entropy = rounded(found.entropy as f32);
        let identities = [
            Identity::Secret(found.secret),
            Identity::Stable(stable_check(found)),
            redacted(None, None),
            redacted(entropy, None),
            redacted(entropy, found.check),
        ];
        std::iter::once(&found.rule).chain(aliases).filter_map(|id| rules.get(id)).any(|entries| {
            let has = |scope: &Scope| identities.iter().any(|identity| entries.contains(&(scope.clone(), *identity)));
            scopes[..if by_commit { 1 } else { 2 }].iter().any(has)
        })
    }
}
