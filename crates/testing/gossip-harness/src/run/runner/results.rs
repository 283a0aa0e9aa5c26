//! Stores a run's files, and produces its verdict and reports.

use std::path::Path;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use gossip_check::history::{self, Recording};
use gossip_check::judge::Diagnostics;
use gossip_check::report::{NodeLog, RunInfo, html, results_edn, text};
use gossip_testkit::record::history_file::HistoryFile;
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::record::result::{self, RunResult};
use gossip_testkit::record::store::Folder;
use gossip_testkit::schedule::{Planner, node_name};
use serde::{Deserialize, Serialize};

use super::{Outcome, Run};
use crate::cluster::{Settings, logs};
use crate::run::names;
use crate::run::spec::Spec;
use crate::run::starvation::unix_ms;
use crate::run::verdict::{Conditions, Criteria};

/// The duration of the load, and the wall-clock time at which the history began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    seconds: f64,
    wall: SystemTime,
}

impl Times {
    pub(super) fn new(seconds: f64, wall: SystemTime) -> Self {
        Times { seconds, wall }
    }
}

/// The content of `run.json`: the run metadata that is not in the history.
#[derive(Debug, Deserialize, Serialize)]
struct RunMetadata {
    workload: String,
    nemesis: String,
    nodes: usize,
    time_limit: u64,
    concurrency: usize,
    rate: f64,
    seed: u64,
    faults: Option<Vec<usize>>,
    mutant: Option<String>,
    worker: Option<PathBuf>,
    #[serde(default)]
    old_bin: Option<PathBuf>,
    #[serde(default)]
    tls: bool,
    #[serde(default)]
    flood: Option<usize>,
    #[serde(default)]
    hold_level: Option<u32>,
    #[serde(default)]
    node_flags: Option<String>,
    #[serde(default)]
    reproduction: Option<String>,
    #[serde(default)]
    conditions: Conditions,
    schedule_digest: String,
    load_seconds: f64,
    /// The start of the history, in milliseconds since 1970.
    wall_ms: u64,
    trouble_of_nodes: Vec<String>,
    trouble_of_harness: Vec<String>,
    /// The part of `trouble_of_harness` that is no sign of a fault.
    #[serde(default)]
    missing_evidence: Vec<String>,
    #[serde(default)]
    measured: Vec<String>,
    #[serde(default)]
    out_of_resources: bool,
    /// False until the run has ended and its history is complete.
    #[serde(default = "ended_by_default")]
    ended: bool,
}

/// The default for `ended`: earlier builds wrote `run.json` only at the end of a run.
fn ended_by_default() -> bool {
    true
}

fn run_json(
    run: &Run,
    conditions: &Conditions,
    diagnostics: &Diagnostics,
    times: Times,
    ended: bool,
) -> Result<String> {
    let spec = &run.spec;
    let metadata = RunMetadata {
        workload: spec.workload.name().into(),
        nemesis: spec.nemesis.name().into(),
        nodes: spec.nodes,
        time_limit: spec.time_limit,
        concurrency: spec.concurrency,
        rate: spec.rate,
        seed: spec.seed,
        faults: spec.faults.clone(),
        mutant: spec.mutant.clone(),
        worker: spec.worker.clone(),
        old_bin: spec.old_bin.clone(),
        tls: spec.tls,
        flood: spec.flood,
        hold_level: spec.hold_level,
        node_flags: spec.settings.as_ref().map(Settings::flags),
        reproduction: Some(run.command.clone()),
        conditions: conditions.clone(),
        schedule_digest: run.digest.clone(),
        load_seconds: times.seconds,
        wall_ms: unix_ms(times.wall),
        trouble_of_nodes: diagnostics.system.clone(),
        trouble_of_harness: [&diagnostics.harness[..], &diagnostics.missing_evidence].concat(),
        missing_evidence: diagnostics.missing_evidence.clone(),
        measured: diagnostics.notes.clone(),
        out_of_resources: diagnostics.out_of_resources,
        ended,
    };

    Ok(serde_json::to_string_pretty(&metadata)? + "\n")
}

/// A stored run.
pub(super) struct StoredRun {
    pub(super) run: Run,
    pub(super) diagnostics: Diagnostics,
    pub(super) times: Times,
    pub(super) conditions: Conditions,
    /// Whether the run was completed.
    pub(super) ended: bool,
}

