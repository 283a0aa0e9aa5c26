//! Allowlists: the secrets, paths and commits that a rules file excludes.

use super::file;
use super::pattern::{Expression, Validation};
use aho_corasick::AhoCorasick;
use std::cell::RefCell;
use std::collections::HashMap;

#[derive(Debug)]
pub(crate) struct Allowlist {
    /// All criteria must match, not just one.
    all: bool,
    commits: Vec<String>,
    paths: Option<Expression>,
    target: Target,
    regexes: Option<Expression>,
    stopwords: Option<AhoCorasick>,
}

#[derive(Clone, Copy, Debug)]
enum Target {
    Secret,
    Match,
    Line,
}

/// The file path and commit of a scanned text.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileContext<'a> {
    /// The path, relative to the scanned folder.
    pub path: &'a str,
    /// The scanned folder as gitleaks would prefix it. Paths in rules match with or without it.
    pub prefix: &'a str,
    pub commit: Option<&'a str>,
}

impl<'a> FileContext<'a> {
    pub fn file(path: &'a str) -> Self {
        Self { path, ..Self::default() }
    }

    /// Whether a rule's path pattern matches this file.
    pub(crate) fn matches(self, regex: &Expression) -> bool {
        regex.is_match(self.path) || (!self.prefix.is_empty() && regex.is_match(&[self.prefix, self.path].concat()))
    }

    /// Whether an allowlist's path pattern matches. A match in the prefix alone does not count, because it would
    /// exclude the scan root itself.
    fn is_allowed_by(self, regex: &Expression) -> bool {
        let folder = self.prefix.trim_end_matches('/');
        regex.is_match(self.path) || (self.matches(regex) && !regex.is_match(self.prefix) && !regex.is_match(folder))
    }
}

/// A possible finding, as input for allowlists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) place: FileContext<'a>,
    pub(crate) secret: &'a str,
    pub(crate) matched: &'a str,
    pub(crate) line: Line<'a>,
}

/// The line of a possible finding.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Line<'a> {
    pub(crate) text: &'a str,
    pub(crate) long: &'a LongLines,
}

/// Caches searches of long lines, keyed by the addresses of the pattern and the line. One line can have thousands of
/// findings, and searching it for each would be quadratic.
#[derive(Debug, Default)]
pub(crate) struct LongLines(RefCell<HashMap<[usize; 3], bool>>);

/// Searches of lines shorter than this are not cached.
const LONG: usize = 2 << 10;

impl Line<'_> {
    /// The address of `pattern` identifies the search in the cache.
    pub(crate) fn has<Q: ?Sized>(self, pattern: &Q, search: impl FnOnce(&str) -> bool) -> bool {
        if self.text.len() < LONG {
            return search(self.text);
        }
        let key = [std::ptr::from_ref(pattern).cast::<u8>().addr(), self.text.as_ptr().addr(), self.text.len()];
        *self.long.0.borrow_mut().entry(key).or_insert_with(|| search(self.text))
    }
}

impl Allowlist {
    pub(super) fn new(list: &file::Allowlist, validation: Validation) -> Result<Self, String> {
        let all = match list.condition.to_uppercase().as_str() {
            "AND" | "&&" => true,
            "" | "OR" | "||" => false,
            _ => return Err(format!("condition {:?} is neither \"AND\" nor \"OR\"", list.condition)),
        };
        let target = match list.regex_target.as_str() {
            "" | "secret" => Target::Secret,
            "match" => Target::Match,
            "line" => Target::Line,
            other => return Err(format!("regexTarget {other:?} must be one of \"secret\", \"match\", \"line\"")),
        };
        if [&list.commits, &list.paths, &list.regexes, &list.stopwords].iter().all(|criteria| criteria.is_empty()) {
            return Err("has none of commits, paths, regexes, stopwords".into());
        }
        let stopwords = (!list.stopwords.is_empty())
            .then(|| AhoCorasick::builder().ascii_case_insensitive(true).build(&list.stopwords))
            .transpose()
            .map_err(|error| format!("stopwords: {error}"))?;
        Ok(Self {
            all,
            commits: list.commits.iter().map(|commit| commit.trim().to_lowercase()).collect(),
            paths: any_of(&list.paths, validation).map_err(|error| format!("paths: {error}"))?,
            target,
            regexes: any_of(&list.regexes, validation).map_err(|error| format!("regexes: {error}"))?,
            stopwords,
        })
    }

    /// Whether the whole file is allowlisted, regardless of its content.
    pub(crate) fn allows_file(&self, place: FileContext<'_>) -> bool {
        let path = self.allows_path(place);
        let commit = self.allows_commit(place);
        if self.all {
            let none_left = self.regexes.is_none() && self.stopwords.is_none();
            none_left && path != Some(false) && commit != Some(false)
        } else {
            path == Some(true) || commit == Some(true)
        }
    }

    pub(super) fn names_commit(&self, id: &str) -> bool {
        self.commits.iter().any(|commit| commit == id)
    }

    fn allows_path(&self, place: FileContext<'_>) -> Option<bool> {
        self.paths.as_ref().map(|paths| place.is_allowed_by(paths))
    }

    /// A file outside a history scan has no commit, so it never matches a commit criterion.
    fn allows_commit(&self, place: FileContext<'_>) -> Option<bool> {
        (!self.commits.is_empty()).then(|| place.commit.is_some_and(|id| self.names_commit(id)))
    }

    pub(crate) fn allows(&self, found: Candidate<'_>) -> bool {
        let regex = self.regexes.as_ref().map(|regexes| {
            let matches = |text: &str| !text.is_empty() && regexes.is_match(text);
            match self.target {
                Target::Secret => matches(found.secret),
                Target::Match => matches(found.matched),
                Target::Line => found.line.has(regexes, matches),
            }
        });
        let stopword = self.stopwords.as_ref().map(|words| words.is_match(found.secret));
        if self.all {
            let place = [self.allows_path(found.place), self.allows_commit(found.place)];
            [regex, stopword].into_iter().chain(place).flatten().all(|holds| holds)
        } else {
            regex == Some(true) || stopword == Some(true)
        }
    }
}

/// Joins expressions as text, as gitleaks does, so a flag such as `(?i)` also applies to the later ones.
fn any_of(sources: &[String], validation: Validation) -> Result<Option<Expression>, String> {
    if sources.is_empty() {
        return Ok(None);
    }
    for source in sources {
        Expression::new(source, validation)?;
    }
    Expression::new(&format!("(?:{})", sources.join("|")), validation).map(Some)
}
