//! The MAELSTROM REPORT: a one-screen summary of a run's results folder.

mod convergence;
mod edn;
mod history;

use std::fmt::{self, Write as _};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gossip_edn::{Validity, Value};

use self::convergence::Convergence;
use self::edn::{get, number, sorted_entries};
use self::history::{History, Quantiles};
use crate::gossip;
use crate::launcher::option;

/// How long the nodes get to reconnect after a partition ends. The sides may have declared each other dead,
/// and must first contact each other and refute that.
const RECONNECT: Duration = Duration::from_secs(2);

/// Limits that a run must stay within to pass, in addition to the bound on convergence.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bounds {
    /// The maximum number of server messages per operation (inclusive).
    pub messages: Option<f64>,
    /// The limit on server messages per operation (exclusive).
    pub messages_below: Option<f64>,
    /// The messages of a run with fewer operations are divided by this number. A busy machine completes fewer, and
    /// they then share fewer messages.
    pub least_operations: u64,
    /// The median of the time until a value is stable must be below this, in milliseconds.
    pub median_ms: Option<f64>,
    /// The longest time until a value is stable must be below this.
    pub max_ms: Option<f64>,
}

/// A limit and the run's measured value.
#[derive(Clone, Copy, Debug)]
struct Bound {
    name: &'static str,
    limit: f64,
    /// Whether the value must be strictly below the limit.
    strict: bool,
    figure: Option<f64>,
}

impl Bound {
    fn held(&self) -> bool {
        self.figure.is_some_and(|figure| figure < self.limit || (!self.strict && figure == self.limit))
    }
}

/// Run settings that the results folder does not record.
#[derive(Clone, Debug, Default)]
pub struct RunSettings {
    /// Limits that apply in addition to Maelstrom's checkers.
    pub bounds: Bounds,
    /// The run's name. Defaults to its workload.
    pub name: Option<String>,
    /// A fault that was injected from outside Maelstrom.
    pub nemesis: Option<String>,
    /// Whether the run must contain a partition.
    pub partition: bool,
    /// The latency between servers, used if the results folder does not record it.
    pub latency: Option<Duration>,
    /// [`super::Settings::batch`], used if the nodes' logs do not record it.
    pub batch: Option<Duration>,
    /// The command that reproduces the run.
    pub command: Option<String>,
}

/// Why a report could not be produced.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// A file of the results folder cannot be read.
    #[error("{path}: {source}")]
    Unreadable { path: PathBuf, source: io::Error },
    /// A file of the results folder is not in Maelstrom's format.
    #[error("{path}: {problem}")]
    Malformed { path: PathBuf, problem: String },
}

/// The figures of one run.
#[derive(Clone, Debug)]
pub struct Report {
    title: String,
    nodes: usize,
    seconds: f64,
    operations: u64,
    /// Whether Maelstrom partitioned the network.
    partitioned: bool,
    /// The overall result, including the bounds.
    pub verdict: Validity,
    /// The result of Maelstrom's own checkers.
    valid: Validity,
    /// The set checker's statistics, for broadcast and set workloads.
    values: Option<Values>,
    /// The number of operations with a response, including errors that the workload expects.
    answered: u64,
    /// The nodes that did not respond to their last request.
    silent: Vec<String>,
    /// The length of a gossip round: the interval of exchanges, or of pushes if that is longer, plus one network hop.
    round: Option<Duration>,
    convergence: Convergence,
    requests: Option<Quantiles>,
    messages_per_operation: Option<f64>,
    anomalies: Vec<String>,
    settings: RunSettings,
}

#[derive(Clone, Debug)]
struct Values {
    attempted: i64,
    lost: i64,
    stable: i64,
    latency: Option<Quantiles>,
}

