//! A temporary checkout with the real scripts and programs, in which nothing is built.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

/// Stands for `tools/dist`. The programs only print their commit, and `gossip-verify` runs that of the checkout.
const DIST: &str = concat!(
    "name=gossip-rs-",
    env!("CARGO_PKG_VERSION"),
    r#"-$2-linux
echo >>dist-calls
mkdir -p $name/bin target/packages
for program in gossip-worker gossipctl gossip-scan; do
    printf '#!/bin/sh\necho "(%s)"' $(git rev-parse --short=12 HEAD) >$name/bin/$program
done
printf '#!/bin/sh\ntouch ran-packaged; exec target/release/gossip-verify "$@"' >$name/bin/gossip-verify
chmod +x $name/bin/*
tar -czf target/packages/$name.tar.gz $name"#
);

pub(crate) struct Checkout {
    root: TempDir,
}

/// A program of this workspace.
pub(crate) fn program(name: &str) -> PathBuf {
    match name {
        "gossip-release" => env!("CARGO_BIN_EXE_gossip-release").into(),
        _ => gossip_programs::path(name),
    }
}

/// A command that writes the result of a sweep of 37 seeds. `more` has further fields, each after a comma.
pub(crate) fn sweep_result(verdict: &str, more: &str) -> String {
    let counts = r#""first_seed": 4, "seeds": 37, "seconds": 1, "unreached": [], "reasons": ["S1"]"#;
    format!(r#"echo '{{"levels": [{{"level": "client", "verdict": "{verdict}", {counts}{more}}}]}}' >$SIM_RESULT_FILE"#)
}

impl Checkout {
    pub(crate) fn new() -> Checkout {
        let checkout = Checkout { root: tempfile::tempdir().expect("a folder") };
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        checkout.expect(0, &format!("cp -r '{0}/tools' '{0}/Makefile' . && mkdir -p target/release", source.display()));
        for name in ["gossip-release", "gossip-sim", "gossip-verify", "maelstrom_gossip"] {
            symlink(program(name), checkout.path(&format!("target/release/{name}"))).expect("a link");
        }
        for name in ["cargo", "rustc", "java", "lein", "gnuplot", "docker"] {
            checkout.script(&format!("path/{name}"), "echo stub 1.0");
        }
        // A wrapper, because the parts compute this file's digest.
        checkout.script("target/release/gossipctl", &format!("exec '{}' \"$@\"", program("gossipctl").display()));
        checkout.script("tools/build-released", "true");
        checkout.script("target/client-sim/release/gossip-client-sim", &sweep_result("PASS", ""));
        checkout.script("tools/dist", DIST);
        checkout.script("docker/doctor", "true");
        checkout.script("docker/check-names", "true");
        checkout.write("tracked", "");
        checkout.expect(0, "git init -q && git add tracked");
        checkout.commit();
        checkout
    }

    pub(crate) fn commit(&self) {
        self.expect(0, "git -c user.name=test -c user.email=test@localhost commit -qam test --allow-empty");
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        fs::write(path, text).expect("written");
    }

    /// Creates or replaces a program. Another process writes the file, because a file that this process has open cannot
    /// be run while a concurrent test is between fork and exec.
    pub(crate) fn script(&self, name: &str, body: &str) {
        self.write(&format!("{name}.new"), &format!("#!/usr/bin/env bash\n{body}\n"));
        self.expect(0, &format!("rm -f {name} && install {name}.new {name}"));
    }

    /// Runs a shell command, checks its exit code, and returns its output.
    #[track_caller]
    pub(crate) fn expect(&self, code: i32, command: &str) -> String {
        let path = format!("{}:{}", self.path("path").display(), std::env::var("PATH").expect("a PATH"));
        let output = Command::new("bash")
            .args(["-c", &format!("exec 2>&1; {command}")])
            .current_dir(self.root.path())
            .env_clear()
            .envs([("PATH", &*path), ("NIGHTLY_SEED", "7"), ("NIGHTLY_OUT", "out"), ("JEPSEN_MUTANT_SEED", "7")])
            // Most tests depend on the order of the runs.
            .env("JEPSEN_CLUSTERS", "1")
            .env("NIGHTLY_SIM_JOBS", "1")
            .stdin(Stdio::null())
            .output()
            .expect("bash runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(code), "{command}\n{text}");
        text
    }

    /// The lines of a `rows.tsv`, with `|` for the tabs and `#` for the seconds.
    pub(crate) fn rows_in(&self, folder: &str) -> Vec<String> {
        let row = |line: &str| {
            let mut fields: Vec<&str> = line.split('\t').collect();
            assert_eq!(fields.len(), 10, "{line}");
            fields[6] = "#";
            fields.join("|")
        };
        self.read(&format!("{folder}/rows.tsv")).lines().map(row).collect()
    }

    /// Checks that a row of the last nightly run matches a pattern in which `*` matches any text.
    #[track_caller]
    pub(crate) fn assert_row(&self, pattern: &str) {
        assert_line(&self.rows_in("out").join("\n"), pattern);
    }
}

/// Checks that a whole line matches a pattern in which `*` matches any text.
#[track_caller]
pub(crate) fn assert_line(text: &str, pattern: &str) {
    assert!(text.lines().any(|line| matches(line, pattern)), "no line matches\n{pattern}\nin\n{text}");
}

fn matches(text: &str, pattern: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return text == pattern };
    let Some(text) = text.strip_prefix(start) else { return false };
    (0..=text.len()).filter_map(|skipped| text.get(skipped..)).any(|text| matches(text, rest))
}
