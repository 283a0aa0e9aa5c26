//! Parses a `gitleaks.toml`: keys in any case, both forms of allowlists, and `[extend]`.

use super::assigned::Extractor;
use super::keys::lower_case_keys;
use super::pattern::Validation;
use super::{ReadFile, RulesError, builtin};
use crate::confidence::{Checksum, Confidence};
use crate::text;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Keys that cannot affect findings, and need no warning.
const INFORMATIONAL_KEYS: [&str; 4] = ["title", "description", "minversion", "betterleaksminversion"];
/// The maximum length of a chain of files that extend one another.
const MAX_FILES: usize = 8;

/// Placeholders, variables and the passwords of examples.
const PLACEHOLDERS: &str = r"^[<\[{$%*(]|^(?i:x{3,}|\*{3,}|pass|password|passwd|pwd|pw|passw0rd|p4ssw0rd|p(?:a|%40)ss[a-z0-9%]{0,8}|secret|changeme|change_me|example|test|guest|tiger|root|admin|user|username|postgres|mysql|mongo|mongodb|redis|rabbitmq|default|foo|bar|baz|1234(?:5(?:6(?:7(?:8)?)?)?)?|your.{0,40}|replace.?(?:me|with).{0,40}|my.?(?:secret|pass).{0,12}|.{0,12}(?:password|passwd|secret)[0-9]{0,4}|[a-z_]{0,24}token)\]?$";

/// The sets of built-in rules. Each includes the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Builtin {
    Providers,
    Default,
    /// The set for `useDefault`. Like gitleaks, it also reports identifiers that are not secret.
    Gitleaks,
    All,
}