impl Report {
    /// Reads a results folder of Maelstrom, for example `store/latest`.
    ///
    /// # Errors
    /// The folder lacks `results.edn` or `history.edn`, or they are not Maelstrom's.
    pub fn read(folder: &Path, settings: RunSettings) -> Result<Self, ReportError> {
        let path = folder.join("results.edn");
        let results = text(&path)?;
        let malformed = |problem: String| ReportError::Malformed { path: path.clone(), problem };
        let results = results.parse::<Value>().map_err(|e| malformed(e.to_string()))?;
        let verdict = Validity::of_result(&results);
        let verdict = verdict.ok_or_else(|| malformed(":valid? is missing".into()))?;

        let path = folder.join("history.edn");
        let history = History::parse(&text(&path)?).map_err(|problem| ReportError::Malformed { path, problem })?;

        let title = settings.name.clone().or_else(|| workload(folder)).unwrap_or_default();
        let latency = latency(folder).or(settings.latency);
        let batch = batch(folder).or(settings.batch);
        let round = latency.zip(batch).map(|(latency, batch)| batch.max(gossip::defaults().sync_interval) + latency);

        let mut report = Report {
            title,
            nodes: nodes(folder),
            seconds: history.nanos as f64 / 1e9,
            operations: history.operations,
            partitioned: history.partitioned,
            verdict,
            valid: verdict,
            values: get(&results, &["workload"]).and_then(Values::read),
            answered: history.answered,
            silent: history.silent(nodes(folder)),
            round,
            convergence: history.convergence,
            requests: history.quantiles,
            messages_per_operation: get(&results, &["net", "servers", "msgs-per-op"]).and_then(number),
            anomalies: anomalies(&results),
            settings,
        };

        report.check_bounds();
        report.check_coverage();
        Ok(report)
    }

