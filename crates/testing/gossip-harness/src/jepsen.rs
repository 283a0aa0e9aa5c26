//! The commands that the Jepsen tier calls, such as `plan` before a run, and `judge` after it.

pub(crate) mod catalog;
pub(crate) mod disk;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow};
use gossip_check::guarantees::Invariant;
use gossip_check::history::{self, Op, Recording, Value};
use gossip_check::judge::{Checker, Diagnostics, Doubt, HARNESS, Source, Starvation, Validity, Verdict, Violation};
use gossip_check::report::{NodeLog, RunInfo, html, results_edn, stdout, text};
use gossip_proto::errors::{Again, REASONS, Reason};
use gossip_testkit::mutants::{self, ELLE, KNOSSOS};
use gossip_testkit::quiet::{self, Samples};
use gossip_testkit::record::result::{self, Check, RunResult};
use gossip_testkit::record::store::Folder;
use gossip_testkit::tuning::Tuning;
use serde::de::DeserializeOwned;

use crate::cluster::logs;
use crate::exit::refuse;
use crate::load::side_load::large_writes;
use crate::run::names;
use crate::run::node_load::NodeLoad;
use crate::run::runner::Run;
use crate::run::spec::Spec;
use crate::run::starvation::{self, Measured, Monitor};
use crate::run::verdict::{Conditions, Criteria, Steps};

/// Prints a run's plan as one EDN map: the fault schedule and the settings that the Jepsen tier needs.
pub(crate) fn plan(spec: &Spec) -> u8 {
    if let Err(line) = spec.probe_mutant().and(spec.probe_settings()) {
        return refuse(&line);
    }
    if let Some(mutant) = spec.mutant.as_ref().filter(|mutant| !mutants::can_plant_in_jepsen(mutant)) {
        return refuse(&format!("--mutant {mutant}: only `gossip-verify test` can plant this bug"));
    }

    let run = Run::new(spec.clone());
    let or_nil = |number: Option<String>| number.unwrap_or_else(|| "nil".into());
    let beginnings: Vec<String> =
        run.schedule().beginnings().into_iter().map(|index| or_nil(index.map(|index| index.to_string()))).collect();
    let large_writes: Vec<u64> = run.schedule().narrowest_links().into_iter().flat_map(large_writes::sizes).collect();
    let quiet_phase = format!("{{:tries {} :interval-ms {}}}", quiet::TRIES, quiet::INTERVAL.as_millis());

    let lines = [
        format!(
            "{{:workload {:?} :nemesis {:?} :seed {} :lease-ms {} :digest {:?}",
            spec.workload.name(),
            spec.nemesis.name(),
            spec.seed,
            spec.lease_ms(),
            run.digest()
        ),
        format!(":must-overlap? {}", spec.must_overlap()),
        format!(":records-syncs? {}", run.schedule().records_syncs()),
        format!(":large-writes {large_writes:?}"),
        format!(":quiet-phase {}", or_nil((spec.time_limit >= quiet::MIN_TIME_LIMIT_S).then_some(quiet_phase))),
        format!(":tuning {}", or_nil(spec.settings.is_none().then(|| tuning_edn(&spec.tuning())))),
        format!(":node-settings {}", or_nil(settings_edn(spec))),
        format!(":fault-points? {}", run.schedule().arms_points()),
        format!(":harness-mutant? {}", spec.mutant != spec.compiled_mutant().cloned()),
        format!(":scanner-mutant? {}", spec.mutant.as_deref().is_some_and(mutants::is_of_scanner)),
        format!(":max-extension-s {}", spec.max_extension().as_secs()),
        format!(":drift-margin-ppm {}", gossip_check::DRIFT_MARGIN_PPM),
        format!(":lease-lost {}", reasons(|row| row.lease_lost)),
        format!(":ask-elsewhere {}", reasons(|row| matches!(row.again, Again::AtLeader | Again::Elsewhere))),
        format!(":beginnings [{}]", beginnings.join(" ")),
        format!(":schedule\n{}}}", run.schedule().to_edn()),
    ];
    stdout::line(lines.join("\n"));
    0
}

