//! Generates the repositories and files that the scanners are measured on.

use std::fs::{self, File};
use std::io::{BufWriter, Seek, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use rand::distr::Alphanumeric;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// Words of ordinary source code. Some are keywords of every scanner's rules.
const WORDS: [&str; 16] = [
    "request", "response", "config", "client", "buffer", "index", "value", "result", "handler", "session", "length",
    "stream", "offset", "parse", "key", "token",
];

#[derive(Debug)]
pub(super) struct Generator(ChaCha8Rng);

impl Generator {
    pub(super) fn new() -> Self {
        Self(ChaCha8Rng::seed_from_u64(1))
    }

    fn line(&mut self) -> String {
        let [name, kind, object, method, argument] = [(); 5].map(|()| WORDS[self.0.random_range(0..WORDS.len())]);
        format!("    let {name}_{kind} = {object}.{method}(&{argument}, {});\n", self.0.random_range(0..10_000))
    }

    fn lines(&mut self, count: usize) -> Vec<String> {
        (0..count).map(|_| self.line()).collect()
    }

    /// A line with a made-up GitLab token, which every scanner has a rule for.
    fn secret(&mut self) -> String {
        let token: String = (0..20).map(|_| char::from(self.0.sample(Alphanumeric))).collect();
        format!("gitlab = \"glpat-{token}\"\n")
    }

    /// A repository of 200 files. Changes to ten of them are staged, and one adds a secret.
    pub(super) fn staged_change(&mut self, folder: &Path) -> Result<()> {
        let mut files: Vec<_> = (0..200).map(|_| self.lines(300)).collect();
        let write = |files: &[Vec<String>]| {
            files
                .iter()
                .enumerate()
                .try_for_each(|(number, lines)| fs::write(folder.join(format!("{number}.rs")), lines.concat()))
        };
        git(folder, &["init"], Stdio::null())?;
        write(&files)?;
        git(folder, &["add", "."], Stdio::null())?;
        git(folder, &["commit", "--message=first"], Stdio::null())?;
        files[..10].iter_mut().for_each(|lines| drop(lines.splice(100..105, self.lines(20))));
        files[0].push(self.secret());
        write(&files[..10])?;
        git(folder, &["add", "."], Stdio::null())
    }

    /// A packed repository in which each commit replaces one line of a file of 10,000 lines.
    pub(super) fn small_edits(&mut self, folder: &Path, commits: usize) -> Result<()> {
        let mut lines = self.lines(10_000);
        let mut script = BufWriter::new(tempfile::tempfile()?);
        for number in 0..commits {
            let index = self.0.random_range(0..lines.len());
            lines[index] = if number == commits / 2 { self.secret() } else { self.line() };
            let text = lines.concat();
            writeln!(script, "commit refs/heads/main\ncommitter a <a@example.com> {} +0000", 1_700_000_000 + number)?;
            writeln!(script, "data 4\nedit\nM 100644 inline large.rs\ndata {}\n{text}", text.len())?;
        }
        let mut script = script.into_inner()?;
        script.rewind()?;
        git(folder, &["init", "--initial-branch=main"], Stdio::null())?;
        git(folder, &["fast-import", "--quiet"], script.into())?;
        git(folder, &["reset", "--hard"], Stdio::null())
    }

    /// 1,000 files with 1,000 different secrets each.
    pub(super) fn million_secrets(&mut self, folder: &Path) -> Result<()> {
        for number in 0..1_000 {
            let mut file = BufWriter::new(File::create(folder.join(format!("{number}.txt")))?);
            (0..1_000).try_for_each(|_| file.write_all(self.secret().as_bytes()))?;
            file.flush()?;
        }
        Ok(())
    }
}

/// Runs git without the user's configuration.
fn git(folder: &Path, arguments: &[&str], stdin: Stdio) -> Result<()> {
    let mut git = Command::new("git");
    git.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path))).env("GIT_CONFIG_NOSYSTEM", "1");
    git.args(["-c", "user.name=a", "-c", "user.email=a@example.com"]).args(arguments);
    let output = git.current_dir(folder).stdin(stdin).output().context("cannot run git")?;
    ensure!(output.status.success(), "git {}: {}", arguments[0], String::from_utf8_lossy(&output.stderr));
    Ok(())
}