    /// The machine-readable result.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "verdict": self.verdict.word(), "name": self.title, "nodes": self.nodes, "nemesis": self.nemesis(),
            "seconds": self.seconds, "operations": self.operations, "anomalies": self.anomalies,
        })
    }

    /// The bounds that were configured for the run.
    fn bounds(&self) -> Vec<Bound> {
        let stable = self.values.as_ref().and_then(|v| v.latency);
        let Bounds { messages, messages_below, least_operations, median_ms, max_ms } = self.settings.bounds;
        let is_slow = self.operations < least_operations;
        let name = if is_slow { "messages per expected op" } else { "messages per op" };
        let share = if is_slow { self.operations as f64 / least_operations as f64 } else { 1.0 };
        let per_operation = self.messages_per_operation.map(|messages| messages * share);

        let bounds = [
            (name, messages, false, per_operation),
            (name, messages_below, true, per_operation),
            ("p50 (ms)", median_ms, true, stable.map(|q| q[0])),
            ("max (ms)", max_ms, true, stable.map(|q| q[3])),
        ];
        let bound = |(name, limit, strict, figure)| Some(Bound { name, limit: limit?, strict, figure });
        bounds.into_iter().filter_map(bound).collect()
    }

    /// The bound on convergence, in gossip rounds: ceil(log2 n) for n nodes. It does not apply after a fault from
    /// outside Maelstrom, because the history does not say when that fault ended.
    fn rounds_bound(&self) -> Option<Bound> {
        let applies = self.settings.nemesis.is_none() && self.values.is_some() && self.round.is_some();
        let name = if self.partitioned { "rounds until stable after a heal" } else { "rounds until stable" };
        let figure = self.rounds().map(|rounds| rounds as f64);
        applies.then_some(Bound { name, limit: self.max_rounds() as f64, strict: false, figure })
    }

    /// Sets the verdict to unknown if the run did not exercise what it was meant to test.
    fn check_coverage(&mut self) {
        let spreads = ["broadcast", "g-set"].iter().any(|kind| self.title.starts_with(kind));
        let silent = format!("{} did not respond at the end", self.silent.join(", "));
        let gaps = [
            (self.operations == 0, "the run had no operations"),
            (self.settings.partition && !self.partitioned, "the network was never partitioned"),
            (spreads && self.values.is_none(), "the results have no count of lost values"),
            (spreads && !self.silent.is_empty(), &silent),
        ];
        for (_, gap) in gaps.into_iter().filter(|(applies, _)| *applies) {
            self.verdict = self.verdict.max(Validity::Unknown);
            self.anomalies.push(gap.to_owned());
        }
    }

    fn check_bounds(&mut self) {
        for bound in self.bounds().into_iter().chain(self.rounds_bound()) {
            let Bound { name, limit, strict, figure } = bound;
            match figure {
                Some(_) if bound.held() => {}
                Some(figure) => {
                    self.verdict = Validity::False;
                    let word = if strict { "not below" } else { "above" };
                    self.anomalies.push(format!("{name}: {figure:.2} is {word} {limit}"));
                }
                None => {
                    self.verdict = self.verdict.max(Validity::Unknown);
                    self.anomalies.push(format!("{name}: not measured in this run"));
                }
            }
        }
    }

    /// The injected faults, both Maelstrom's and external ones.
    fn nemesis(&self) -> String {
        let by_maelstrom = self.partitioned.then_some("partition");
        let faults: Vec<&str> = by_maelstrom.into_iter().chain(self.settings.nemesis.as_deref()).collect();
        if faults.is_empty() { "none".into() } else { faults.join(", ") }
    }

    fn max_rounds(&self) -> u64 {
        (self.nodes.max(2) as f64).log2().ceil() as u64
    }

    /// How many gossip rounds the slowest value took until every read returned it.
    /// Partitions, and the reconnection after them, do not count.
    fn rounds(&self) -> Option<u64> {
        let values = self.values.as_ref()?;
        let slowest = if self.partitioned {
            self.convergence.slowest(RECONNECT)?
        } else {
            Duration::try_from_secs_f64(values.latency?[3] / 1e3).ok()?
        };
        u64::try_from(slowest.as_micros().div_ceil(self.round?.as_micros())).ok()
    }

    fn write_convergence(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Some(rounds), Some(round)) = (self.rounds(), self.round) else { return Ok(()) };
        let status = match self.rounds_bound().map(|bound| bound.held()) {
            None => "NOT CHECKED (faults)",
            Some(true) => "WITHIN BOUND",
            Some(false) => "BEYOND BOUND",
        };
        writeln!(
            f,
            "Convergence:   slowest value: {rounds} rounds of {} ms   Bound: ceil(log2 {}) = {}   Status: {status}",
            round.as_millis(),
            self.nodes.max(2),
            self.max_rounds()
        )?;
        // A late value cannot be detected before the first read.
        let Some(first) = self.convergence.reads_after_heals().min() else { return Ok(()) };
        writeln!(
            f,
            "               counted from each heal + {} ms to reconnect   Reads after a heal: {}, the earliest after {} ms",
            RECONNECT.as_millis(),
            self.convergence.reads_after_heals().count(),
            first.as_millis()
        )
    }
}

