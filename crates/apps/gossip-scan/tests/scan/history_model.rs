//! Random histories with merges, renames and copies, compared with a model that searches every commit's whole tree.

use crate::sandbox::{RULES, Sandbox, token};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

const PATHS: [&str; 7] = ["a", "b c", "d/e", "d/f/g", "d.h", "allowed/i", "allowed/j"];

#[derive(Clone, Default)]
struct Commit {
    parents: Vec<usize>,
    /// Each file's lines.
    tree: BTreeMap<&'static str, Vec<String>>,
}

impl Commit {
    /// The path and secret of each finding in the tree.
    fn findings(&self) -> BTreeSet<(String, String)> {
        let files = self.tree.iter().filter(|(path, _)| !path.starts_with("allowed/"));
        let lines = files.flat_map(|(path, lines)| lines.iter().map(|line| (path.to_string(), line.clone())));
        lines.filter(|(_, line)| line.starts_with("tok_")).collect()
    }

    fn edit(&mut self, random: &mut ChaCha8Rng) {
        let path = PATHS[random.random_range(0..PATHS.len())];
        let other = PATHS[random.random_range(0..PATHS.len())];
        let mut lines = self.tree.get(path).cloned().unwrap_or_default();
        match random.random_range(0..8) {
            0 | 1 => lines.push(token(random.random_range(0..30))),
            2 | 3 => lines.insert(0, format!("some text {}", random.random::<u64>())),
            4 => _ = lines.pop(),
            5 => lines = self.tree.remove(other).unwrap_or(lines),
            6 => lines = self.tree.get(other).cloned().unwrap_or(lines),
            _ => lines.clear(),
        }
        self.tree.insert(path, lines);
        self.tree.retain(|_, lines| !lines.is_empty());
    }
}

fn random_history(random: &mut ChaCha8Rng) -> Vec<Commit> {
    let mut commits: Vec<Commit> = Vec::new();
    for count in 0..30usize {
        let wanted = if count == 0 { 0 } else { [0, 1, 1, 1, 1, 1, 1, 2, 2, 3][random.random_range(0..10)] };
        let parents: BTreeSet<usize> =
            (0..wanted).map(|_| random.random_range(count.saturating_sub(4)..count)).collect();
        let mut commit = Commit { parents: Vec::from_iter(parents), ..Commit::default() };
        for parent in &commit.parents {
            for (path, lines) in &commits[*parent].tree {
                if !commit.tree.contains_key(path) || random.random_bool(0.5) {
                    commit.tree.insert(path, lines.clone());
                }
            }
        }
        (0..random.random_range(0..4)).for_each(|_| commit.edit(random));
        commits.push(commit);
    }
    commits
}

/// Input for `git fast-import`. Commit N has the message N and the branch `cN`. Commit times are not in order.
fn script(commits: &[Commit], random: &mut ChaCha8Rng) -> String {
    let mut script = String::new();
    for (index, commit) in commits.iter().enumerate() {
        let time = 1_700_000_000 + random.random_range(0..5);
        _ = writeln!(script, "commit refs/heads/c{index}\ncommitter me <me> {time} +0000\ndata <<END\n{index}\nEND");
        for (order, parent) in commit.parents.iter().enumerate() {
            _ = writeln!(script, "{} refs/heads/c{parent}", if order == 0 { "from" } else { "merge" });
        }
        script.push_str("deleteall\n");
        for (path, lines) in &commit.tree {
            _ = writeln!(script, "M 644 inline {path}\ndata <<END\n{}\nEND", lines.join("\n"));
        }
    }
    script
}

fn ancestors(commits: &[Commit], tip: usize) -> BTreeSet<usize> {
    let mut all = BTreeSet::from([tip]);
    for index in (0..=tip).rev() {
        if all.contains(&index) {
            all.extend(&commits[index].parents);
        }
    }
    all
}

fn check(sandbox: &Sandbox, args: &str, commits: &[Commit], scanned: &BTreeSet<usize>, seed: u64) -> usize {
    let outcome = sandbox.scan("r", &format!("{args} --show-secrets --format jsonl"));
    let mut reported = BTreeSet::new();
    for found in outcome.json_lines() {
        let text = |field: &str| found[field].as_str().expect("text").to_owned();
        let index: usize = text("Message").parse().expect("a commit's number");
        let copies = |commit: &Commit| {
            commit.tree.get(text("File").as_str()).into_iter().flatten().filter(|line| **line == text("Secret")).count()
        };
        let is_added = commits[index].parents.iter().all(|parent| copies(&commits[*parent]) < copies(&commits[index]));
        let finding = (text("File"), text("Secret"));
        assert!(
            scanned.contains(&index) && is_added && commits[index].findings().contains(&finding),
            "seed {seed}: {found}"
        );
        reported.insert(finding);
    }
    assert_eq!(outcome.code, i32::from(!reported.is_empty()), "seed {seed}: {outcome:?}");
    for commit in scanned.iter().map(|index| &commits[*index]) {
        for (path, secret) in commit.findings() {
            // A parent commit had the secret in the same file, or in a file that is now gone and may have been renamed.
            let parents = commit.parents.iter().flat_map(|parent| commits[*parent].findings());
            let mut earlier_paths = parents.filter(|(_, old)| *old == secret).map(|(old, _)| old);
            let is_inherited = earlier_paths.any(|old| old == path || !commit.tree.contains_key(old.as_str()));
            assert!(
                is_inherited || reported.contains(&(path.clone(), secret.clone())),
                "seed {seed}: {args}: {path} {secret}"
            );
        }
    }
    reported.len()
}

#[test]
#[ignore = "slow"]
fn every_secret_in_any_tree_is_reported_with_a_commit_that_added_it() {
    let mut findings = 0;
    for seed in 0..16 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let commits = random_history(&mut random);
        let sandbox = Sandbox::new();
        sandbox.write("rules.toml", format!("{RULES}[allowlist]\npaths = ['^allowed/']\n"));
        sandbox.git("", &format!("init -q r --object-format={}", if seed % 4 == 0 { "sha256" } else { "sha1" }));
        let imported = sandbox.try_git("r", "fast-import --quiet", script(&commits, &mut random).as_bytes());
        assert_eq!(imported.code, 0, "{imported:?}");
        findings += check(&sandbox, "--history", &commits, &(0..commits.len()).collect(), seed);
        let base = random.random_range(0..20);
        let range = &ancestors(&commits, 29) - &ancestors(&commits, base);
        findings += check(&sandbox, &format!("--range c{base}..c29"), &commits, &range, seed);
    }
    assert!(findings > 100, "only {findings} findings");
}
