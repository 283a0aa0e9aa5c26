//! Commands for the Jepsen tier: `plan` before a run, and `judge` after it.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow};
use gossip_check::history::{self, Value};
use gossip_check::judge::{Options, Troubles, Validity, Verdict, Violation, judge as judge_ops};
use gossip_check::report::{NodeLog, RunInfo, html, results_edn, stdout, text};
use gossip_proto::errors::{Again, REASONS, Reason};

use super::options::{self, RunArgs};
use super::refuse;
use crate::runner::Run;
use crate::{logs, verdict};

/// Prints a run's plan as one EDN map: the fault schedule and the settings that the Jepsen tier needs.
pub(super) fn plan(args: &RunArgs) -> u8 {
    let spec = match args.spec() {
        Ok(spec) => spec,
        Err(line) => return refuse(&line),
    };
    let mut schedule = spec.schedule();
    if let Some(kept) = &spec.faults {
        schedule.keep(kept);
    }
    stdout::text(format_args!(
        "{{:workload {:?} :nemesis {:?} :seed {} :lease-ms {} :digest {:?}\n:drift-margin-ppm {}\n:lease-lost {}\n:ask-elsewhere {}\n:schedule\n{}}}\n",
        spec.workload.name(),
        spec.nemesis.name(),
        spec.seed,
        spec.workload.lease_ms(),
        Run::new(spec.clone()).digest(),
        gossip_check::DRIFT_MARGIN_PPM,
        reasons(|row| row.lease_lost),
        reasons(|row| matches!(row.again, Again::AtLeader | Again::Elsewhere)),
        schedule.to_edn()
    ));
    0
}

/// The matching rows of the error table, as an EDN set of keywords.
fn reasons(wanted: impl Fn(&Reason) -> bool) -> String {
    let keyword = |row: &Reason| format!(":{}", row.name.to_lowercase().replace('_', "-"));
    let keywords: Vec<String> = REASONS.iter().filter(|row| wanted(row)).map(keyword).collect();
    format!("#{{{}}}", keywords.join(" "))
}

/// The file that holds a run's options and the other checkers' findings.
const NOTE: &str = "run.edn";

struct Note(Value);

impl Note {
    fn get(&self, key: &str) -> Result<&Value> {
        self.0.some(key).with_context(|| format!("{NOTE}: :{key} is missing"))
    }

    fn text(&self, key: &str) -> Result<String> {
        Ok(self.get(key)?.as_str().with_context(|| format!("{NOTE}: :{key} is no text"))?.to_owned())
    }

    fn number(&self, key: &str) -> Result<u64> {
        let number = self.get(key)?.as_i64().and_then(|number| number.try_into().ok());
        number.with_context(|| format!("{NOTE}: :{key} is no whole number above 0"))
    }

    fn texts(&self, key: &str) -> Vec<String> {
        let items = self.0.some(key).and_then(Value::items).unwrap_or_default();
        items.iter().filter_map(|item| Some(item.as_str()?.to_owned())).collect()
    }
}

