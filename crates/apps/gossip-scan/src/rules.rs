//! Rules: patterns and allowlists, built in or read from a `gitleaks.toml`.

mod allow;
mod assigned;
mod builtin;
mod file;
mod keys;
mod pattern;
mod syntax;

pub use allow::FileContext;
pub(crate) use allow::{Allowlist, Candidate, Line, LongLines};
pub(crate) use assigned::Assigned;
pub(crate) use pattern::{Expression, Pattern};

use crate::confidence::{Checksum, Confidence};
use crate::item::RuleInfo;
use file::{Builtin, Merged};
use pattern::Validation;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Why rules could not be read. A scan never runs with only some of its rules.
#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    #[error("{}: rule {rule:?}: {reason}", path.display())]
    Rule { path: PathBuf, rule: String, reason: String },
}

/// Returns the content of a rules file.
pub type ReadFile<'a> = &'a dyn Fn(&Path) -> std::io::Result<Vec<u8>>;

/// The id under which gitleaks reports secrets that it has no specific rule for.
const GITLEAKS_GENERIC: &str = "generic-api-key";

/// One kind of secret.
#[derive(Debug)]
pub struct Rule {
    pub id: String,
    /// The ids of the gitleaks rules that find the same secrets.
    pub aliases: Vec<String>,
    pub(crate) is_builtin: bool,
    pub description: String,
    /// Where the provider describes this kind of secret; may be empty.
    pub documentation: String,
    pub tags: Vec<String>,
    /// Texts that the rule must find, each on its own.
    pub examples: Vec<String>,
    /// Similar texts that the rule must not match.
    pub near_misses: Vec<String>,
    pub(crate) keywords: Vec<String>,
    pub(crate) path: Option<Expression>,
    pub(crate) pattern: Option<Pattern>,
    pub(crate) assigned: Option<Assigned>,
    pub(crate) confidence: Confidence,
    /// Whether a random secret raises the confidence to high.
    pub(crate) random_is_high: bool,
    pub(crate) checksum: Option<Checksum>,
    /// Whether the id contains "generic". gitleaks gives such rules a lower priority.
    pub(crate) is_generic: bool,
    pub(crate) specificity: Specificity,
    pub(crate) secret_group: usize,
    pub(crate) entropy: f64,
    pub(crate) allowlists: Vec<Allowlist>,
    pub(crate) required: Vec<Required>,
    /// Whether the rule's matches are unreported, and only used by rules that require it.
    pub(crate) silent: bool,
}

/// How specific a rule is. If several rules find the same secret, the most specific rule reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Specificity {
    Scored,
    /// The rule recognizes the text around the secret, such as a URL.
    Context,
    Named,
    Format,
    /// A plain rule from the user's file.
    Custom,
}

/// Another rule that must match nearby.
#[derive(Debug)]
pub(crate) struct Required {
    pub(crate) rule: usize,
    pub(crate) within_lines: Option<u64>,
    pub(crate) within_columns: Option<u64>,
}

/// A set of rules, ready to scan with.
#[derive(Debug)]
pub struct Rules {
    rules: Vec<Rule>,
    pub(crate) allowlists: Vec<Allowlist>,
    /// Keys and ids in the file that have no effect.
    pub warnings: Vec<String>,
    merged: Merged,
    json: OnceLock<String>,
}

impl Rules {
    /// The built-in rules. `optional` adds identifiers and findings of low confidence.
    pub fn builtin(optional: bool) -> Result<Self, RulesError> {
        let set = if optional { Builtin::All } else { Builtin::Default };
        Self::compile(Path::new("built-in rules"), Merged::builtin(set)?)
    }

    /// The default rules, without those that use the model.
    pub fn providers() -> Result<Self, RulesError> {
        Self::compile(Path::new("built-in rules"), Merged::builtin(Builtin::Providers)?)
    }

    /// A file in the format of `gitleaks.toml`.
    pub fn read(path: &Path) -> Result<Self, RulesError> {
        Self::read_with(path, &|path| std::fs::read(path))
    }

    /// Like [`Rules::read`], but `read` provides the content of the file and of the files that it extends.
    pub fn read_with(path: &Path, read: ReadFile<'_>) -> Result<Self, RulesError> {
        Self::compile(path, Merged::read(path, read, 1)?)
    }

