//! Git repositories that are generated from a seed, and the secrets that each commit adds.
//!
//! Commits add, copy, rename, delete and merge files. Half of the repositories are given as URLs, so that workers must
//! clone them. Commits that are added during the scan must not be reported, because the scan pins the refs.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Seek, Write};
use std::path::Path;
use std::process::Command;

use gossip_testkit::rng::Stream;

use super::corpus::{Change, Corpus, content, tokens};

const REPOSITORIES: usize = 10;
const COMMITS: usize = 40;

/// Each file's text, and the locations of its secrets.
type Tree = BTreeMap<String, (String, Vec<String>)>;

/// The name of a commit in a history. An empty `id` refers to the entry for the repository itself.
pub(super) fn entry_name(repository: &str, id: &str) -> String {
    format!("{}@{id}", repository.trim_end_matches(".git/").rsplit('/').next().unwrap_or_default())
}

/// Creates bare repositories below `root`.
pub(super) fn generate(seed: u64, name: &str, root: &Path) -> io::Result<Corpus> {
    let mut random = Stream::new(seed, &format!("repositories-{name}"));
    let tokens = tokens(&mut random);
    let mut corpus = Corpus { source: vec!["--history".into()], truth: BTreeMap::new(), changes: Vec::new() };
    for number in 0..REPOSITORIES {
        let name = format!("r{number}");
        let folder = root.join(format!("{name}.git"));
        std::fs::create_dir_all(&folder)?;
        git(&folder, &["init", "--quiet", "--bare", "--template=", "--initial-branch=c0"], "")?;
        let (script, added) = history(&mut random, &tokens);
        let ids = import(&folder, &script)?;
        corpus.truth.insert(entry_name(&name, ""), vec![Vec::new()]);
        corpus.truth.extend(ids.lines().zip(added).map(|(id, added)| (entry_name(&name, id), vec![added])));
        corpus.source.push(format!("{}{}", if number % 2 == 0 { "file://" } else { "" }, folder.display()));
        let script = format!("{}from refs/heads/c0\n{}", commit_header(COMMITS), write_file("late", &tokens[0]));
        corpus.changes.push(Change::Commit { repository: folder, script });
    }
    Ok(corpus)
}

/// Returns input for `git fast-import` that prints each commit's id, and the findings of each commit.
fn history(random: &mut Stream, tokens: &[String]) -> (String, Vec<Vec<String>>) {
    let mut script = String::new();
    let mut trees: Vec<Tree> = Vec::new();
    let mut findings = Vec::new();

    for number in 0..COMMITS {
        script += &commit_header(number);
        let mut tree = Tree::new();
        if number > 0 {
            let parent = if random.chance(75) { number - 1 } else { random.below(number as u64) as usize };
            _ = writeln!(script, "from :{}", parent + 1);
            tree.clone_from(&trees[parent]);
        }

        // A path is never reused, so no finding repeats an earlier one.
        let path = format!("d{}/f{number}", random.below(3));
        let existing = tree.keys().nth(random.below(tree.len().max(1) as u64) as usize).cloned();
        let mut adds_secrets = false;
        match (random.below(10), existing) {
            (0, Some(old)) => {
                _ = writeln!(script, "D {old}");
                tree.remove(&old);
            }
            (1, Some(old)) => {
                _ = writeln!(script, "R {old} {path}");
                let file = tree.remove(&old);
                tree.extend(file.map(|file| (path.clone(), file)));
            }
            (2, Some(old)) => {
                _ = writeln!(script, "C {old} {path}");
                tree.insert(path.clone(), tree[&old].clone());
                adds_secrets = true;
            }
            (3, Some(_)) => {
                let other = random.below(number as u64) as usize;
                _ = writeln!(script, "merge :{}", other + 1);
                for (path, file) in &trees[other] {
                    if tree.insert(path.clone(), file.clone()).is_none() {
                        script += &write_file(path, &file.0);
                    }
                }
            }
            _ => {
                let file = content(random, tokens);
                script += &write_file(&path, &file.0);
                tree.insert(path.clone(), file);
                adds_secrets = true;
            }
        }

        _ = writeln!(script, "\nget-mark :{}", number + 1);
        let added = tree.get(&path).filter(|_| adds_secrets).into_iter().flat_map(|(_, locations)| locations);
        findings.push(added.map(|location| format!("{path} {location}")).collect());
        trees.push(tree);
    }
    (script, findings)
}

/// Each commit has its own branch.
fn commit_header(number: usize) -> String {
    let time = 1_700_000_000 + number;
    format!("commit refs/heads/c{number}\nmark :{}\ncommitter a <a@example.com> {time} +0000\ndata 0\n", number + 1)
}

fn write_file(path: &str, text: &str) -> String {
    format!("M 100644 inline {path}\ndata {}\n{text}\n", text.len())
}

pub(super) fn import(repository: &Path, script: &str) -> io::Result<String> {
    git(repository, &["fast-import", "--quiet"], script)
}

/// Runs git without the user's configuration.
fn git(repository: &Path, arguments: &[&str], input: &str) -> io::Result<String> {
    let mut stdin = tempfile::tempfile()?;
    stdin.write_all(input.as_bytes())?;
    stdin.rewind()?;
    let mut git = Command::new("git");
    git.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path))).env("GIT_CONFIG_NOSYSTEM", "1");
    let output = git.env("GIT_DIR", repository).args(arguments).stdin(stdin).output();
    let output = output.map_err(|error| io::Error::other(format!("cannot run git: {error}")))?;
    if !output.status.success() {
        return Err(io::Error::other(format!("git {}: {}", arguments[0], String::from_utf8_lossy(&output.stderr))));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_expected_findings_exclude_commits_added_later() {
        let folder = tempfile::tempdir().unwrap();
        let mut corpus = generate(7, "scan-1", folder.path()).unwrap();
        assert_eq!(corpus.truth.len(), REPOSITORIES * (COMMITS + 1));
        assert!(corpus.truth.values().map(|versions| versions[0].len()).sum::<usize>() > 100);
        corpus.change().unwrap();
        let commits = git(&folder.path().join("r9.git"), &["rev-list", "--all"], "").unwrap();
        let known = commits.lines().filter(|id| corpus.truth.contains_key(&entry_name("/a/r9.git/", id)));
        assert_eq!((commits.lines().count(), known.count()), (COMMITS + 1, COMMITS));
    }
}