fn variables_edn(variables: &[(&str, String)]) -> String {
    let entries: Vec<String> = variables.iter().map(|(name, value)| format!("{name:?} {value:?}")).collect();
    format!("{{{}}}", entries.join(" "))
}

fn tuning_edn(tuning: &Tuning) -> String {
    format!("{{:snapshot-entries {} :env {}}}", tuning.snapshot_entries, variables_edn(&tuning.variables()))
}

fn settings_edn(spec: &Spec) -> Option<String> {
    let settings = spec.settings.as_ref()?;
    Some(format!(
        "{{:flags {:?} :env {} :election-timeout-ms {} :notes {:?}}}",
        settings.flags(),
        variables_edn(&settings.variables()),
        settings.election_timeout_ms().unwrap_or(gossip_common::ELECTION_TIMEOUT_MS),
        spec.settings_notes()
    ))
}

/// Measures CPU starvation until standard input ends, and stores the result in a run's folder.
pub(crate) fn monitor(folder: &Path) -> Result<u8> {
    let monitor = Monitor::start(None);
    std::io::stdin().read_to_end(&mut Vec::new()).context("reading standard input")?;
    let Measured { periods, delays, node_load } = monitor.finish();
    let folder = Folder::open(folder)?;
    folder.write(starvation::FILE, &serde_json::to_string(&periods)?)?;
    folder.write(starvation::DELAYS_FILE, &serde_json::to_string(&delays)?)?;
    folder.write(starvation::LOAD_FILE, &serde_json::to_string(&node_load)?)?;
    Ok(0)
}

/// Reads a file that [`monitor`] stored. A run that ended early may lack it.
fn measured<T: Default + DeserializeOwned>(folder: &Folder, file: &str) -> Result<T> {
    let path = folder.file(file);
    if !path.exists() {
        return Ok(T::default());
    }
    let read = || Ok::<_, anyhow::Error>(serde_json::from_slice(&fs::read(&path)?)?);
    read().with_context(|| format!("reading {}", path.display()))
}

/// Prints the verdict on `{:clients 9, :nodes [{:node "n1", :before "...", :after "..."}]}`, and returns its exit code.
pub(crate) fn check_quiet(file: &Path) -> Result<u8> {
    fn samples(node: &Value) -> Option<Samples<'_>> {
        let text = |key| node.get(key)?.as_str();
        Some(Samples { node: text("node")?, before: text("before")?, after: text("after")? })
    }
    let text = fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))?;
    let input: Value = text.parse().map_err(|error| anyhow!("{}: {error}", file.display()))?;
    let nodes =
        input.get("nodes").and_then(Value::items).filter(|nodes| !nodes.is_empty()).context(":nodes is missing")?;
    let nodes: Vec<Samples<'_>> = nodes.iter().map(samples).collect::<Option<_>>().context("a sample is missing")?;
    let clients = input.get("clients").and_then(Value::as_i64).context(":clients is missing")?;
    let (verdict, detail) = quiet::verdict(quiet::violations(&nodes, clients.try_into()?));
    stdout::line(detail);
    Ok(verdict.exit_code())
}

/// The matching rows of the error table, as an EDN set of keywords.
fn reasons(wanted: impl Fn(&Reason) -> bool) -> String {
    let keyword = |row: &Reason| format!(":{}", row.name.to_lowercase().replace('_', "-"));
    let keywords: Vec<String> = REASONS.iter().filter(|row| wanted(row)).map(keyword).collect();
    format!("#{{{}}}", keywords.join(" "))
}

/// The file that contains a run's options and the other checkers' findings.
pub(crate) const NOTE: &str = "run.edn";

struct RunMetadata(Value);

impl RunMetadata {
    fn read(folder: &Path) -> Result<Self> {
        let path = folder.join(NOTE);
        let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
        Ok(RunMetadata(text.parse().map_err(|error| anyhow!("{}: {error}", path.display()))?))
    }

