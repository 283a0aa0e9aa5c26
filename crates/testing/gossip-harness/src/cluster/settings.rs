//! The operator's server settings, which replace the test tuning.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use gossip_check::history;

const ELECTION_TIMEOUT: &str = "GOSSIP_ELECTION_TIMEOUT_MS";
const HOLD_LEVEL: &str = "GOSSIP_HOLD_LEVEL";

/// The settings that the nodes get. All are numbers, so none is a secret.
const APPLIED: [&str; 8] = [
    ELECTION_TIMEOUT,
    HOLD_LEVEL,
    "GOSSIP_COMPARE_INTERVAL_S",
    "GOSSIP_IN_FLIGHT_MIB",
    "GOSSIP_MEMORY_MIB",
    "GOSSIP_SNAPSHOT_ENTRIES",
    "GOSSIP_SNAPSHOT_MIB",
    "GOSSIP_THREADS",
];

/// The server's other flags, by the reason why a run leaves them out.
const OWNED: [(&str, &[&str]); 6] = [
    (
        "the run has its own nodes, addresses and folders",
        &[
            "--id",
            "--listen",
            "--peers",
            "--join",
            "--advertise",
            "--data",
            "--metrics-listen",
            "--http-listen",
            "--http-hosts",
        ],
    ),
    (
        "the run creates its own credentials, with --tls",
        &[
            "--tls-cert",
            "--tls-key",
            "--tls-ca",
            "--token-keys",
            "--token-keys-ca",
            "--token-keys-bearer",
            "--token-audience",
            "--token-issuer",
            "--grants",
            "--plain",
            "--insecure",
        ],
    ),
    ("the load chooses for each write whether it is forwarded", &["--forward-writes"]),
    ("the checkers read the log", &["--log", "--log-format"]),
    ("the checker's model begins with the default quotas", &["--shards-per-tenant", "--runs-per-tenant"]),
    (
        "the run chooses the test hooks",
        &["--unsafe-testing", "--clock-control", "--fault-points", "--peer-via", "--tuning", "--mutant"],
    ),
];
const NOT_A_SETTING: &str = "the server has no such setting";

