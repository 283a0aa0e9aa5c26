//! Commands for the Jepsen tier: `plan` before a run, and `judge` after it.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail};
use gossip_check::history::{self, Op, Recording, Value};
use gossip_check::judge::{Checker, Diagnostics, Starvation, Validity, Violation};
use gossip_check::report::{NodeLog, RunInfo, html, results_edn, stdout, text};
use gossip_proto::errors::{Again, REASONS, Reason};
use serde::de::DeserializeOwned;

use super::options::{self, RunArgs};
use super::refuse;
use crate::cluster::{Tuning, logs};
use crate::load::scan;
use crate::load::side_load::large_writes;
use crate::record::result::{self, RunResult};
use crate::record::store::Folder;
use crate::run::mutants;
use crate::run::quiet::{self, Samples};
use crate::run::runner::Run;
use crate::run::starvation::{self, Measured, Monitor};
use crate::run::verdict::{Conditions, Criteria, RULES, Steps};

/// Prints a run's plan as one EDN map: the fault schedule and the settings that the Jepsen tier needs.
pub(super) fn plan(args: &RunArgs) -> u8 {
    let spec = match args.spec().and_then(|spec| spec.probe_mutant().map(|()| spec)) {
        Ok(spec) => spec,
        Err(line) => return refuse(&line),
    };
    if let Some(mutant) = spec.mutant.as_ref().filter(|mutant| !mutants::can_plant_in_jepsen(mutant)) {
        return refuse(&format!("--mutant {mutant}: only `gossip-verify test` can plant this bug"));
    }
    let run = Run::new(spec.clone());
    let or_nil = |number: Option<String>| number.unwrap_or_else(|| "nil".into());
    let planner = spec.named_planner();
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
            spec.workload.lease_ms(),
            run.digest()
        ),
        format!(":rules {RULES}"),
        format!(":planner {}", or_nil(planner.map(|version| version.to_string()))),
        format!(":must-overlap? {}", spec.must_overlap()),
        format!(":records-syncs? {}", run.schedule().records_syncs()),
        format!(":large-writes {large_writes:?}"),
        format!(":quiet-phase {}", or_nil((spec.time_limit >= quiet::MIN_TIME_LIMIT_S).then_some(quiet_phase))),
        format!(":tuning {}", or_nil(spec.planner.tests_limits().then(|| tuning_edn(&spec.tuning())))),
        format!(":fault-points? {}", run.schedule().arms_points()),
        format!(":harness-mutant? {}", spec.mutant != spec.compiled_mutant().cloned()),
        format!(":scanner-mutant? {}", spec.mutant.as_deref().is_some_and(scan::is_of_scanner)),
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

fn tuning_edn(tuning: &Tuning) -> String {
    let variables: Vec<String> = tuning.variables().iter().map(|(name, value)| format!("{name:?} {value:?}")).collect();
    format!("{{:snapshot-entries {} :env {{{}}}}}", tuning.snapshot_entries, variables.join(" "))
}

/// Measures CPU starvation until standard input ends, and stores the result in a run's folder.
pub(super) fn monitor(folder: &Path) -> Result<u8> {
    let monitor = Monitor::start();
    std::io::stdin().read_to_end(&mut Vec::new()).context("reading standard input")?;
    let Measured { periods, delays } = monitor.finish();
    let folder = Folder::open(folder)?;
    folder.write(starvation::FILE, &serde_json::to_string(&periods)?)?;
    folder.write(starvation::DELAYS_FILE, &serde_json::to_string(&delays)?)?;
    Ok(0)
}

/// Reads a list that [`monitor`] stored. Runs of earlier releases have no such file.
fn measured<T: DeserializeOwned>(folder: &Folder, file: &str) -> Result<Vec<T>> {
    let path = folder.file(file);
    if !path.exists() {
        return Ok(Vec::new());
    }
    let read = || Ok::<_, anyhow::Error>(serde_json::from_slice(&fs::read(&path)?)?);
    read().with_context(|| format!("reading {}", path.display()))
}