    /// Parses the text of a rules file. Errors refer to it as `name`.
    pub fn parse(name: &str, text: &str) -> Result<Self, RulesError> {
        Self::compile(Path::new(name), Merged::parse(Path::new(name), text, &|path| std::fs::read(path), 1)?)
    }

    /// Rules that another process serialized as [`Rules::json`].
    pub fn from_json(name: &str, text: &str) -> Result<Self, RulesError> {
        let merged = serde_json::from_str(text)
            .map_err(|error| RulesError::File { path: name.into(), reason: error.to_string() })?;
        Self::compile(Path::new(name), merged)
    }

    /// The serialized rules, for [`Rules::from_json`].
    pub fn json(&self) -> &str {
        self.json.get_or_init(|| serde_json::to_string(&self.merged).expect("all keys are strings"))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter()
    }

    pub(crate) fn as_slice(&self) -> &[Rule] {
        &self.rules
    }

    /// Whether an allowlist excludes a whole file or folder.
    pub fn allow(&self, place: FileContext<'_>) -> bool {
        self.allowlists.iter().any(|list| list.allows_file(place))
    }

    /// Whether any allowlist lists this commit.
    pub(crate) fn names_commit(&self, id: &str) -> bool {
        self.allowlists
            .iter()
            .chain(self.rules.iter().flat_map(|rule| &rule.allowlists))
            .any(|list| list.names_commit(id))
    }

    pub fn infos(&self) -> Vec<RuleInfo> {
        self.iter().map(Rule::info).collect()
    }

    fn compile(path: &Path, mut merged: Merged) -> Result<Self, RulesError> {
        if merged.rules.is_empty() {
            // A scan without rules would find nothing, and its result would look clean.
            return Err(RulesError::File {
                path: path.to_owned(),
                reason: "has no rules: add some, or set useDefault = true under [extend]".into(),
            });
        }
        let mut rules = Vec::with_capacity(merged.rules.len());
        for rule in &merged.rules {
            let invalid = |reason| RulesError::Rule { path: path.to_owned(), rule: rule.id.clone(), reason };
            rules.push(Rule::compile(rule, &merged.rules).map_err(invalid)?);
        }
        let mut this = Self {
            allowlists: Vec::new(),
            warnings: Vec::new(),
            merged: Merged::default(),
            json: OnceLock::new(),
            rules,
        };
        let mut unknown_ids: BTreeSet<String> = merged.unknown_ids.clone();
        for (number, list) in merged.allowlists.iter().enumerate() {
            let invalid = |reason| RulesError::File {
                path: path.to_owned(),
                reason: format!("allowlist {} {reason}", number + 1),
            };
            if list.target_rules.is_empty() {
                this.allowlists.push(Allowlist::new(list, Validation::Now).map_err(invalid)?);
            }
            for id in &list.target_rules {
                let mut is_known = false;
                for (rule, _) in this.rules.iter_mut().zip(&merged.rules).filter(|(_, rule)| rule.has_id(id)) {
                    rule.allowlists.push(Allowlist::new(list, Validation::Now).map_err(invalid)?);
                    is_known = true;
                }
                unknown_ids.extend((!is_known).then(|| id.clone()));
            }
        }
        this.warnings = std::mem::take(&mut merged.warnings);
        for (key, &count) in &merged.unknown_keys {
            let count = if count > 1 { format!(" ({count} times)") } else { String::new() };
            this.warnings.push(format!("{}: key {key:?} is not known and has no effect{count}", path.display()));
        }
        if !unknown_ids.is_empty() {
            let ids = Vec::from_iter(unknown_ids).join(", ");
            this.warnings.push(format!("{}: these ids match no rule: {ids}", path.display()));
        }
        Ok(Self { merged, ..this })
    }
}

impl Rule {
    pub fn info(&self) -> RuleInfo {
        let mut aliases = self.aliases.clone();
        aliases.extend((self.is_builtin && aliases.is_empty()).then(|| GITLEAKS_GENERIC.to_owned()));
        RuleInfo {
            id: self.id.clone(),
            aliases,
            description: self.description.clone(),
            documentation: self.documentation.clone(),
            tags: self.tags.clone(),
        }
    }

    /// Whether a matching path is itself the finding.
    pub(crate) fn is_path_only(&self) -> bool {
        self.pattern.is_none() && self.assigned.is_none()
    }