/// Reads a folder's `run.json`.
pub(super) fn read_stored_run(folder: &Folder) -> Result<StoredRun> {
    let path = folder.file("run.json");
    let text = std::fs::read_to_string(&path).with_context(|| {
        let what = "not the folder of a `gossip-verify test` run, or the run ended before its load; use `gossip-verify check` for a history file";
        format!("reading {}: {what}", path.display())
    })?;
    let metadata: RunMetadata = serde_json::from_str(&text).with_context(|| format!("reading {}", path.display()))?;

    let spec = Spec {
        workload: names::workload(&metadata.workload).map_err(anyhow::Error::msg)?,
        nemesis: names::nemeses(&metadata.nemesis).map_err(anyhow::Error::msg)?,
        nodes: metadata.nodes,
        time_limit: metadata.time_limit,
        concurrency: metadata.concurrency,
        rate: metadata.rate,
        given_lease_ms: None,
        seed: metadata.seed,
        faults: metadata.faults,
        planner: Planner::default(),
        replay: None,
        mutant: metadata.mutant,
        worker: metadata.worker,
        old_bin: metadata.old_bin,
        tls: metadata.tls,
        flood: metadata.flood,
        hold_level: metadata.hold_level,
        settings: metadata.node_flags.map(|flags| Settings::read(None, &flags)).transpose()?,
        store: folder.path().to_owned(),
    };

    let command = metadata.reproduction.unwrap_or_else(|| spec.command());
    let run = Run { digest: metadata.schedule_digest, command, ..Run::new(spec) };
    let wall = UNIX_EPOCH + Duration::from_millis(metadata.wall_ms);

    let (missing_evidence, harness) =
        metadata.trouble_of_harness.into_iter().partition(|line| metadata.missing_evidence.contains(line));
    let diagnostics = Diagnostics {
        system: metadata.trouble_of_nodes,
        harness,
        missing_evidence,
        notes: metadata.measured,
        out_of_resources: metadata.out_of_resources,
        ..Diagnostics::default()
    };
    let times = Times { seconds: metadata.load_seconds, wall };
    Ok(StoredRun { run, diagnostics, times, conditions: metadata.conditions, ended: metadata.ended })
}

/// Whether this history belongs to a run that was interrupted or is still in progress.
pub(super) fn is_unfinished(history: &Path) -> bool {
    let metadata = std::fs::read_to_string(history.with_file_name("run.json"));
    let metadata = metadata.ok().and_then(|text| serde_json::from_str::<RunMetadata>(&text).ok());
    history.ends_with(HISTORY) && metadata.is_some_and(|metadata| !metadata.ended)
}

pub(super) fn read_history(folder: &Folder) -> Result<Recording> {
    let [plain, packed] = [HISTORY, PACKED].map(|name| folder.file(name));
    Ok(history::load(if packed.exists() && !plain.exists() { &packed } else { &plain })?)
}

const HISTORY: &str = "history.edn";
/// The history's name after `gzip`.
const PACKED: &str = "history.edn.gz";

/// Writes a run's files. It collects write errors, so that a full disk cannot prevent the verdict from being reported.
#[derive(Debug)]
pub(super) struct Store {
    folder: Folder,
    pub(super) conditions: Conditions,
    history: Option<HistoryFile>,
    unwritten: Vec<String>,
}

impl Store {
    /// Opens the folder of a stored run.
    pub(super) fn of(folder: Folder, conditions: Conditions) -> Store {
        Store { folder, conditions, history: None, unwritten: Vec::new() }
    }

    /// Writes `run.json` and starts the history file, so that the run can be analyzed even if the harness crashes.
    pub(super) fn begin(run: &Run, folder: &Folder, recorder: &Recorder, wall: SystemTime) -> Store {
        let history = HistoryFile::start(recorder.clone(), folder.file(HISTORY));
        let mut store = Store { history: Some(history), ..Store::of(folder.clone(), run.conditions()) };
        store.put("run.json", run_json(run, &store.conditions, &Diagnostics::default(), Times::new(0.0, wall), false));
        store.folder.point_latest();
        // Ignore these errors, because the file is written again at the end of the run.
        store.unwritten.clear();
        store
    }

    /// Writes the rest of the history and the final `run.json`.
    pub(super) fn end(&mut self, run: &Run, diagnostics: &Diagnostics, times: Times) {
        let kept = self.history.take().map_or(Ok(()), HistoryFile::finish);
        self.put("run.json", run_json(run, &self.conditions, diagnostics, times, kept.is_ok()));
        self.unwritten.extend(kept.err().map(|error| format!("{error:#}")));
    }

    /// Copies the original reports. Errors are not fatal, so that a run in a read-only folder can still be checked.
    pub(super) fn keep_original_reports(&mut self) {
        self.unwritten.extend(self.folder.keep_original_reports().err().map(|error| format!("{error:#}")));
    }

    pub(super) fn put(&mut self, name: &str, text: Result<String>) {
        let written = text.and_then(|text| self.folder.write(name, &text));
        self.unwritten.extend(written.err().map(|error| format!("{error:#}")));
    }