impl Builtin {
    /// The smallest set that includes a rule file.
    fn of_file(name: &str) -> Self {
        match name {
            "generic.toml" => Self::Default,
            "identifiers.toml" => Self::Gitleaks,
            "optional.toml" => Self::All,
            _ => Self::Providers,
        }
    }
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct Config {
    #[serde(default)]
    extend: Extend,
    #[serde(default)]
    pub(super) rules: Vec<Rule>,
    allowlist: Option<Allowlist>,
    #[serde(default)]
    pub(super) allowlists: Vec<Allowlist>,
    #[serde(flatten)]
    other: BTreeMap<String, toml::Value>,
}

#[derive(Debug, Default, Deserialize)]
struct Extend {
    path: Option<PathBuf>,
    #[serde(default, rename = "usedefault")]
    use_default: bool,
    #[serde(default, rename = "disabledrules")]
    disabled_rules: Vec<String>,
    #[serde(flatten)]
    other: BTreeMap<String, toml::Value>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct Rule {
    #[serde(default)]
    pub(super) id: String,
    #[serde(default)]
    pub(super) aliases: Vec<String>,
    /// For an alias that covers only some of this rule's secrets, a regex that matches those secrets.
    #[serde(default)]
    alias_secrets: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) builtin: bool,
    #[serde(skip)]
    pub(super) validation: Validation,
    #[serde(default)]
    pub(super) description: String,
    /// Where the provider describes this kind of secret.
    #[serde(default)]
    pub(super) documentation: String,
    pub(super) path: Option<String>,
    pub(super) regex: Option<String>,
    /// A regex for part of a name. With it, `regex` describes the assigned value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) assigned_to: Option<String>,
    /// A plain regex for the forms of the secret that are not assignments.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) also: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) extractor: Option<Extractor>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) min_score: Option<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "known_confidence")]
    pub(super) confidence: Option<Confidence>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) checksum: Option<Checksum>,
    /// Whether a random secret has high confidence, whatever `confidence` is.
    #[serde(default)]
    pub(super) random_is_high: bool,
    #[serde(default, skip_serializing)]
    allow_placeholders: bool,
    #[serde(default, rename = "secretgroup")]
    pub(super) secret_group: usize,
    #[serde(default)]
    pub(super) entropy: f64,
    #[serde(default)]
    pub(super) keywords: Vec<String>,
    #[serde(default)]
    pub(super) tags: Vec<String>,
    allowlist: Option<Allowlist>,
    #[serde(default)]
    pub(super) allowlists: Vec<Allowlist>,
    #[serde(default)]
    pub(super) required: Vec<Required>,
    #[serde(default, rename = "skipreport")]
    pub(super) skip_report: bool,
    /// Texts that the rule must match, and texts that it must not match. `gossip-scan rules` tests them.
    #[serde(default)]
    pub(super) examples: Vec<String>,
    #[serde(default)]
    pub(super) near_misses: Vec<String>,
    #[serde(flatten, skip_serializing)]
    other: BTreeMap<String, toml::Value>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct Allowlist {
    #[serde(default)]
    pub(super) condition: String,
    #[serde(default)]
    pub(super) commits: Vec<String>,
    #[serde(default)]
    pub(super) paths: Vec<String>,
    #[serde(default, rename = "regextarget")]
    pub(super) regex_target: String,
    #[serde(default)]
    pub(super) regexes: Vec<String>,
    #[serde(default)]
    pub(super) stopwords: Vec<String>,
    #[serde(default, rename = "targetrules")]
    pub(super) target_rules: Vec<String>,
    #[serde(flatten, skip_serializing)]
    other: BTreeMap<String, toml::Value>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Required {
    #[serde(default)]
    pub(super) id: String,
    #[serde(rename = "withinlines")]
    pub(super) within_lines: Option<u64>,
    #[serde(rename = "withincolumns")]
    pub(super) within_columns: Option<u64>,
    #[serde(flatten, skip_serializing)]
    other: BTreeMap<String, toml::Value>,
}

/// All rules from a file and the files that it extends, in the order in which they are listed.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct Merged {
    pub(super) rules: Vec<Rule>,
    pub(super) allowlists: Vec<Allowlist>,
    #[serde(skip)]
    pub(super) warnings: Vec<String>,
    /// Keys that have no effect, and how often each occurs.
    #[serde(skip)]
    pub(super) unknown_keys: BTreeMap<String, usize>,
    /// Ids that are disabled or modified, but match no rule.
    #[serde(skip)]
    pub(super) unknown_ids: BTreeSet<String>,
}

impl Merged {
    pub(super) fn builtin(set: Builtin) -> Result<Self, RulesError> {
        let mut all = Self::default();
        for (name, source) in builtin::FILES.iter().filter(|(name, _)| Builtin::of_file(name) <= set) {
            let invalid = |error: serde_json::Error| RulesError::File { path: name.into(), reason: error.to_string() };
            let config = serde_json::from_str(source).map_err(invalid)?;
            let mut one = Self::from_config(Path::new(name), config, &|_| Err(std::io::ErrorKind::NotFound.into()), 1)?;
            for rule in one.rules.drain(..) {
                match all.rules.iter_mut().find(|earlier| !rule.is_complete() && earlier.id == rule.id) {
                    Some(earlier) => earlier.change(rule),
                    None => all.rules.push(Rule {
                        random_is_high: Builtin::of_file(name) == Builtin::Providers,
                        builtin: true,
                        validation: Validation::InTests,
                        ..rule
                    }),
                }
            }
            all.absorb(one);
        }
        Ok(all)
    }

    /// Merges all settings of another file, except its rules.
    fn absorb(&mut self, other: Self) {
        self.allowlists.extend(other.allowlists);
        self.warnings.extend(other.warnings);
        self.unknown_ids.extend(other.unknown_ids);
        for (key, count) in other.unknown_keys {
            *self.unknown_keys.entry(key).or_default() += count;
        }
    }

    pub(super) fn read(path: &Path, read: ReadFile<'_>, depth: usize) -> Result<Self, RulesError> {
        let failed = |source| RulesError::Read { path: path.to_owned(), source };
        let bytes = read(path).map_err(failed)?;
        Self::parse(path, &text::whole(&bytes).map_err(failed)?, read, depth)
    }