    /// Whether the rule's path condition or one of its allowlists excludes a whole file.
    pub(crate) fn skips_file(&self, place: FileContext<'_>) -> bool {
        self.path.as_ref().is_some_and(|regex| !place.matches(regex))
            || self.allowlists.iter().any(|list| list.allows_file(place))
    }

    /// Whether the rule starts at each keyword, instead of searching around it.
    pub(crate) fn has_extractor(&self) -> bool {
        matches!(self.assigned, Some(Assigned::Scored { .. } | Assigned::KubernetesSecret { .. }))
    }

    /// How far from a keyword the rule's patterns can match, or `None` if there is no limit.
    pub(crate) fn reach(&self) -> Option<usize> {
        let name = match &self.assigned {
            Some(Assigned::Named { name, .. }) => Some(name),
            _ => None,
        };
        self.pattern.iter().chain(name).try_fold(0, |reach, pattern| Some(pattern.reach(&self.keywords)?.max(reach)))
    }

    fn compile(rule: &file::Rule, all: &[file::Rule]) -> Result<Self, String> {
        let mut keywords: Vec<String> = rule.keywords.iter().map(|keyword| keyword.to_lowercase()).collect();
        keywords.extend(rule.extractor.iter().flat_map(|extractor| extractor.keywords()).map(str::to_owned));
        let assigned = Assigned::new(rule)?;
        let given = |source: &Option<String>| source.clone().filter(|source| !source.is_empty());
        let (key, regex) = if assigned.is_some() { ("also", &rule.also) } else { ("regex", &rule.regex) };
        let pattern = given(regex).map(|regex| Pattern::new(&regex, rule.validation)).transpose();
        let pattern = pattern.map_err(|error| format!("{key}: {error}"))?;
        let path = given(&rule.path).map(|path| Expression::new(&path, rule.validation)).transpose();
        let path = path.map_err(|error| format!("path: {error}"))?;
        if pattern.is_none() && assigned.is_none() && path.is_none() {
            return Err("has neither regex nor path".into());
        }
        let groups = pattern.as_ref().filter(|_| rule.secret_group > 0).map(|pattern| pattern.expression.groups());
        if let Some(groups) = groups.filter(|groups| rule.secret_group > *groups) {
            return Err(format!("secretGroup is {}, but the regex has {groups} groups", rule.secret_group));
        }
        let required = rule.required.iter().map(|required| {
            let at = all.iter().position(|rule| rule.id == required.id);
            let at = at.or_else(|| all.iter().position(|rule| rule.has_id(&required.id)));
            let at = at.ok_or_else(|| format!("requires rule {:?}, which does not exist", required.id))?;
            if all[at].extractor.is_some() {
                return Err(format!("requires rule {:?}, which has an extractor", required.id));
            }
            Ok(Required { rule: at, within_lines: required.within_lines, within_columns: required.within_columns })
        });
        let is_generic = rule.id.to_lowercase().contains("generic");
        let default = if is_generic || assigned.is_some() { Confidence::Medium } else { Confidence::High };
        let confidence = rule.confidence.unwrap_or(default);
        let specificity = match assigned {
            Some(Assigned::Scored { .. }) => Specificity::Scored,
            Some(Assigned::KubernetesSecret { .. }) => Specificity::Context,
            Some(Assigned::Named { .. }) => Specificity::Named,
            None if !rule.builtin => Specificity::Custom,
            None if confidence < Confidence::High => Specificity::Context,
            None => Specificity::Format,
        };
        Ok(Self {
            checksum: rule.checksum,
            random_is_high: rule.random_is_high,
            assigned,
            confidence,
            is_generic,
            specificity,
            required: required.collect::<Result<_, String>>()?,
            allowlists: rule
                .allowlists
                .iter()
                .map(|list| Allowlist::new(list, rule.validation).map_err(|reason| format!("allowlist: {reason}")))
                .collect::<Result<_, _>>()?,
            id: rule.id.clone(),
            aliases: rule.aliases.clone(),
            is_builtin: rule.builtin,
            description: rule.description.clone(),
            documentation: rule.documentation.clone(),
            tags: rule.tags.clone(),
            examples: rule.examples.clone(),
            near_misses: rule.near_misses.clone(),
            secret_group: rule.secret_group,
            entropy: rule.entropy,
            silent: rule.skip_report,
            keywords,
            path,
            pattern,
        })
    }
}
