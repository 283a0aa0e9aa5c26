//! Resolves refs and ranges to object ids, and lists the commits that are reachable from them.

use super::{Kind, QUARANTINE, Repository, object_id, records, run, unexpected};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};
use std::io;

/// The part of a repository to scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Selection {
    /// Everything that is reachable from a ref, a work tree or a stash.
    #[default]
    All,
    /// Revisions in git's syntax, such as `origin/main..HEAD`.
    Range(String),
    /// Arguments of `git log` that select commits.
    LogOptions(Vec<String>),
    /// The changes in the index.
    Staged,
}

/// A snapshot of a repository's refs. Later changes to the refs do not affect a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pins {
    /// The commit at `HEAD`. `None` if the current branch has no commit.
    pub(crate) head: Option<String>,
    pub(crate) include: BTreeSet<String>,
    pub(crate) exclude: BTreeSet<String>,
}

impl Repository {
    pub(crate) fn pin(&self, selection: &Selection) -> io::Result<Pins> {
        if *selection == Selection::Staged {
            return Ok(Pins::default());
        }
        let head = self.ids(&["rev-list", "--no-walk", "--ignore-missing", "HEAD", "--"])?.pop();
        let mut pins = Pins { head, ..Pins::default() };
        match selection {
            Selection::All => {
                let refs = self.git.output(&["for-each-ref", "--format=%(objectname) %(refname)"])?;
                for line in records(&refs, b'\n') {
                    pins.include.insert(object_id(records(line, b' ').next().unwrap_or_default())?);
                    // Older stashes exist only in the reflog.
                    if line.ends_with(b" refs/stash") {
                        pins.include.extend(self.ids(&["rev-list", "--walk-reflogs", "refs/stash", "--"])?);
                    }
                }
                // Adds the detached heads of all work trees.
                pins.include.extend(self.ids(&["rev-list", "--no-walk", "--all", "--"])?);
            }
            Selection::Range(range) => self.pin_range(range, &mut pins)?,
            Selection::LogOptions(_) | Selection::Staged => {}
        }
        Ok(pins)
    }

    fn pin_range(&self, range: &str, pins: &mut Pins) -> io::Result<()> {
        // A hook receives the null id for a ref that is created or deleted.
        let is_null = |id: &str| matches!(id.len(), 40 | 64) && id.bytes().all(|digit| digit == b'0');
        let before_update = self.git.hook_variables.iter().any(|(name, _)| *name == QUARANTINE);
        let revisions = match range.split_once("..") {
            Some((_, new)) if is_null(new) => return Ok(()),
            Some((old, new)) if is_null(old) && before_update => vec![new, "--not", "--all"],
            Some((old, new)) if is_null(old) => vec![new],
            _ => range.split_whitespace().collect(),
        };
        let output = self.git.output(&[&["rev-parse"], &revisions[..], &["--"]].concat())?;
        for line in records(&output, b'\n').filter(|line| *line != b"--") {
            match line.strip_prefix(b"^") {
                Some(id) => pins.exclude.insert(object_id(id)?),
                None => pins.include.insert(object_id(line)?),
            };
        }
        if pins.include.is_empty() {
            return Err(io::Error::other(format!("the range {range:?} contains no commits to scan")));
        }
        Ok(())
    }

    fn ids(&self, args: &[&str]) -> io::Result<Vec<String>> {
        records(&self.git.output(args)?, b'\n').map(object_id).collect()
    }

    /// The selected commits, and the tags, trees and blobs that refs point to, sorted by position.
    ///
    /// A commit's position is its timestamp, increased if necessary so that it sorts after its parents. Other objects come last.
    pub(crate) fn select(&self, pins: &Pins, selection: &Selection) -> io::Result<Vec<(u64, String)>> {
        let mut selected = Vec::new();
        let mut tips = Vec::new();
        let mut pending: Vec<String> = pins.include.difference(&pins.exclude).cloned().collect();
        while let Some(id) = pending.pop() {
            // An unreadable object is selected too, so that the scan reports it and continues.
            match self.objects.read(&id).map(|object| object.kind) {
                Ok(Kind::Commit) => tips.push(id),
                kind => {
                    if matches!(kind, Ok(Kind::Tag)) {
                        pending.push(self.objects.record(&id)?.target);
                    }
                    selected.push((u64::MAX, id));
                }
            }
        }
        let mut command = self.git.command(&["rev-list", "--topo-order", "--timestamp", "--parents"]);
        match selection {
            Selection::LogOptions(options) => {
                command.args(["--default", "HEAD"]).args(options.iter().filter(|option| !is_diff_option(option)))
            }
            _ => command.arg("--stdin"),
        };
        let output = run(&mut command, revisions(&tips, pins).as_bytes()).map_err(|error| {
            let is_usage = error.to_string().contains("usage: git rev-list");
            if is_usage { io::Error::other("--log-opts accepts only the options of git rev-list") } else { error }
        })?;
        let mut positions = HashMap::<&[u8], u64>::new();
        for line in output.rsplit(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            let words: Vec<&[u8]> = records(line, b' ').collect();
            let [time, id, parents @ ..] = &words[..] else { return Err(unexpected(line)) };
            let time: u64 = String::from_utf8_lossy(time).parse().map_err(|_| unexpected(line))?;
            let position = parents.iter().filter_map(|parent| positions.get(parent)).map(|at| at.saturating_add(1));
            let position = position.fold(time, u64::max);
            positions.insert(id, position);
            selected.push((position, object_id(id)?));
        }
        selected.sort();
        selected.dedup();
        Ok(selected)
    }

    /// The commits at which a shallow clone's history is cut off.
    pub(crate) fn shallow_commits(&self) -> io::Result<BTreeSet<String>> {
        match std::fs::read(self.common_dir.join("shallow")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
            list => records(&list?, b'\n').map(object_id).collect(),
        }
    }

    /// Whether a commit is present and precedes the pinned range.
    pub(crate) fn is_excluded(&self, commit: &str, pins: &Pins) -> bool {
        let mut command = self.git.command(&["rev-list", "--max-count=1", "--stdin"]);
        run(&mut command, revisions(&[commit.to_owned()], pins).as_bytes()).is_ok_and(|output| output.is_empty())
    }
}

/// Options that gitleaks users pass to `git log` to format its patches. They select no commits.
fn is_diff_option(option: &str) -> bool {
    matches!(option, "-p" | "--patch" | "-m" | "--text")
        || option.starts_with("-U")
        || option.starts_with("--diff-filter=")
}

/// The input for `git rev-list --stdin`.
fn revisions(tips: &[String], pins: &Pins) -> String {
    tips.iter().map(|id| format!("{id}\n")).chain(pins.exclude.iter().map(|id| format!("^{id}\n"))).collect()
}