    pub(super) fn parse(path: &Path, source: &str, read: ReadFile<'_>, depth: usize) -> Result<Self, RulesError> {
        let invalid = |reason: String| RulesError::File { path: path.to_owned(), reason };
        let table: toml::Table = source.parse().map_err(|error| invalid(describe(&error, source)))?;
        let config = lower_case_keys(toml::Value::Table(table));
        Self::from_config(path, config.try_into().map_err(|error| invalid(describe(&error, source)))?, read, depth)
    }

    fn from_config(path: &Path, mut config: Config, read: ReadFile<'_>, depth: usize) -> Result<Self, RulesError> {
        let invalid = |reason: String| RulesError::File { path: path.to_owned(), reason };
        let mut merged = Self::default();
        if config.allowlist.is_some() && !config.allowlists.is_empty() {
            return Err(invalid("has both [allowlist], the old form, and [[allowlists]]: keep one".into()));
        }
        config.allowlists.extend(config.allowlist.take());
        merged.note_unknown(&config.other);
        merged.note_unknown(&config.extend.other);
        config.allowlists.iter().for_each(|list| merged.note_unknown(&list.other));
        for mut rule in config.rules {
            if rule.id.trim().is_empty() {
                let hint = rule.regex.as_ref().or(rule.path.as_ref()).unwrap_or(&rule.description);
                return Err(invalid(format!("a rule has no id (regex, path or description: {hint:?})")));
            }
            if rule.allowlist.is_some() && !rule.allowlists.is_empty() {
                let id = &rule.id;
                return Err(invalid(format!("rule {id:?} has both allowlist, the old form, and allowlists: keep one")));
            }
            rule.allowlists.extend(rule.allowlist.take());
            if rule.allow_placeholders {
                rule.allowlists.push(Allowlist { regexes: vec![PLACEHOLDERS.into()], ..Allowlist::default() });
            }
            merged.note_unknown(&rule.other);
            rule.allowlists.iter().for_each(|list| merged.note_unknown(&list.other));
            rule.required.iter().for_each(|required| merged.note_unknown(&required.other));
            if let Some(same) = merged.rules.iter_mut().find(|other| other.id == rule.id) {
                merged.warnings.push(format!(
                    "{}: rule {:?} is defined twice; the last definition is used",
                    path.display(),
                    rule.id
                ));
                *same = rule;
            } else {
                merged.rules.push(rule);
            }
        }
        merged.allowlists = config.allowlists;
        merged.extend(path, config.extend, read, depth)?;
        Ok(merged)
    }

    fn note_unknown(&mut self, other: &BTreeMap<String, toml::Value>) {
        for key in other.keys().filter(|key| !INFORMATIONAL_KEYS.contains(&key.as_str())) {
            *self.unknown_keys.entry(key.clone()).or_default() += 1;
        }
    }

