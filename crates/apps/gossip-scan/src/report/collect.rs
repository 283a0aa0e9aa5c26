//! Builds a report from the items of a local or distributed scan, and omits accepted findings.

use super::ignored::Ignored;
use super::{Report, redact};
use crate::confidence::Confidence;
use crate::item::{Found, Item, Key, Revision, SecretId, SecretKey};
use crate::text;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

#[derive(Debug)]
pub struct Collector {
    report: Report,
    key: SecretKey,
    /// The accepted findings, matched against file names as the report shows them.
    accepted: Ignored,
    /// The ignore list in the scanned folder or current repository. Its paths are relative to that location.
    local: Ignored,
    repository: Option<RepositoryFiles>,
    /// Whether a path relative to a repository is unambiguous.
    is_single_repository: bool,
    accepted_rule_ids: BTreeSet<String>,
    min_confidence: Confidence,
    /// All secrets that a history scan found, including accepted ones.
    secrets: HashSet<SecretId>,
}

/// The results of the current repository, regrouped by file.
#[derive(Debug, Default)]
struct RepositoryFiles {
    name: Key,
    files: BTreeMap<Key, Item>,
    /// A secret that is added to the same file again, as by a cherry-pick, is reported only the first time.
    seen: HashSet<(Key, String, SecretId, u32)>,
}

impl Collector {
    pub fn new(report: Report, key: SecretKey, accepted: Ignored, is_single_repository: bool) -> Self {
        let accepted_rule_ids = accepted.rule_ids().into_iter().map(str::to_owned).collect();
        let local = Ignored::new(key.clone());
        let min_confidence = Confidence::Low;
        Self {
            report,
            key,
            accepted,
            local,
            repository: None,
            is_single_repository,
            accepted_rule_ids,
            min_confidence,
            secrets: HashSet::new(),
        }
    }

    pub fn set_min_confidence(&mut self, confidence: Confidence) {
        self.min_confidence = confidence;
    }

    /// Applies the `.gitleaksignore` of the scanned folder to the items that follow. `file` is its name in warnings.
    pub fn use_ignore_list(&mut self, file: &str, text: &str) {
        self.local = Ignored::new(self.key.clone());
        for line in self.local.read_ignore_list(text, "") {
            self.warn(format!("{file}: line {line} is not a fingerprint"));
        }
        self.accepted_rule_ids.extend(self.local.rule_ids().into_iter().map(str::to_owned));
    }

    pub fn warn(&mut self, warning: String) {
        self.report.warnings.insert(warning);
    }

    /// Adds a file that appears in the report as `name`.
    pub fn add_file(&mut self, name: Key, mut item: Item) {
        let before = item.found.len();
        let mut found = std::mem::take(&mut item.found);
        found.retain(|found| !self.is_accepted(&name, &item.key, found));
        self.report.accepted += before - found.len();
        let before = found.len();
        found.retain(|found| found.evidence.confidence >= self.min_confidence);
        self.report.below_min_confidence += before - found.len();
        self.report.push(name, Item { found, ..item });
    }

    fn is_accepted(&self, name: &Key, relative: &Key, found: &Found) -> bool {
        let aliases = self.report.rules.get(&found.rule).map_or(&[][..], |rule| &rule.aliases);
        // gitleaks reports paths relative to the repository.
        let is_history = found.commit.is_some() || self.is_single_repository;
        self.accepted.contains(name, found, aliases, false)
            || self.local.contains(relative, found, aliases, false)
            || (is_history && self.accepted.contains(relative, found, aliases, !self.is_single_repository))
    }

    /// Adds an item of a history scan. Items must arrive in key order.
    pub fn add_history(&mut self, item: Item) {
        let (name, suffix) = item.key.split_repository();
        if self.repository.as_ref().is_some_and(|repository| repository.name.0 != name) {
            self.flush_repository();
        }
        let Revision { commit, mut files, rules, ignore_list, warnings } =
            item.revision.map(|boxed| *boxed).unwrap_or_default();
        let folder = text::readable(name);
        if suffix.is_empty() {
            self.use_ignore_list(&format!("{folder}.gitleaksignore"), &ignore_list.unwrap_or_default());
        }
        warnings.into_iter().for_each(|warning| self.warn(format!("{folder}{warning}")));
        for rule in rules {
            self.report.rules.entry(rule.id.clone()).or_insert(rule);
        }
        let id = suffix.rsplit(|byte| *byte == b':').next().filter(|id| id.len() < suffix.len());
        let explain = |reason| match id {
            Some(id) => format!("in commit {}: {reason}", text::readable(id).trim_end_matches('\0')),
            None => reason,
        };
        files.extend(item.skipped.map(|reason| Item::unscanned(Key::default(), reason)));
        let commit = commit.map(Arc::new);
        let repository =
            self.repository.get_or_insert_with(|| RepositoryFiles { name: Key(name.to_vec()), ..Default::default() });
        for file in files {
            self.secrets.extend(file.found.iter().map(|found| found.secret));
            let all = repository.files.entry(file.key.clone()).or_insert_with(|| Item::new(file.key.clone()));
            all.skipped = all.skipped.take().or(file.skipped.map(explain));
            let is_first = |found: &Found| {
                repository.seen.insert((file.key.clone(), found.rule.clone(), found.secret, found.copy))
            };
            all.found
                .extend(file.found.into_iter().filter(is_first).map(|found| Found { commit: commit.clone(), ..found }));
        }
    }

    fn flush_repository(&mut self) {
        let Some(RepositoryFiles { name, files, .. }) = self.repository.take() else { return };
        for (path, item) in files {
            self.add_file(Key([&name.0[..], &path.0].concat()), item);
        }
    }

    pub fn finish(mut self) -> Report {
        self.flush_repository();
        redact::commits(&mut self.report.items, &self.key, &self.secrets);
        for id in self.report.rules.values().flat_map(|rule| rule.ids()) {
            self.accepted_rule_ids.remove(id);
        }
        if !self.accepted_rule_ids.is_empty() {
            let ids = Vec::from_iter(std::mem::take(&mut self.accepted_rule_ids)).join(", ");
            self.warn(format!("these ids in the baseline or .gitleaksignore match no rule: {ids}"));
        }
        self.report
    }
}