/// Judges the history in a folder together with what `run.edn` says that others found, and writes the reports and `verdict.edn`.
pub(super) fn judge(folder: &Path) -> Result<u8> {
    let path = folder.join(NOTE);
    let note = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    let note = Note(note.parse().map_err(|error| anyhow!("{}: {error}", path.display()))?);
    let (workload, nemesis) = (note.text("workload")?, note.text("nemesis")?);
    let recording = history::load(&folder.join("history.edn"))?;
    let ops = &recording.ops;
    let options = verdict::options(
        options::workload(&workload).map_err(anyhow::Error::msg)?,
        options::nemeses(&nemesis).map_err(anyhow::Error::msg)?,
    );
    let mut found = judge_ops(ops, &Options { broken_off: recording.broken_off.is_some(), ..options })?;
    let mut troubles =
        Troubles { system: note.texts("violations"), harness: note.texts("doubts"), notes: note.texts("notes") };
    troubles.harness.extend(recording.trouble());
    for other in note.0.some("found").and_then(Value::items).unwrap_or_default() {
        let time = |at: u64| usize::try_from(at).ok().and_then(|at| ops.get(at)).map_or(0, |op| op.time);
        troubles.system.extend(take_in(&mut found, other, time));
    }
    let verdict = found.with_troubles(troubles);
    let info = RunInfo {
        title: "JEPSEN REPORT".into(),
        workload,
        nemesis,
        nodes: note.texts("nodes"),
        duration_s: ops.last().map_or(0.0, |op| op.time as f64 / 1e9),
        concurrency: note.number("concurrency")?.try_into()?,
        seed: note.number("seed")?,
        schedule_digest: note.text("digest")?,
        repro: note.text("command")?,
        stored: true,
    };
    let zero = UNIX_EPOCH + Duration::from_millis(note.number("zero-ms").unwrap_or(0));
    let log = |node: &String| {
        let lines = logs::timed_lines(&folder.join(node).join("gossip-worker.log"), zero);
        NodeLog { node: node.clone(), lines: lines.unwrap_or_else(|error| vec![(0, format!("{error:#}"))]) }
    };
    let logs: Vec<NodeLog> = info.nodes.iter().map(log).collect();
    let report = text(&info, &verdict, ops);
    // The verdict first: what cannot be stored must not take it along.
    stdout::text(&report);
    let files = [
        ("report.txt", report),
        ("verdict.edn", results_edn(&info, &verdict)),
        ("report.html", html(&info, &verdict, ops, &logs)?),
    ];
    for (name, content) in files {
        let path = folder.join(name);
        fs::write(&path, content).with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(verdict.validity.exit_code())
}

/// Adds another checker's finding, `{:id "S1" :message "..." :at [3 8]}`, to the check with that id. Returns it as a line of text
/// if there is no such check.
fn take_in(verdict: &mut Verdict, other: &Value, time: impl Fn(u64) -> i64) -> Option<String> {
    let text = |key| other.some(key).and_then(Value::as_str).unwrap_or("?");
    let mut ops: Vec<u64> = other
        .some("at")
        .and_then(Value::items)
        .unwrap_or_default()
        .iter()
        .filter_map(|at| at.as_i64()?.try_into().ok())
        .collect();
    ops.sort_unstable();
    let violation = Violation { message: text("message").into(), time: ops.last().map_or(0, |at| time(*at)), ops };
    verdict.validity = Validity::False;
    if let Some(check) = verdict.checks.iter_mut().find(|check| check.id.id() == text("id")) {
        check.validity = Validity::False;
        check.violations.push(violation);
    } else if let Some(search) = verdict.linearizability.as_mut().filter(|_| text("id") == "L") {
        search.validity = Validity::False;
        search.anomalies.push(violation);
    } else {
        return Some(format!("VIOLATION {}: {}", text("id"), violation.message));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const HISTORY: &str = r#"{:process 0 :type :invoke :f :register :value {:run "r" :shards [{:shard "s" :start nil :end nil}]} :time 1}
{:process 0 :type :ok :f :register :value {:run "r" :shards [{:shard "s" :start nil :end nil}]} :time 2}
"#;

    /// The report and the verdict of a run whose `run.edn` ends so.
    fn judged(more: &str) -> (String, String) {
        let folder = tempfile::tempdir().unwrap();
        let note = format!(
            "{{:workload \"full-lifecycle\" :nemesis \"kill-random-node\" :nodes [\"a\"] :seed 7 :concurrency 3 :digest \"d\" \
             :command \"lein run test\" {more}}}"
        );
        fs::write(folder.path().join("history.edn"), HISTORY).unwrap();
        fs::write(folder.path().join(NOTE), note).unwrap();
        let code = judge(folder.path()).unwrap();
        let read = |name| fs::read_to_string(folder.path().join(name)).unwrap();
        assert_eq!(code == 1, read("verdict.edn").starts_with("{:valid? false"), "the exit code tells the verdict");
        assert!(read("report.html").contains("full-lifecycle"));
        (read("report.txt"), read("verdict.edn"))
    }

    #[test]
    fn what_others_found_fails_the_run_and_stands_where_this_judge_tells_of_the_same() {
        assert!(judged("").0.contains("Result: UNKNOWN"));
        for (id, row) in [("S1", "(S1)"), ("L", "Valid history: no"), ("node", "VIOLATION node: seen")] {
            let (report, verdict) = judged(&format!(":found [{{:id {id:?} :message \"seen\" :at [1]}}]"));
            assert!(report.contains("Result: FAIL") && report.contains(row) && report.contains("seen"), "{report}");
            assert!(verdict.contains("seen"), "{verdict}");
        }
        assert!(judged(":violations [\"n1 ended by itself\"]").0.contains("Result: FAIL"));
        assert!(judged(":doubts [\"no log of n1\"]").0.contains("no log of n1"));
    }

    #[test]
    fn a_note_that_lacks_something_is_refused_by_name() {
        let folder = tempfile::tempdir().unwrap();
        assert!(format!("{:#}", judge(folder.path()).unwrap_err()).contains(NOTE));
        fs::write(folder.path().join(NOTE), "{:workload \"full-lifecycle\"}").unwrap();
        assert!(format!("{:#}", judge(folder.path()).unwrap_err()).contains(":nemesis is missing"));
    }
}