/// Prints the verdict on `{:clients 9, :nodes [{:node "n1", :before "...", :after "..."}]}`, and returns its exit code.
pub(super) fn check_quiet(file: &Path) -> Result<u8> {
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
    Ok(Validity::from(verdict).exit_code())
}

/// The matching rows of the error table, as an EDN set of keywords.
fn reasons(wanted: impl Fn(&Reason) -> bool) -> String {
    let keyword = |row: &Reason| format!(":{}", row.name.to_lowercase().replace('_', "-"));
    let keywords: Vec<String> = REASONS.iter().filter(|row| wanted(row)).map(keyword).collect();
    format!("#{{{}}}", keywords.join(" "))
}

/// The file that contains a run's options and the other checkers' findings.
const NOTE: &str = "run.edn";

struct RunMetadata(Value);

impl RunMetadata {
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
        self.items(key).iter().filter_map(|item| Some(item.as_str()?.to_owned())).collect()
    }

    fn flag(&self, key: &str) -> bool {
        self.0.some(key).is_some_and(Value::is_truthy)
    }

    fn conditions(&self, folder: &Folder) -> Result<Conditions> {
        let steps = |steps: &Value| -> Result<Steps> {
            let count = |key| Ok::<_, anyhow::Error>(RunMetadata(steps.clone()).number(key)?.try_into()?);
            Ok(Steps { planned: count("planned")?, executed: count("executed")?, ineffective: count("ineffective")? })
        };
        let rules = self.0.some("rules").map(|_| self.number("rules")).transpose()?;
        Ok(Conditions {
            rules: rules.map_or(Ok(Conditions::default().rules), u32::try_from)?,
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
            let validity = match entry.get("valid?") {
                Some(Value::Bool(true)) => Validity::True,
                Some(Value::Bool(false)) => Validity::False,
                Some(other) if other.name() == Some("unknown") => Validity::Unknown,
                _ => bail!("{NOTE}: {entry} has no verdict"),
            };
            let entry = RunMetadata(entry.clone());
            Ok(Checker {
                name: history::name(entry.get("name")?).into_owned(),
                validity,
                detail: entry.text("detail")?,
            })
        };
        self.items("checkers").iter().map(checker).collect()
    }
}