    fn get(&self, key: &str) -> Result<&Value> {
        self.0.some(key).with_context(|| format!("{NOTE}: :{key} is missing"))
    }

    fn text(&self, key: &str) -> Result<String> {
        Ok(self.get(key)?.as_str().with_context(|| format!("{NOTE}: :{key} must be a string"))?.to_owned())
    }

    fn optional_text(&self, key: &str) -> Result<Option<String>> {
        self.0.some(key).map(|_| self.text(key)).transpose()
    }

    fn number(&self, key: &str) -> Result<u64> {
        let number = self.get(key)?.as_i64().and_then(|number| number.try_into().ok());
        number.with_context(|| format!("{NOTE}: :{key} must be a positive integer"))
    }

    fn items(&self, key: &str) -> &[Value] {
        self.0.some(key).and_then(Value::items).unwrap_or_default()
    }

    fn texts(&self, key: &str) -> Vec<String> {
        self.items(key).iter().map(|item| history::name(item).into_owned()).collect()
    }

    fn flag(&self, key: &str) -> bool {
        self.0.some(key).is_some_and(Value::is_truthy)
    }

    /// When the history's clock started, in milliseconds since 1970.
    fn zero_ms(&self) -> u64 {
        self.number("zero-ms").unwrap_or(0)
    }

    fn conditions(&self, folder: &Folder) -> Result<Conditions> {
        let steps = |steps: &Value| -> Result<Steps> {
            let count = |key| Ok::<_, anyhow::Error>(RunMetadata(steps.clone()).number(key)?.try_into()?);
            Ok(Steps { planned: count("planned")?, executed: count("executed")?, ineffective: count("ineffective")? })
        };
        let mut node_load: NodeLoad = measured(folder, starvation::LOAD_FILE)?;
        for node in self.texts("nodes") {
            // Only a node that shares the monitor's machine has this log.
            node_load.add_log(&fs::read_to_string(folder.file(&node).join("cpu.log")).unwrap_or_default());
        }
        let timeout = "election-timeout-ms";
        Ok(Conditions {
            node_load,
            election_timeout_ms: self.0.some(timeout).map(|_| self.number(timeout)).transpose()?,
            steps: self.0.some("steps").map(steps).transpose()?,
            replayed: self.flag("replayed?"),
            must_overlap: self.flag("must-overlap?"),
            scanned: self.flag("scan?"),
            starved: measured(folder, starvation::FILE)?,
            delays: measured(folder, starvation::DELAYS_FILE)?,
            ..Conditions::default()
        })
    }

    /// The verdicts of the checkers that ran in Jepsen.
    fn checkers(&self) -> Result<Vec<Checker>> {
        let checker = |entry: &Value| {
            let validity = Validity::of_result(entry).with_context(|| format!("{NOTE}: {entry} has no verdict"))?;
            let entry = RunMetadata(entry.clone());
            let name = history::name(entry.get("name")?);
            // The file identifies the suite's own checkers only by name. Neither field can improve a verdict.
            let is_of_cluster = [Check::Digest, Check::Quiet].map(Check::id).contains(&&*name);
            Ok(Checker {
                source: if is_of_cluster { Source::Cluster } else { Source::History },
                guarantee: matches!(&*name, KNOSSOS | ELLE).then_some(Invariant::L),
                name: name.into_owned(),
                validity,
                doubt: if entry.flag("too-little-evidence?") { Doubt::TooLittleEvidence } else { Doubt::Unexplained },
                detail: entry.text("detail")?,
            })
        };
        self.items("checkers").iter().map(checker).collect()
    }

    fn violated_by_checker(&self) -> BTreeMap<String, Vec<String>> {
        let violated = |entry: &Value| {
            Some((history::name(entry.get("name")?).into_owned(), RunMetadata(entry.clone()).texts("violated")))
        };
        self.items("checkers").iter().filter_map(violated).filter(|(_, ids)| !ids.is_empty()).collect()
    }