impl Values {
    fn read(workload: &Value) -> Option<Self> {
        let count = |key| get(workload, &[key]).and_then(number).map(|n| n as i64);
        let latency = get(workload, &["stable-latencies"]).and_then(|map| {
            let map = map.as_map()?;
            let at =
                |quantile: f64| map.iter().find(|(key, _)| number(key) == Some(quantile)).and_then(|(_, v)| number(v));
            Some([at(0.5)?, at(0.95)?, at(0.99)?, at(1.0)?])
        });
        Some(Values {
            attempted: count("attempt-count")?,
            lost: count("lost-count")?,
            stable: count("stable-count")?,
            latency,
        })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = format!("MAELSTROM REPORT — {}", self.title);
        writeln!(f, "{title}\n{}", "═".repeat(title.chars().count()))?;
        let nemesis = self.nemesis();
        writeln!(
            f,
            "Nodes: {}   Duration: {:.0}s   Operations: {}   Nemesis: {nemesis}",
            self.nodes, self.seconds, self.operations
        )?;

        writeln!(f, "Result: {}", self.verdict.word())?;
        write!(f, "Consistency:   Valid: {}", self.valid.answer())?;
        if let Some(Values { attempted, lost, stable, .. }) = &self.values {
            let percent = |part: &i64| 100.0 * *part as f64 / (*attempted).max(1) as f64;
            write!(f, "   Lost messages: {lost} ({:.1}%)   Stable: {stable} ({:.1}%)", percent(lost), percent(stable))?;
        }
        let answered = 100.0 * self.answered as f64 / self.operations.max(1) as f64;
        writeln!(f, "   Answered: {answered:.1}%")?;

        let stable = self.values.as_ref().and_then(|v| v.latency);
        for (what, quantiles) in [("until stable", stable), ("of requests", self.requests)] {
            if let Some([p50, p95, p99, max]) = quantiles {
                writeln!(f, "Latency (ms):  p50: {p50:.0}   p95: {p95:.0}   p99: {p99:.0}   max: {max:.0}   ({what})")?;
            }
        }
        if let Some(messages) = self.messages_per_operation {
            writeln!(f, "Messages:      per op: {messages:.2} (servers)")?;
        }
        self.write_convergence(f)?;

        let bounds = self.bounds();
        if !bounds.is_empty() {
            let line = |bound: &Bound| {
                let than = if bound.strict { "<" } else { "<=" };
                let held = if bound.held() { "yes" } else { "no" };
                format!("{} {than} {}: {held}", bound.name, bound.limit)
            };
            writeln!(f, "Bounds:        {}", bounds.iter().map(line).collect::<Vec<_>>().join("   "))?;
        }

        if self.verdict != Validity::True {
            writeln!(f, "Anomalies found: {}", self.anomalies.join("; "))?;
            if let Some(command) = &self.settings.command {
                writeln!(f, "Reproduction:\n  {command}")?;
            }
        }
        Ok(())
    }
}

/// Each checker that did not pass, with its details.
fn anomalies(results: &Value) -> Vec<String> {
    let mut found = Vec::new();
    for (name, result) in sorted_entries(results) {
        if Validity::of_result(result).is_none_or(|v| v == Validity::True) {
            continue;
        }
        let mut line = format!("{name}");
        for (key, value) in sorted_entries(result) {
            if matches!(value, Value::Nil | Value::Bool(true)) {
                continue;
            }
            let mut value = format!("{value}");
            if value.len() > 80 {
                value = value.chars().take(80).chain(['…']).collect();
            }
            let _ = write!(line, " {key} {value}");
        }
        found.push(line);
    }
    found
}

fn text(path: &Path) -> Result<String, ReportError> {
    fs::read_to_string(path).map_err(|source| ReportError::Unreadable { path: path.to_owned(), source })
}

/// Counts the nodes by their log files. Maelstrom writes one for each node.
fn nodes(folder: &Path) -> usize {
    fs::read_dir(folder.join("node-logs")).map_or(0, Iterator::count)
}

/// The nodes' push interval, which each node logs at startup.
fn batch(folder: &Path) -> Option<Duration> {
    let log = fs::read_dir(folder.join("node-logs")).ok()?.find_map(Result::ok)?;
    let log = fs::read_to_string(log.path()).ok()?;
    let millis = log.lines().find_map(|line| line.strip_prefix("batch ")?.strip_suffix(" ms"))?;
    Some(Duration::from_millis(millis.parse().ok()?))
}

/// The latency between servers, from the command line that Maelstrom writes into its log; without the option it is 0.
fn latency(folder: &Path) -> Option<Duration> {
    let log = fs::read(folder.join("jepsen.log")).ok()?;
    let log = String::from_utf8_lossy(&log);
    let command = log.lines().skip_while(|line| !line.ends_with("Command line:")).nth(1)?;
    let given = option(command.split_whitespace(), &["--latency"]);
    given.map_or(Some(0), |millis| millis.parse().ok()).map(Duration::from_millis)
}

/// The workload's name, from the path `store/<workload>/<time>`.
fn workload(folder: &Path) -> Option<String> {
    let folder = folder.canonicalize().ok()?;
    Some(folder.parent()?.file_name()?.to_string_lossy().into_owned())
}
