//! The commit and tool versions used by a nightly run: `environment.tsv`.

use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::Result;
use sha2::{Digest, Sha256};

use crate::checkout::Checkout;
use crate::process::{command, output};
use crate::rows;
use crate::settings::{Part, variable};

/// The file with one entry on each line: its name, a tab and its value.
pub(crate) const FILE: &str = "environment.tsv";

/// The key of the commit entry.
pub(crate) const COMMIT: &str = "commit";
/// The key of the master seed entry.
pub(crate) const MASTER_SEED: &str = "master seed";
/// The key of the entry with the durations of the runs.
pub(crate) const SIZES: &str = "sizes";
/// The key of the entry with the origin of the programs that ran as real nodes.
pub(crate) const PROGRAMS: &str = "programs";
/// The key of an entry with the time at which an interrupted run continued.
pub(crate) const RESUMED: &str = "resumed";
/// The key of the entry with the number of a CI job's attempt, unless it is the first.
pub(crate) const ATTEMPT: &str = "attempt";
/// The key of the entry that only a completed run has.
pub(crate) const ENDED: &str = "ended";

/// The start of the key of an entry with the time that a part took. Stored results have this wording.
pub(crate) const SECONDS_OF: &str = "seconds of tier ";

/// Names and values, in order.
#[derive(Debug, Default)]
pub(crate) struct Facts(pub(crate) Vec<(String, String)>);

impl Facts {
    pub(crate) fn of_this_machine() -> Result<Facts> {
        let mut facts = Facts::default();
        facts.add(COMMIT, Checkout::read()?.describe());
        facts.add_version("rustc", &["rustc", "--version"]);
        facts.add_version("cargo", &["cargo", "--version"]);
        facts.add_version("java", &["java", "-version"]);
        facts.add_version("leiningen", &["lein", "version"]);
        facts.add_version("docker", &["docker", "version", "--format", "{{.Server.Version}}"]);
        facts.add_version("gnuplot", &["gnuplot", "--version"]);
        facts.add("Jepsen", jepsen_version().unwrap_or_else(|| "unknown".into()));
        facts.add("Maelstrom", maelstrom_digest().unwrap_or_else(|| "not found".into()));
        facts.add("system", system());
        if let Some(attempt) = variable("GITHUB_RUN_ATTEMPT").filter(|attempt| attempt != "1") {
            facts.add(ATTEMPT, attempt);
        }
        Ok(facts)
    }

    pub(crate) fn add(&mut self, name: &str, value: impl Into<String>) {
        self.0.push((name.into(), value.into()));
    }

    /// Adds the first line of the command's output that contains a version number.
    pub(crate) fn add_version(&mut self, name: &str, words: &[&str]) {
        let text = output(command("timeout").arg("60").args(words)).unwrap_or_default();
        let is_version = |bytes: &[u8]| bytes[0].is_ascii_digit() && bytes[1] == b'.' && bytes[2].is_ascii_digit();
        let line = text.lines().find(|line| line.as_bytes().windows(3).any(is_version));
        self.add(name, line.unwrap_or("not found"));
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The distinct values of an entry, over all machines.
    pub(crate) fn values(&self, name: &str) -> Vec<&str> {
        rows::distinct(self.0.iter().filter(|(known, _)| known == name).map(|(_, value)| value.as_str()))
    }

    /// The time that a part took, summed over all machines.
    pub(crate) fn seconds(&self, part: Part) -> Option<u64> {
        let entries = self.0.iter().filter(|(name, _)| name.strip_prefix(SECONDS_OF) == Some(part.name()));
        entries.filter_map(|(_, seconds)| seconds.parse().ok()).reduce(u64::saturating_add)
    }

    pub(crate) fn set_seconds(&mut self, part: Part, seconds: u64) {
        let key = format!("{SECONDS_OF}{}", part.name());
        self.0.retain(|(name, _)| *name != key);
        self.add(&key, seconds.to_string());
    }

    pub(crate) fn to_tsv(&self) -> String {
        self.0.iter().map(|(name, value)| format!("{name}\t{value}\n")).collect()
    }

    pub(crate) fn parse(text: &str) -> Facts {
        let facts = text.lines().filter_map(|line| line.split_once('\t'));
        Facts(facts.map(|(name, value)| (name.into(), value.into())).collect())
    }
}

/// The time in UTC: `2026-11-23T10:15:30Z`.
pub(crate) fn now() -> String {
    humantime::format_rfc3339_seconds(SystemTime::now()).to_string()
}

/// The text between `before` and the next double quote in a file.
fn quoted_after(file: &str, before: &str) -> Option<String> {
    Some(fs::read_to_string(file).ok()?.split_once(before)?.1.split_once('"')?.0.into())
}

fn jepsen_version() -> Option<String> {
    quoted_after("jepsen/gossip-rs/project.clj", "[jepsen \"")
}

/// Maelstrom has no version command, so the digest of its jar identifies it.
fn maelstrom_digest() -> Option<String> {
    let on_path =
        || std::env::split_paths(&variable("PATH")?).map(|dir| dir.join("maelstrom")).find(|file| file.is_file());
    let program = variable("MAELSTROM").map(PathBuf::from).or_else(on_path)?.canonicalize().ok()?;
    let Ok(jar) = fs::read(program.with_file_name("lib/maelstrom.jar")) else { return Some("unknown version".into()) };
    Some(format!("maelstrom.jar, SHA-256 {:.16}…", hex::encode(Sha256::digest(jar))))
}

fn system() -> String {
    let distribution = quoted_after("/etc/os-release", "PRETTY_NAME=\"");
    let kernel = output(command("uname").arg("-srm")).map(|text| text.trim().to_owned());
    let processors = std::thread::available_parallelism().ok().map(|count| format!("{count} processors"));
    [distribution, kernel, processors].into_iter().flatten().collect::<Vec<_>>().join(", ")
}
