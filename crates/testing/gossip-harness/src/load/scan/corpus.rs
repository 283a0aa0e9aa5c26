//! Files that are generated from a seed, and the location of each secret in them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use gossip_check::history::{Map, Value};
use gossip_testkit::rng::Stream;

use super::repositories;

/// The only rule. It matches nothing but the planted secrets.
pub(super) const RULES: &str = "[[rules]]\nid = \"token\"\nregex = '''tok_[0-9a-z]{16}'''\nkeywords = [\"tok_\"]\n";

const FILES: u64 = 400;
const MAX_LINES: u64 = 1_000;
/// The number of distinct secrets. It is small, so that some occur in several files.
const TOKENS: usize = 60;
/// The percentage of files that change during the scan.
const CHANGING: u64 = 8;

/// Folder names that sort differently as names and as paths: `a-b` and `a.b` come before `a/`, and `a0` after it.
const FOLDERS: [&str; 8] = ["a", "a-b", "a.b", "a0", "B", "b", "c d", "ö"];
const WORDS: [&str; 12] =
    ["let", "größe", "=", "value", "return", "naïve", "//", "config", "0x1f", "the", "tok", "\"name\":"];

/// The input of one scan: a folder, or git repositories.
#[derive(Debug)]
pub(super) struct Corpus {
    /// The arguments that specify this input in `gossip-scan start`.
    pub(super) source: Vec<String>,
    /// The versions of each file or commit, each with the locations of its secrets.
    pub(super) truth: BTreeMap<String, Vec<Vec<String>>>,
    /// The changes that have not been applied yet.
    pub(super) changes: Vec<Change>,
}

/// A change to the source during the scan.
#[derive(Debug)]
pub(super) enum Change {
    /// Replaces a file atomically, through a temporary file outside the source.
    File { path: PathBuf, temporary: PathBuf, text: String },
    /// Adds a commit with `git fast-import`.
    Commit { repository: PathBuf, script: String },
}

impl Corpus {
    /// Creates a folder of files at `root`, which must not exist.
    pub(super) fn generate(seed: u64, name: &str, root: &Path) -> io::Result<Self> {
        let mut random = Stream::new(seed, &format!("corpus-{name}"));
        let tokens = tokens(&mut random);
        let mut corpus = Self { source: vec![root.display().to_string()], truth: BTreeMap::new(), changes: Vec::new() };
        for number in 0..FILES {
            let folders = (0..random.below(4)).map(|_| format!("{}/", random.pick(&FOLDERS))).collect::<String>();
            let path = format!("{folders}{}.{number}", random.pick(&FOLDERS));
            let (text, locations) = content(&mut random, &tokens);
            let file = root.join(&path);
            fs::create_dir_all(file.parent().unwrap_or(root))?;
            fs::write(&file, text)?;
            let mut versions = vec![locations];
            if random.chance(CHANGING) {
                let (text, locations) = content(&mut random, &tokens);
                corpus.changes.push(Change::File { path: file, temporary: root.with_extension("new"), text });
                versions.push(locations);
            }
            corpus.truth.insert(path, versions);
        }
        Ok(corpus)
    }

    /// Applies the next change, if any is left.
    pub(super) fn change(&mut self) -> io::Result<()> {
        match self.changes.pop() {
            Some(Change::File { path, temporary, text }) => {
                fs::write(&temporary, text)?;
                fs::rename(temporary, path)
            }
            Some(Change::Commit { repository, script }) => repositories::import(&repository, &script).map(drop),
            None => Ok(()),
        }
    }

    /// The expected findings, in the form that histories record.
    pub(super) fn truth(&self) -> Value {
        let mut files = Map::new();
        for (path, versions) in &self.truth {
            files.insert(path.as_str().into(), versions.clone().into());
        }
        files.into()
    }
}

pub(super) fn tokens(random: &mut Stream) -> Vec<String> {
    (0..TOKENS).map(|_| token(random)).collect()
}

fn token(random: &mut Stream) -> String {
    let letters = (0..16).map(|_| char::from(*random.pick(b"0123456789abcdefghijklmnopqrstuvwxyz")));
    letters.fold("tok_".to_owned(), |token, letter| token + &letter.to_string())
}

/// A file's text, and the locations of its secrets: rule, line and column.
pub(super) fn content(random: &mut Stream, tokens: &[String]) -> (String, Vec<String>) {
    let lines = random.below(MAX_LINES);
    let mut planted = BTreeSet::new();
    if lines > 0 && random.chance(30) {
        for _ in 0..random.between(1, 4) {
            // Prefer the first and last lines, which are edge cases.
            planted.insert(match random.below(4) {
                0 => 0,
                1 => lines - 1,
                _ => random.below(lines),
            });
        }
    }

    let mut text = String::new();
    let mut locations = Vec::new();
    for line in 0..lines {
        let words = random.between(1, 12);
        let at = planted.contains(&line).then(|| random.below(words));
        let mut column = 1;

        for word in 0..words {
            let word = if at == Some(word) {
                locations.push(format!("token {}:{column}", line + 1));
                random.pick(tokens).as_str()
            } else {
                random.pick(&WORDS)
            };
            text.push_str(word);
            column += word.chars().count();
            if random.chance(90) || at.is_some() {
                text.push(' ');
                column += 1;
            }
        }

        if line + 1 < lines || random.chance(50) {
            text.push('\n');
        } else {
            text.truncate(text.trim_end().len());
        }
    }
    (text, locations)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corpus_matches_its_expected_findings_and_depends_only_on_the_seed() {
        let folder = tempfile::tempdir().unwrap();
        let generate = |seed, name: &str| Corpus::generate(seed, "scan-0", &folder.path().join(name)).unwrap();
        let mut corpus = generate(7, "a");
        assert_eq!(corpus.truth, generate(7, "b").truth);
        assert_ne!(corpus.truth, generate(8, "c").truth);
        let mut secrets = 0;
        let mut changed = 0;
        for version in 0..2 {
            for (path, versions) in &corpus.truth {
                let text = fs::read_to_string(folder.path().join("a").join(path)).unwrap();
                let found: Vec<String> =
                    (1..).zip(text.split('\n')).flat_map(|(number, line)| locations(number, line)).collect();
                let expected = versions.get(version).unwrap_or(&versions[0]);
                assert_eq!(&found, expected, "{path}");
                secrets += found.len();
                changed += usize::from(version == 1 && versions.len() == 2);
            }
            while !corpus.changes.is_empty() {
                corpus.change().unwrap();
            }
        }
        assert!(secrets > 100 && changed > 5, "{secrets} {changed}");
    }

    fn locations(number: usize, line: &str) -> Vec<String> {
        let starts = line.match_indices("tok_").map(|(at, _)| line[..at].chars().count() + 1);
        starts.map(|column| format!("token {number}:{column}")).collect()
    }
}