    /// The findings from outside the history.
    fn diagnostics(&self) -> Result<Diagnostics> {
        let mut diagnostics = Diagnostics { system: self.texts("violations"), ..Diagnostics::default() };
        // The flag says that the crash was a failed SSH connection or a signal.
        let of_crash =
            if self.flag("retryable?") { &mut diagnostics.missing_evidence } else { &mut diagnostics.harness };
        let crash = self.optional_text("crash")?.filter(|_| !self.flag("interrupted?"));
        of_crash.extend(crash.map(|crash| format!("the run crashed: {crash}")));
        diagnostics.harness.extend(self.texts("doubts"));
        diagnostics.missing_evidence.extend(self.texts("missing-evidence"));
        diagnostics.notes = [self.texts("settings-notes"), self.texts("notes")].concat();
        diagnostics.scan_skipped = self.optional_text("scan-skipped")?;
        diagnostics.measurements.extend(diagnostics.scan_skipped.iter().map(|why| format!("scan not checked: {why}")));
        Ok(diagnostics)
    }
}

/// Checks the history in a folder, adds the other checkers' findings from `run.edn`,
/// and writes the reports, `verdict.edn` and `result.json`.
///
/// A run that crashed has `:crash` in its run.edn, and may have no history.
/// Its verdict is a failure if there is evidence of a bug in the service, and unknown otherwise.
pub(crate) fn judge(path: &Path) -> Result<u8> {
    let metadata = RunMetadata::read(path)?;
    let folder = Folder::open(path)?;
    let workload = metadata.text("workload")?;
    let nemesis = metadata.text("nemesis")?;
    let recording = read_history(&metadata, &folder)?;
    let ops = &recording.ops;

    let verdict = decide(&metadata, &folder, &workload, &nemesis, &recording)?;
    verdict.ensure_conclusive()?;

    let info = run_info(&metadata, &folder, workload, nemesis, ops)?;
    let violated_by_checker = metadata.violated_by_checker();
    let result = RunResult { violated_by_checker, ..RunResult::new(&info, &verdict, ops) };
    write_reports(&metadata, &folder, &info, &verdict, ops, result)?;
    Ok(verdict.validity.exit_code())
}

fn read_history(metadata: &RunMetadata, folder: &Folder) -> Result<Recording> {
    let has_crashed = metadata.optional_text("crash")?.is_some();
    let history = folder.file("history.edn");
    let mut recording = if has_crashed && !history.exists() { Recording::default() } else { history::load(&history)? };
    if has_crashed && !recording.ops.is_empty() {
        recording.truncated.get_or_insert_with(|| "the run ended early".into());
    }
    Ok(recording)
}

/// Returns the verdict of all checkers together.
fn decide(
    metadata: &RunMetadata,
    folder: &Folder,
    workload: &str,
    nemesis: &str,
    recording: &Recording,
) -> Result<Verdict> {
    let nodes = metadata.texts("nodes");
    // A workload or nemesis that exists only in Clojure names another one whose pass criteria apply.
    let criteria_of = metadata.optional_text("criteria")?;
    let planned_as = metadata.optional_text("planned-as")?;
    let criteria = Criteria {
        workload: names::workload(criteria_of.as_deref().unwrap_or(workload)).map_err(anyhow::Error::msg)?,
        nemesis: names::nemeses(planned_as.as_deref().unwrap_or(nemesis)).map_err(anyhow::Error::msg)?,
        nodes: &nodes,
        conditions: &metadata.conditions(folder)?,
        zero_ms: metadata.zero_ms(),
    };

    let mut diagnostics = metadata.diagnostics()?;
    let mut found = criteria.judge(recording, &mut diagnostics);

    let starvation = criteria.conditions.starvation(criteria.zero_ms);
    add_clojure_findings(metadata, &recording.ops, &starvation, &mut found, &mut diagnostics);
    Ok(found.with_checkers(metadata.checkers()?).with_diagnostics(diagnostics))
}