    fn extend(&mut self, path: &Path, extend: Extend, read: ReadFile<'_>, depth: usize) -> Result<(), RulesError> {
        let invalid = |reason: &str| RulesError::File { path: path.to_owned(), reason: reason.into() };
        let mut base = match (&extend.path, extend.use_default) {
            (None, false) => return Ok(()),
            (Some(_), true) => return Err(invalid("[extend] has both path and useDefault: keep one")),
            (Some(_), false) if depth == MAX_FILES => {
                return Err(invalid("[extend] path: too many files, or a cycle"));
            }
            // Relative to the working directory, as in gitleaks, or else to this file.
            (Some(base), false) if read(base).is_ok() => Self::read(base, read, depth + 1)?,
            (Some(base), false) => Self::read(&path.with_file_name("").join(base), read, depth + 1)?,
            (None, true) => Self::builtin(Builtin::Gitleaks)?,
        };
        for id in &extend.disabled_rules {
            // An id that exactly matches a rule's id does not also act as an alias.
            match base.rules.iter().position(|rule| rule.id == *id) {
                Some(index) => drop(base.rules.remove(index)),
                None if base.rules.iter().any(|rule| rule.has_id(id)) => base.rules.retain_mut(|rule| rule.disable(id)),
                None => _ = self.unknown_ids.insert(id.clone()),
            }
        }
        let ours = std::mem::replace(&mut self.rules, std::mem::take(&mut base.rules));
        for rule in ours {
            let is_complete = rule.is_complete();
            // A rule with its own regex keeps its id in reports, even if that id is an alias.
            let by_alias = !is_complete && self.rules.iter().all(|old| old.id != rule.id);
            let modifies = |old: &&mut Rule| old.id == rule.id || (by_alias && old.has_id(&rule.id));
            let mut modified = false;
            for old in self.rules.iter_mut().filter(modifies) {
                old.change(rule.clone());
                modified = true;
            }
            if !modified && extend.use_default && !is_complete {
                self.unknown_ids.insert(rule.id);
            } else if !modified {
                self.rules.push(rule);
            }
        }
        self.absorb(base);
        Ok(())
    }
}

impl Rule {
    pub(super) fn has_id(&self, id: &str) -> bool {
        self.id == id || self.aliases.iter().any(|alias| alias == id)
    }

    /// Whether this defines a rule, instead of only modifying one.
    fn is_complete(&self) -> bool {
        self.regex.is_some() || self.path.is_some() || self.extractor.is_some()
    }

    /// Stops reporting the secrets that `id` covers. Returns whether the rule still finds other secrets.
    fn disable(&mut self, id: &str) -> bool {
        let Some(regex) = self.alias_secrets.get(id) else { return !self.has_id(id) };
        self.allowlists.push(Allowlist { regexes: vec![regex.clone()], ..Allowlist::default() });
        true
    }

    /// Applies an extending file's definition: single values are replaced, and lists are appended to.
    fn change(&mut self, new: Rule) {
        self.validation = Validation::Now;
        if !new.description.is_empty() {
            self.description = new.description;
        }
        if new.entropy != 0.0 {
            self.entropy = new.entropy;
        }
        if new.secret_group != 0 {
            self.secret_group = new.secret_group;
        }
        if new.regex.is_some() || new.extractor.is_some() {
            // A new regex describes the whole match, unless it comes with its own `assigned_to`.
            self.regex = new.regex;
            self.extractor = new.extractor;
            self.assigned_to = None;
            self.also = None;
        }
        self.assigned_to = new.assigned_to.or(self.assigned_to.take());
        self.also = new.also.or(self.also.take());
        self.min_score = new.min_score.or(self.min_score);
        self.random_is_high &= new.confidence.is_none();
        self.confidence = new.confidence.or(self.confidence);
        self.checksum = new.checksum.or(self.checksum);
        self.path = new.path.or(self.path.take());
        self.tags.extend(new.tags);
        self.keywords.extend(new.keywords);
        self.allowlists.extend(new.allowlists);
        self.required.extend(new.required);
        self.examples.extend(new.examples);
        self.near_misses.extend(new.near_misses);
    }
}

/// Ignores unknown confidence values, so that files written for other scanners still load.
fn known_confidence<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Confidence>, D::Error> {
    let value = toml::Value::deserialize(deserializer)?;
    Ok(value.as_str().and_then(|name| clap::ValueEnum::from_str(name, true).ok()))
}

/// Formats a parse error as one line, with its line number if that is known.
fn describe(error: &toml::de::Error, source: &str) -> String {
    let before = error.span().and_then(|span| source.get(..span.start));
    let line = before.map_or(String::new(), |before| format!("line {}: ", before.matches('\n').count() + 1));
    // For an error without a position, the full message includes the key.
    let what = if line.is_empty() { error.to_string() } else { error.message().to_owned() };
    let key = error.span().and_then(|span| source.get(span)).filter(|_| what == "duplicate key");
    format!("{line}{}{}", what.trim().replace('\n', ", "), key.map_or(String::new(), |key| format!(" `{key}`")))
}