/// Checks the history in a folder, adds the other checkers' findings from `run.edn`, and writes the reports, `verdict.edn` and
/// `result.json`.
///
/// A run that crashed has `:crash` in its run.edn, and may have no history. Its verdict is a failure if there is evidence of a
/// bug in the service, and unknown otherwise.
pub(super) fn judge(path: &Path) -> Result<u8> {
    let note_path = path.join(NOTE);
    let note = fs::read_to_string(&note_path).with_context(|| format!("reading {}", note_path.display()))?;
    let note = RunMetadata(note.parse().map_err(|error| anyhow!("{}: {error}", note_path.display()))?);
    let folder = Folder::open(path)?;
    let workload = note.text("workload")?;
    let nemesis = note.text("nemesis")?;
    let crash = note.text("crash").ok();
    let history = folder.file("history.edn");
    let recording = match &crash {
        Some(_) if !history.exists() => Recording { ops: Vec::new(), truncated: None },
        _ => history::load(&history)?,
    };
    let ops = &recording.ops;
    let nodes = note.texts("nodes");
    // A workload or nemesis that exists only in Clojure names another one whose pass criteria apply.
    let criteria_of = note.optional_text("criteria")?;
    let planned_as = note.optional_text("planned-as")?;
    let criteria = Criteria {
        workload: options::workload(criteria_of.as_ref().unwrap_or(&workload)).map_err(anyhow::Error::msg)?,
        nemesis: options::nemeses(planned_as.as_ref().unwrap_or(&nemesis)).map_err(anyhow::Error::msg)?,
        nodes: &nodes,
        conditions: &note.conditions(&folder)?,
        zero_ms: note.number("zero-ms").unwrap_or(0),
    };
    let mut diagnostics =
        Diagnostics { system: note.texts("violations"), harness: note.texts("doubts"), notes: note.texts("notes") };
    diagnostics.notes.extend(note.optional_text("scan-skipped")?.map(|reason| format!("scan not checked: {reason}")));
    let mut found = criteria.judge(&recording, &mut diagnostics)?;
    let mut checkers = note.checkers()?;
    // Taken before the other checkers' findings are merged into the verdict.
    let own = found.own_checker();
    let failed_checkers = result::failed_checkers(&[&checkers[..], own.as_slice()].concat(), &diagnostics.system);
    if !checkers.is_empty() {
        checkers.extend(own);
    }
    let is_clean = ops.is_empty() || found.validity == Validity::True;
    let starvation = starvation::in_history(&criteria.conditions.starved, criteria.zero_ms);
    for other in note.items("found") {
        let (id, violation) = finding(other, ops);
        match starvation.explain(&violation.message, violation.time, Starvation::RECOVERY_NS).filter(|_| id == "S6") {
            Some(explained) => diagnostics.harness.push(explained),
            None if id == "node" => diagnostics.system.push(format!("VIOLATION {id}: {}", violation.message)),
            None => found.add_violation(id, violation),
        }
    }
    diagnostics.harness.splice(..0, crash.map(|crash| format!("the run crashed: {crash}")));
    let verdict = found.with_checkers(checkers).with_diagnostics(diagnostics);
    let info = RunInfo {
        title: "JEPSEN REPORT".into(),
        workload,
        nemesis,
        nodes: nodes.clone(),
        duration_s: ops.last().map_or(0.0, |op| op.time as f64 / 1e9),
        concurrency: note.number("concurrency")?.try_into()?,
        seed: note.number("seed")?,
        schedule_digest: note.text("digest")?,
        repro: note.text("command")?,
        build: folder.build(),
        folder: note.optional_text("folder")?,
        stored: true,
    };
    let retryable = note.flag("retryable?") && is_clean && verdict.validity != Validity::False;
    let result = RunResult { retryable, failed_checkers, ..RunResult::new(&info, &verdict, ops) };
    let zero = UNIX_EPOCH + Duration::from_millis(criteria.zero_ms);
    let log = |node: &String| {
        let lines = logs::timed_lines(&folder.file(node).join("gossip-worker.log"), zero);
        NodeLog { node: node.clone(), lines: lines.unwrap_or_else(|error| vec![(0, format!("{error:#}"))]) }
    };
    let logs: Vec<NodeLog> = info.nodes.iter().map(log).collect();
    let report = text(&info, &verdict, ops);
    // Printed first, so that a full disk cannot prevent the verdict from being reported.
    stdout::text(&report);
    // The result file belongs to the command that ran the test. By now, it may hold the result of a later run.
    let was_judged = folder.file("verdict.edn").exists();
    let result_file = note.text("result-file").ok().filter(|_| !was_judged);
    folder.keep_original_reports()?;
    folder.write("report.txt", &report)?;
    folder.write("verdict.edn", &results_edn(&info, &verdict))?;
    folder.write(result::FILE, &result.to_json()?)?;
    folder.write("report.html", &html(&info, &verdict, ops, &logs)?)?;
    if let Some(file) = result_file {
        let copy = RunResult { folder: Some(note.text("folder")?.into()), ..result };
        fs::write(&file, copy.to_json()?).with_context(|| format!("writing {file}"))?;
    }
    Ok(verdict.validity.exit_code())
}