/// The longest timeout that a node reaches by itself. With a longer one, an election outlasts the run's own timeouts.
const MAX_ELECTION_TIMEOUT_MS: u64 = 5_000;
const MAX_TYPOS: usize = 2;
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The settings for all nodes of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    applied: BTreeMap<&'static str, u64>,
    /// The names of the other settings, by the reason. Their values are not kept.
    left_out: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Settings {
    /// Reads a `node.env` and a line of flags. As in the server, a flag overrides a variable.
    ///
    /// # Errors
    /// The file cannot be read, or a setting is malformed. The message contains no value.
    pub fn read(file: Option<&Path>, flags: &str) -> Result<Settings> {
        let mut settings = Settings::default();
        if let Some(file) = file {
            settings.add_file(file).with_context(|| format!("--node-env {}", file.display()))?;
        }
        settings.add_flags(flags).context("--node-flags")?;
        if let Some(timeout) = settings.election_timeout_ms().filter(|timeout| *timeout > MAX_ELECTION_TIMEOUT_MS) {
            bail!("--election-timeout-ms {timeout}: a run can test at most {MAX_ELECTION_TIMEOUT_MS}");
        }
        Ok(settings)
    }

    fn add_file(&mut self, file: &Path) -> Result<()> {
        let mut bytes = Vec::new();
        history::text(BufReader::new(File::open(file)?))?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
        ensure!(bytes.len() as u64 <= MAX_FILE_BYTES, "the file is larger than {} MiB", MAX_FILE_BYTES >> 20);
        // Only comments and values that are left out can have other characters than ASCII.
        let text = String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
        let mut lines = (1..).zip(text.trim_start_matches('\u{feff}').split(['\n', '\r']).map(str::trim));
        while let Some((number, line)) = lines.next() {
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            let mut assignment = line.to_owned();
            while is_continued(&assignment) {
                let (_, next) = lines.next().with_context(|| format!("line {number}: the value does not end"))?;
                assignment.truncate(assignment.trim_end_matches('\\').len());
                assignment.push_str(next);
            }
            self.add_assignment(&assignment, number).with_context(|| format!("line {number}"))?;
        }
        Ok(())
    }

    fn add_assignment(&mut self, assignment: &str, line: u32) -> Result<()> {
        let assignment = assignment.strip_prefix("export ").unwrap_or(assignment);
        let (name, value) = assignment.split_once('=').context("expected NAME=VALUE")?;
        let name = name.trim();
        ensure!(!name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'), "expected NAME=VALUE");
        let value = value.split_once(" #").map_or(value, |(value, _comment)| value);
        if !self.add(name, &flag_of(name), value.trim().trim_matches(['"', '\'']))? {
            // The server would ignore a misspelled variable, and the run would pass without testing it.
            let is_near = |variable: &&&str| strsim::levenshtein(variable, &name.to_uppercase()) <= MAX_TYPOS;
            if let Some(near) = APPLIED.iter().find(is_near) {
                bail!("{name}: {NOT_A_SETTING}. Did you mean {near}?");
            }
            // Any other text may be part of a secret.
            let shown = if name.starts_with("GOSSIP_") { name.to_owned() } else { format!("line {line}") };
            self.left_out.entry(NOT_A_SETTING).or_default().insert(shown);
        }
        Ok(())
    }

    fn add_flags(&mut self, flags: &str) -> Result<()> {
        let words = shlex::split(flags).context("a quote is not closed")?;
        let mut words = words.iter().map(String::as_str).peekable();
        while let Some(word) = words.next() {
            ensure!(word.starts_with("--"), "expected flags of gossip-worker, as in '--election-timeout-ms 1000'");
            let next_value = || (word, words.next_if(|next| !next.starts_with("--")).unwrap_or_default());
            let (flag, value) = word.split_once('=').unwrap_or_else(next_value);
            ensure!(self.add(flag, flag, value)?, "{flag}: {NOT_A_SETTING}");
        }
        Ok(())
    }

    /// Returns whether the server has this flag. `name` is how the operator wrote it.
    fn add(&mut self, name: &str, flag: &str, value: &str) -> Result<bool> {
        if let Some(variable) = APPLIED.iter().find(|variable| flag_of(variable) == flag) {
            if value.is_empty() && name == *variable {
                // An empty variable is not set.
                self.applied.remove(variable);
            } else {
                let number = value.parse().ok().with_context(|| format!("{name} must be a whole number"))?;
                self.applied.insert(variable, number);
            }
            return Ok(true);
        }
        let Some((reason, _)) = OWNED.iter().find(|(_, flags)| flags.contains(&flag)) else { return Ok(false) };
        self.left_out.entry(reason).or_default().insert(name.to_owned());
        Ok(true)
    }

    /// `None` for the default.
    pub fn election_timeout_ms(&self) -> Option<u64> {
        self.applied.get(ELECTION_TIMEOUT).copied()
    }

    /// The level above which the cluster does not rise.
    pub fn hold_level(&self) -> Option<u32> {
        self.applied.get(HOLD_LEVEL).map(|level| u32::try_from(*level).unwrap_or(u32::MAX))
    }

    /// The node's variables.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        self.applied.iter().map(|(variable, value)| (*variable, value.to_string())).collect()
    }

    /// The applied settings as the value of `--node-flags`.
    pub fn flags(&self) -> String {
        let flags = self.applied.iter().map(|(variable, value)| format!("{} {value}", flag_of(variable)));
        flags.collect::<Vec<_>>().join(" ")
    }

    /// Report lines that list the applied and the omitted settings.
    pub fn notes(&self) -> Vec<String> {
        let applied = if self.applied.is_empty() { "the server's defaults".to_owned() } else { self.flags() };
        let left_out = self.left_out.iter().map(|(reason, names)| {
            format!("settings left out, because {reason}: {}", Vec::from_iter(names.iter().cloned()).join(", "))
        });
        std::iter::once(format!("settings: {applied}")).chain(left_out).collect()
    }
}