fn add_clojure_findings(
    metadata: &RunMetadata,
    ops: &[Op],
    starvation: &Starvation,
    found: &mut Verdict,
    diagnostics: &mut Diagnostics,
) {
    for other in metadata.items("found") {
        let (id, violation) = finding(other, ops);
        let excuse = starvation.explain(&violation.message, violation.time);
        let message = format!("{id}: {}", violation.message);
        let checker = other.some("checker").map_or(HARNESS.into(), history::name);
        match (Invariant::from_id(&id), excuse) {
            (Some(Invariant::S6), Some(excuse)) => diagnostics.missing_evidence.push(excuse),
            (Some(guarantee), _) => found.add_violation_of(&checker, guarantee, violation),
            (None, _) if id == Check::Node.id() => diagnostics.system.push(format!("VIOLATION {message}")),
            (None, _) => found.add_violation_of(&checker, Invariant::Workload, Violation { message, ..violation }),
        }
    }
}

fn run_info(metadata: &RunMetadata, folder: &Folder, workload: String, nemesis: String, ops: &[Op]) -> Result<RunInfo> {
    // The stored name is shorter, but the folder may have been moved since.
    let is_this_folder = |name: &String| Path::new(name).canonicalize().is_ok_and(|path| path == folder.path());
    let stored_name = metadata.optional_text("folder")?.filter(is_this_folder);

    Ok(RunInfo {
        title: "JEPSEN REPORT".into(),
        tier: Some("Jepsen".into()),
        workload,
        nemesis,
        nodes: metadata.texts("nodes"),
        duration_s: ops.last().map_or(0.0, |op| op.time as f64 / 1e9),
        concurrency: metadata.number("concurrency")?.try_into()?,
        seed: metadata.number("seed")?,
        schedule_digest: metadata.text("digest")?,
        repro: metadata.text("command")?,
        build: folder.build(),
        folder: Some(stored_name.unwrap_or_else(|| folder.path().display().to_string())),
        stored: true,
    })
}

fn write_reports(
    metadata: &RunMetadata,
    folder: &Folder,
    info: &RunInfo,
    verdict: &Verdict,
    ops: &[Op],
    result: RunResult,
) -> Result<()> {
    let zero = UNIX_EPOCH + Duration::from_millis(metadata.zero_ms());
    let log = |node: &String| {
        let lines = logs::timed_lines(&folder.file(node).join("gossip-worker.log"), zero);
        NodeLog { node: node.clone(), lines: lines.unwrap_or_else(|error| vec![(0, format!("{error:#}"))]) }
    };
    let logs: Vec<NodeLog> = info.nodes.iter().map(log).collect();

    let report = text(info, verdict, ops);
    // Printed first, so that a full disk cannot prevent the verdict from being reported.
    stdout::text(&report);

    // The result file belongs to the command that ran the test. By now, it may hold the result of a later run.
    let was_judged = folder.file("verdict.edn").exists();
    let result_file = metadata.text("result-file").ok().filter(|_| !was_judged);

    folder.keep_original_reports()?;
    folder.write("report.txt", &report)?;
    folder.write("verdict.edn", &results_edn(info, verdict))?;
    folder.write(result::FILE, &result.to_json()?)?;
    folder.write("report.html", &html(info, verdict, ops, &logs))?;
    if let Some(file) = result_file {
        let copy = RunResult { folder: Some(metadata.text("folder")?.into()), ..result };
        fs::write(&file, copy.to_json()?).with_context(|| format!("writing {file}"))?;
    }
    Ok(())
}

/// Reads another checker's finding, `{:id "S1" :message "..." :at [3 8]}`. The id may also be a keyword.
fn finding(other: &Value, ops: &[Op]) -> (String, Violation) {
    let text = |key| other.some(key).map_or("?".into(), history::name).into_owned();
    let at = other.some("at").and_then(Value::items).unwrap_or_default();
    let mut at: Vec<u64> = at.iter().filter_map(|index| index.as_i64()?.try_into().ok()).collect();
    at.sort_unstable();
    let last = at.last().and_then(|index| ops.get(usize::try_from(*index).ok()?));
    (text("id"), Violation { message: text("message"), time: last.map_or(0, |op| op.time), ops: at })
}