    /// Checks the history, and writes the reports.
    pub(super) fn judge(
        mut self,
        run: &Run,
        recording: &Recording,
        mut diagnostics: Diagnostics,
        times: Times,
    ) -> Result<Outcome> {
        let ops = &recording.ops;
        let Spec { workload, nemesis, nodes, .. } = run.spec;
        let nodes: &[String] = &(0..nodes).map(node_name).collect::<Vec<_>>();
        let criteria =
            Criteria { workload, nemesis, nodes, conditions: &self.conditions, zero_ms: unix_ms(times.wall) };
        let verdict = criteria.judge(recording, &mut diagnostics).with_diagnostics(diagnostics);
        verdict.ensure_conclusive()?;

        let info = info(run, &self.folder, ops.last().map_or(0.0, |op| op.time as f64 / 1e9));
        let report = text(&info, &verdict, ops);
        let logs: Vec<NodeLog> = (0..run.spec.nodes).map(|node| self.log(node_name(node), times.wall)).collect();
        self.put("report.txt", Ok(report.clone()));
        self.put("results.edn", Ok(results_edn(&info, &verdict)));

        let Conditions { events, coverage, .. } = self.conditions.clone();
        let result = RunResult { events, coverage, ..RunResult::new(&info, &verdict, ops) };
        self.put(result::FILE, result.to_json().map_err(anyhow::Error::from));
        // Written last, because it links to the other files.
        self.put("report.html", Ok(html(&info, &verdict, ops, &logs)));
        let folder = self.folder.path().to_owned();
        Ok(Outcome { result, folder, unwritten: self.unwritten, report })
    }

    /// A missing log is replaced by its error message.
    fn log(&self, node: String, wall: SystemTime) -> NodeLog {
        let lines = logs::timed_lines(&self.folder.file(&format!("{node}.log")), wall);
        NodeLog { node, lines: lines.unwrap_or_else(|error| vec![(0, format!("{error:#}"))]) }
    }
}

fn info(run: &Run, folder: &Folder, seconds: f64) -> RunInfo {
    let spec = &run.spec;
    RunInfo {
        title: "JEPSEN REPORT".into(),
        tier: Some("local (processes on this machine, without Jepsen)".into()),
        workload: spec.workload.name().into(),
        nemesis: spec.nemesis.name().into(),
        nodes: (0..spec.nodes).map(node_name).collect(),
        duration_s: seconds,
        concurrency: spec.concurrency,
        seed: spec.seed,
        schedule_digest: run.digest.clone(),
        repro: run.command.clone(),
        build: folder.build(),
        folder: Some(folder.path().display().to_string()),
        stored: true,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use gossip_check::judge::Validity;
    use gossip_testkit::record::finding::{Finding, LoadCheck};
    use gossip_testkit::schedule::Nemesis;
    use gossip_testkit::workload::Kind;

    use super::*;

    pub(crate) fn run(store: &std::path::Path) -> Run {
        Run::new(Spec {
            workload: Kind::ShardAcquisition,
            nemesis: Nemesis::None,
            nodes: 1,
            time_limit: 1,
            concurrency: 2,
            rate: 10.0,
            given_lease_ms: None,
            seed: 1,
            faults: None,
            planner: Planner::default(),
            replay: None,
            mutant: None,
            worker: None,
            old_bin: None,
            tls: false,
            flood: None,
            hold_level: None,
            settings: None,
            store: store.to_owned(),
        })
    }

    #[test]
    fn a_finding_of_a_load_fails_the_row_of_its_guarantee_in_a_stored_run() {
        let root = tempfile::tempdir().unwrap();
        let run = run(root.path());
        let folder = Folder::create(root.path(), "w-n").unwrap();
        let mut store = Store::begin(&run, &folder, &Recorder::start(), UNIX_EPOCH);

        let mut diagnostics = Diagnostics::default();
        for finding in [
            Finding::of(LoadCheck::WorkStops, "work outlived its lease".into()),
            Finding::of(LoadCheck::WatchOrder, "S4: text".into()),
        ] {
            finding.report(&mut store.conditions.checkers, &mut diagnostics);
        }
        store.end(&run, &diagnostics, Times::new(1.0, UNIX_EPOCH));

        let outcome = crate::run::runner::analyze(folder.path()).unwrap();
        assert_eq!(outcome.result.violated, ["S1", "load", "node"]);
        assert_eq!(outcome.result.failed_properties, ["fences"]);
        assert!(outcome.report.contains("work outlived its lease"), "{}", outcome.report);
    }

    #[test]
    fn an_unwritable_store_does_not_hide_the_verdict() {
        let root = tempfile::tempdir().unwrap();
        let run = run(root.path());
        let recorder = Recorder::start();
        let folder = Folder::create(root.path(), "w-n").unwrap();
        let mut store = Store::begin(&run, &folder, &recorder, SystemTime::now());
        while !folder.file(HISTORY).exists() {
            std::thread::yield_now();
        }
        std::fs::remove_dir_all(folder.path()).unwrap();
        let diagnostics = Diagnostics { system: vec!["n1 ended by itself".into()], ..Diagnostics::default() };
        let times = Times::new(1.0, SystemTime::now());
        store.end(&run, &diagnostics, times);
        let recording = Recording { ops: recorder.history(), ..Recording::default() };
        let outcome = store.judge(&run, &recording, diagnostics, times).unwrap();
        assert_eq!(outcome.result.verdict, Validity::False);
        assert!(outcome.report.contains("n1 ended by itself"), "{}", outcome.report);
        for name in ["run.json", "report.txt", "results.edn", "report.html"] {
            assert!(outcome.unwritten.iter().any(|line| line.contains(name)), "{name}: {:?}", outcome.unwritten);
        }
    }
}