/// Reads another checker's finding, `{:id "S1" :message "..." :at [3 8]}`.
fn finding<'a>(other: &'a Value, ops: &[Op]) -> (&'a str, Violation) {
    let text = |key| other.some(key).and_then(Value::as_str).unwrap_or("?");
    let at = other.some("at").and_then(Value::items).unwrap_or_default();
    let mut at: Vec<u64> = at.iter().filter_map(|index| index.as_i64()?.try_into().ok()).collect();
    at.sort_unstable();
    let last = at.last().and_then(|index| ops.get(usize::try_from(*index).ok()?));
    (text("id"), Violation { message: text("message").into(), time: last.map_or(0, |op| op.time), ops: at })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HISTORY: &str = r#"{:process 0 :type :invoke :f :register :value {:run "r" :shards [{:shard "s" :start nil :end nil}]} :time 1}
{:process 0 :type :ok :f :register :value {:run "r" :shards [{:shard "s" :start nil :end nil}]} :time 2}
"#;

    /// The report and the verdict of a run whose `run.edn` ends with this text.
    fn judged(more: &str) -> (String, String) {
        let (report, verdict, _) = judged_with(Some(HISTORY), more);
        (report, verdict)
    }

    fn judged_with(history: Option<&str>, more: &str) -> (String, String, RunResult) {
        let folder = tempfile::tempdir().unwrap();
        let workload = if more.contains(":criteria") { "full-lifecycle-in-clojure" } else { "full-lifecycle" };
        let note = format!(
            "{{:workload {workload:?} :nemesis \"kill-random-node\" :nodes [\"a\"] :seed 7 :concurrency 3 :digest \"d\" \
             :command \"lein run test\" {more}}}"
        );
        history.inspect(|history| fs::write(folder.path().join("history.edn"), history).unwrap());
        fs::write(folder.path().join(NOTE), note).unwrap();
        fs::write(folder.path().join(starvation::FILE), r#"[{"from_ms": 5000, "to_ms": 9000, "slowdown": 4}]"#)
            .unwrap();
        let code = judge(folder.path()).unwrap();
        let read = |name| fs::read_to_string(folder.path().join(name)).unwrap();
        assert_eq!(code == 1, read("verdict.edn").starts_with("{:valid? false"), "the exit code reports the verdict");
        assert!(read("report.html").contains("full-lifecycle"));
        (read("report.txt"), read("verdict.edn"), serde_json::from_str(&read(result::FILE)).unwrap())
    }

    #[test]
    fn findings_of_other_checkers_fail_the_run_and_appear_under_the_matching_check() {
        assert!(judged("").0.contains("Result: UNKNOWN"));
        for (id, row) in [("S1", "S1 Lease exclusivity"), ("L", "Valid history: no"), ("node", "VIOLATION node: seen")]
        {
            let (report, verdict) = judged(&format!(":found [{{:id {id:?} :message \"seen\" :at [1]}}]"));
            assert!(report.contains("Result: FAIL") && report.contains(row) && report.contains("seen"), "{report}");
            assert!(verdict.contains("seen"), "{verdict}");
        }
        assert!(judged(":violations [\"n1 ended by itself\"]").0.contains("Result: FAIL"));
        assert!(judged(":doubts [\"no log of n1\"]").0.contains("no log of n1"));
    }

    #[test]
    fn a_violation_with_an_id_of_its_own_has_a_trace() {
        let (report, _) = judged(r#":found [{:id "P1" :message "seen" :at [1]}]"#);
        assert!(report.contains(":ok     register r\n    ↑ VIOLATION W: P1: seen"), "{report}");
        assert!(!report.contains("Node failures"), "{report}");
    }

    #[test]
    fn each_checker_is_listed_and_can_fail_the_run() {
        let checkers = r#":checkers [{:name "Knossos" :valid? false :detail "2 shards"} {:name "Elle" :valid? :unknown :detail "timed out"}]"#;
        let (report, _, result) = judged_with(Some(HISTORY), checkers);
        for line in
            ["Result: FAIL", "  Knossos        FAIL     2 shards", "  Elle           UNKNOWN  timed out", "\n  wgl "]
        {
            assert!(report.contains(line), "{report}");
        }
        assert!(result.reasons.contains(&"Elle unknown: timed out".to_owned()), "{result:?}");
    }

    #[test]
    fn the_result_names_the_checkers_that_failed_on_their_own() {
        let failed = |more: &str| judged_with(Some(HISTORY), more).2.failed_checkers;
        let checkers =
            r#":checkers [{:name :watches :valid? false :detail ""} {:name "Elle" :valid? true :detail ""}]"#;
        let found = r#":found [{:id "S1" :message "seen" :at [1]}]"#;
        assert_eq!(failed(""), [""; 0]);
        assert_eq!(failed(&format!("{checkers} {found}")), ["watches"]);
        assert_eq!(failed(&format!(r#"{checkers} :violations ["n1 ended by itself"]"#)), ["watches", "nodes"]);
        let grant = |fence: u32| {
            let request =
                format!(r#":process 0 :f :acquire :time 3 :value {{:shard "s" :worker "w{fence}" :op-id "{fence}""#);
            format!("{{:type :invoke {request}}}}}\n{{:type :ok {request} :fence {fence}}}}}\n")
        };
        assert_eq!(judged_with(Some(&(grant(2) + &grant(1))), "").2.failed_checkers, ["wgl"]);
    }

    #[test]
    fn the_result_counts_the_checks_of_linearizability() {
        let request = r#":process 0 :f :acquire :time 3 :value {:run "r" :shard "s" :worker "w" :op-id "1""#;
        let history = format!("{HISTORY}{{:type :invoke {request}}}}}\n{{:type :ok {request} :fence 1}}}}\n");
        let checks = judged_with(Some(&history), "").2.checks;
        assert!(checks["L"] > 0, "{checks:?}");
    }

    #[test]
    fn run_edn_selects_the_criteria_and_whether_a_scan_is_required() {
        let reasons = |more: &str| judged_with(Some(HISTORY), more).2.reasons.join("\n");
        assert!(reasons("").contains("delete-run") && !reasons("").contains("S9"));
        let light = reasons(r#":criteria "shard-acquisition" :scan? true"#);
        assert!(
            light.contains("S9 unknown") && !light.contains("delete-run") && !light.contains("strand-page"),
            "{light}"
        );
        assert!(judged(r#":scan-skipped "no shared folder""#).0.contains("no shared folder"));
    }

    #[test]
    fn starvation_excuses_only_a_missed_deadline() {
        let verdict = |id: &str| {
            judged_with(Some(HISTORY), &format!(r#":zero-ms 6000 :found [{{:id "{id}" :message "seen" :at [1]}}]"#))
                .2
                .verdict
        };
        assert_eq!((verdict("S6"), verdict("S1")), (result::Status::Unknown, result::Status::Fail));
    }

    #[test]
    fn a_crashed_run_is_retryable_only_if_nothing_points_at_the_service() {
        use result::Status::{Fail, Unknown};
        let ssh = r#":crash "n1 is not reached" :retryable? true"#;
        for (history, note, expected) in [
            (None, ssh.to_owned(), (Unknown, true)),
            (None, r#":crash "n1 did not serve""#.to_owned(), (Unknown, false)),
            (None, format!(r#"{ssh} :violations ["n1 ended by itself"]"#), (Fail, false)),
            (Some(HISTORY), ssh.to_owned(), (Unknown, false)),
        ] {
            let (report, _, result) = judged_with(history, &note);
            assert_eq!((result.verdict, result.retryable), expected, "{report}");
            assert!(report.contains("the run crashed: n1 "), "{report}");
        }
    }

    #[test]
    fn judging_a_run_again_keeps_the_result_file_of_a_later_run() {
        let folder = tempfile::tempdir().unwrap();
        let result_file = folder.path().join("latest.json");
        let note = format!(
            r#"{{:workload "full-lifecycle" :nemesis "none" :nodes ["n1"] :concurrency 1 :seed 1 :digest "d"
                :command "lein run test" :crash "no node started" :folder "store/1" :result-file {result_file:?}}}"#
        );
        fs::write(folder.path().join(NOTE), note).unwrap();
        let code = judge(folder.path()).unwrap();
        assert!(fs::read_to_string(&result_file).unwrap().contains("store/1"));

        fs::write(&result_file, "a later result").unwrap();
        assert_eq!(judge(folder.path()).unwrap(), code);
        assert_eq!(fs::read_to_string(&result_file).unwrap(), "a later result");
    }

    #[test]
    fn a_missing_key_in_run_edn_is_named_in_the_error() {
        let folder = tempfile::tempdir().unwrap();
        assert!(format!("{:#}", judge(folder.path()).unwrap_err()).contains(NOTE));
        fs::write(folder.path().join(NOTE), "{:workload \"full-lifecycle\"}").unwrap();
        assert!(format!("{:#}", judge(folder.path()).unwrap_err()).contains(":nemesis is missing"));
    }
}
