//! A temporary folder in which tests run git and the scanner, isolated from the user's configuration.

use serde_json::Value;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

pub(crate) const RULES: &str = "[[rules]]\nid = 'token'\nregex = '\\btok_[0-9a-z]{16}\\b'\nkeywords = ['tok_']\n";

/// A secret that [`RULES`] finds.
pub(crate) fn token(number: u32) -> String {
    format!("tok_{number:016}")
}

pub(crate) struct Sandbox(tempfile::TempDir);

#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl From<Output> for Outcome {
    fn from(output: Output) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Self {
            code: output.status.code().expect("an exit code"),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }
}

impl Outcome {
    pub(crate) fn json_lines(&self) -> Vec<Value> {
        self.stdout.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }
}

impl Sandbox {
    pub(crate) fn new() -> Self {
        let sandbox = Self(tempfile::tempdir().expect("a folder"));
        sandbox.write("rules.toml", RULES);
        sandbox.write("tmp/.keep", "");
        sandbox
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn url(&self, name: &str) -> String {
        format!("file://{}", self.path(name).display())
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        fs::write(path, content).expect("a file");
    }

    pub(crate) fn program(&self, program: &str, folder: &str) -> Command {
        let mut command = gossip_programs::isolated(program);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("GIT")) {
            command.env_remove(name);
        }
        let people = ["GIT_AUTHOR_NAME", "GIT_COMMITTER_NAME", "GIT_AUTHOR_EMAIL", "GIT_COMMITTER_EMAIL"];
        command.envs(people.map(|name| (name, "me"))).env("GIT_CONFIG_NOSYSTEM", "1").env("TMPDIR", self.path("tmp"));
        command.env("GIT_CONFIG_GLOBAL", self.path("gitconfig")).env("GITLEAKS_CONFIG", self.path("rules.toml"));
        command.current_dir(self.path(folder));
        command
    }

    /// The scanner, with arguments in shell syntax.
    pub(crate) fn command(&self, folder: &str, args: &str) -> Command {
        let mut command = self.program(env!("CARGO_BIN_EXE_gossip-scan"), folder);
        command.args(shlex::split(args).expect("valid quotes"));
        command
    }

    pub(crate) fn scan(&self, folder: &str, args: &str) -> Outcome {
        self.command(folder, args).output().expect("it runs").into()
    }

    /// Scans without `GITLEAKS_CONFIG`.
    pub(crate) fn scan_with_own_rules(&self, folder: &str, args: &str) -> Outcome {
        self.command(folder, args).env_remove("GITLEAKS_CONFIG").output().expect("it runs").into()
    }

    /// Checks the exit code and the `file:line` of each finding.
    #[track_caller]
    pub(crate) fn expect(&self, folder: &str, args: &str, code: i32, locations: &[&str]) -> Outcome {
        let outcome = self.scan(folder, &format!("{args} --format jsonl"));
        let location = |found: &Value| format!("{}:{}", found["File"].as_str().expect("a file"), found["StartLine"]);
        assert_eq!(outcome.json_lines().iter().map(location).collect::<Vec<_>>(), locations, "{outcome:?}");
        assert_eq!(outcome.code, code, "{outcome:?}");
        outcome
    }

    pub(crate) fn try_git(&self, folder: &str, args: &str, input: &[u8]) -> Outcome {
        let mut git = self.program("git", folder);
        git.args(shlex::split(args).expect("valid quotes")).stdin(Stdio::piped());
        let mut child = git.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("git is installed");
        child.stdin.take().expect("a pipe").write_all(input).expect("git reads");
        child.wait_with_output().expect("git ends").into()
    }

    #[track_caller]
    pub(crate) fn git(&self, folder: &str, args: &str) -> String {
        let outcome = self.try_git(folder, args, b"");
        assert_eq!(outcome.code, 0, "git {args}: {outcome:?}");
        outcome.stdout.trim().to_owned()
    }

    pub(crate) fn init(&self, folder: &str) {
        self.git("", &format!("init -q -b main {folder}"));
    }

    /// Writes a file, commits all changes, and returns the commit's id.
    pub(crate) fn commit(&self, folder: &str, file: &str, content: impl AsRef<[u8]>) -> String {
        self.write(&format!("{folder}/{file}"), content);
        self.git(folder, "add -A");
        self.git(folder, "commit -q -m change");
        self.git(folder, "rev-parse HEAD")
    }
}