/// For example `--data` for `GOSSIP_DATA`. It is empty for a variable that the server cannot have.
fn flag_of(variable: &str) -> String {
    let name = variable.strip_prefix("GOSSIP_").filter(|name| !name.contains(char::is_lowercase));
    name.map(|name| format!("--{}", name.to_lowercase().replace('_', "-"))).unwrap_or_default()
}

/// Whether the assignment ends with a backslash, or inside quotes.
fn is_continued(assignment: &str) -> bool {
    let value = assignment.split_once('=').map_or("", |(_, value)| value.trim_start());
    let is_open = |quote: char| value.strip_prefix(quote).is_some_and(|rest| !rest.contains(quote));
    value.ends_with('\\') || is_open('"') || is_open('\'')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &[u8], flags: &str) -> Result<Settings, String> {
        let saved = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(saved.path(), file).unwrap();
        Settings::read(Some(saved.path()), flags).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn a_file_is_read_however_it_was_saved() {
        let text = "GOSSIP_THREADS = '2' # two\n; it's slow\n\nGOSSIP_PEERS=a=b,\\\n  c\nGOSSIP_MEMORY_MIB=\n\
                    export GOSSIP_ELECTION_TIMEOUT_MS=\"1000\"";
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let latin1 = [b"# caf\xe9\n", text.as_bytes()].concat();
        for bytes in [text.into(), text.replace('\n', "\r").into(), windows.into(), utf16, latin1] {
            let bytes: Vec<u8> = bytes;
            assert_eq!(read(&bytes, "").unwrap().flags(), "--election-timeout-ms 1000 --threads 2");
        }
    }

    #[test]
    fn other_settings_are_named_without_their_values() {
        let file = b"GOSSIP_TOKEN_KEYS=https://a:hunter2@b\nAPI_KEY=\"a\nhunter2=\n\"\nGOSSIP_THREADS=2\nhunter2=";
        let notes = read(file, "--insecure --threads=3 --data hunter2").unwrap().notes().join("\n");
        for expected in
            ["settings: --threads 3\n", "--insecure, GOSSIP_TOKEN_KEYS", "setting: line 2, line 6", ": --data"]
        {
            assert!(notes.contains(expected), "{notes}");
        }
        assert!(!notes.contains("hunter2"), "{notes}");
    }

    #[test]
    fn a_malformed_setting_is_refused_with_its_place() {
        for (file, flags, expected) in [
            ("\nGOSSIP_THREADS=hunter2", "", "line 2: GOSSIP_THREADS must be a whole number"),
            ("gossip_thread=hunter2", "", "Did you mean GOSSIP_THREADS?"),
            ("hunter2", "", "line 1: expected NAME=VALUE"),
            ("A='hunter2\nGOSSIP_THREADS=2", "", "line 1: the value does not end"),
            ("", "--thread=hunter2", "--thread: the server has no such setting"),
            ("", "--threads", "--threads must be a whole number"),
            ("", "--threads 2 hunter2", "expected flags"),
            ("", "--election-timeout-ms 60000", "at most 5000"),
        ] {
            let error = read(file.as_bytes(), flags).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn any_text_is_refused_or_gives_flags_that_repeat_it() {
        let pieces = ["GOSSIP_THREADS=", "--threads", "2", "=", "\\", "'", "\"", " ", "#", "\n", "\r", "é"];
        let mut rng = gossip_testkit::rng::Stream::new(1, "settings");
        for _ in 0..1_000 {
            let text: String = (0..rng.below(7)).map(|_| *rng.pick(&pieces)).collect();
            for settings in [read(text.as_bytes(), ""), read(b"", &text)].into_iter().flatten() {
                assert_eq!(Settings::read(None, &settings.flags()).unwrap().applied, settings.applied);
            }
        }
    }

    #[test]
    fn every_flag_of_the_server_is_applied_or_left_out() {
        let source = include_str!("../../../../gossip-server/src/config.rs");
        let variables: Vec<&str> = source.split("env = \"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert!(variables.contains(&ELECTION_TIMEOUT));
        for variable in variables {
            assert!(Settings::default().add(variable, &flag_of(variable), "1").unwrap(), "{variable}");
        }
    }
}
