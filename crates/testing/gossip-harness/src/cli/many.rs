//! The command `test-all`.

use std::collections::{BTreeMap, HashMap};
use std::fmt::{Display, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use clap::Args;
use gossip_check::judge::Validity;
use gossip_check::report::{stderr, stdout};
use gossip_testkit::record::store::Folder;
use gossip_testkit::rng::{Stream, fresh_seed};
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;
use serde_json::json;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use super::machine::Machine;
use super::options::{self, CommonArgs, Spec};
use super::signals::stop_signal;
use super::{one, refuse};
use crate::run::progress::Progress;
use crate::run::runner::Outcome;

/// The options of `test-all`.
#[derive(Args, Clone, Debug)]
pub struct AllArgs {
    /// Only these workloads
    #[arg(long, value_delimiter = ',')]
    workload: Vec<String>,
    /// Only these nemeses
    #[arg(long, value_delimiter = ',')]
    nemesis: Vec<String>,
    #[command(flatten)]
    common: CommonArgs,
    /// The seed from which each run's seed is derived [default: random, and printed]
    #[arg(long)]
    test_seed: Option<u64>,
    /// The number of runs for each pair of workload and nemesis
    #[arg(long, default_value_t = 1)]
    test_count: u32,
    /// The number of concurrent runs
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Also write the summary to this file, as JSON
    #[arg(long, value_name = "FILE")]
    result_file: Option<PathBuf>,
}

/// One line of a summary.
struct Row {
    spec: Spec,
    /// `Err` if the harness could not execute the run.
    end: Result<Outcome, String>,
    seconds: f64,
}

impl Row {
    fn validity(&self) -> Validity {
        self.end.as_ref().map_or(Validity::Unknown, |outcome| outcome.result.verdict)
    }

    /// Why the run did not pass, in a few words.
    fn why(&self) -> String {
        match &self.end {
            Err(problem) => format!("harness: {problem}"),
            Ok(outcome) => reasons(outcome).join("; "),
        }
    }
}

/// The reasons for the run's verdict, and the first file that could not be stored.
pub(super) fn reasons(outcome: &Outcome) -> Vec<String> {
    let unwritten = outcome.unwritten.first().map(|line| format!("failed to save: {line}"));
    outcome.result.reasons.iter().cloned().chain(unwritten).collect()
}

/// Writes the file specified by `--result-file`, if any.
pub(super) fn write_result(file: Option<&Path>, result: &serde_json::Value) -> Result<(), String> {
    let Some(file) = file else { return Ok(()) };
    std::fs::write(file, format!("{result:#}\n")).map_err(|error| format!("--result-file {}: {error}", file.display()))
}

/// A file that cannot be written does not change the verdict.
pub(super) fn warn_if_not_stored(written: Result<(), impl Display>) {
    written.unwrap_or_else(|error| stderr::line(format_args!("gossip-verify: failed to save: {error:#}")));
}

fn matrix(args: &AllArgs, master: u64) -> Result<Vec<Spec>, String> {
    let workloads: Vec<Kind> = match args.workload[..] {
        [] => Kind::ALL.to_vec(),
        ref names => names.iter().map(|name| options::workload(name)).collect::<Result<_, _>>()?,
    };
    let nemeses: Vec<Nemesis> = match args.nemesis[..] {
        // With `--nodes 3`, the matrix leaves out the nemeses that need five.
        [] => Nemesis::matrix()
            .filter(|n| args.common.nodes.as_ref().is_none_or(|nodes| n.min_nodes() <= nodes.count().max(3)))
            .collect(),
        ref names => names.iter().map(|name| options::nemesis(name)).collect::<Result<_, _>>()?,
    };
    if args.jobs == 0 || args.test_count == 0 {
        return Err("--jobs and --test-count: must be at least 1".into());
    }
    let mut specs = Vec::new();
    for workload in workloads {
        for &nemesis in &nemeses {
            // Each workload and nemesis pair has its own random stream,
            // so its seeds do not depend on which other pairs are selected.
            let mut seeds = Stream::new(master, &format!("{}-{}", workload.name(), nemesis.name()));
            for _ in 0..args.test_count {
                specs.push(args.common.spec(workload, nemesis, seeds.below(1 << 31))?);
            }
        }
    }
    Ok(specs)
}

/// Checks the binary once, because all runs of a command use the same one.
fn probe(specs: &[Spec]) -> Result<(), String> {
    specs.iter().try_for_each(Spec::check_local)?;
    specs.first().map_or(Ok(()), Spec::probe)
}

/// Runs the matrix.
pub(super) async fn all(args: &AllArgs) -> anyhow::Result<u8> {
    let master = args.test_seed.unwrap_or_else(fresh_seed);
    let specs = match matrix(args, master).and_then(|specs| probe(&specs).map(|()| specs)) {
        Ok(specs) => specs,
        Err(line) => return Ok(refuse(&line)),
    };
    let empty = json!({ "master_seed": master, "planned": specs.len(), "runs": [] });
    if let Err(line) = write_result(args.result_file.as_deref(), &empty) {
        return Ok(refuse(&line));
    }
    let folder = Folder::create(&args.common.store, "test-all")?;
    let stop = stop_signal()?;
    stdout::line(format_args!("{} runs, master seed {master}", specs.len()));
    let summary = Summary { folder, master, total: specs.len(), result_file: args.result_file.clone() };
    let rows = run_all(specs, args.jobs, stop, &summary).await;
    stdout::text(format_args!("\n{}\nResults: {}\n", summary.markdown(&rows), summary.folder.path().display()));
    Ok(Validity::merge(rows.values().map(Row::validity)).exit_code())
}

/// Updates the summary after each run, so that an interrupted command keeps its results.
async fn run_all(specs: Vec<Spec>, jobs: usize, stop: watch::Receiver<bool>, summary: &Summary) -> Rows {
    let permits = Arc::new(Semaphore::new(jobs));
    let machine = Machine::default();
    let total = specs.len();
    let mut tasks = JoinSet::new();
    let mut planned = HashMap::new();

    for (number, spec) in specs.into_iter().enumerate() {
        let permits = Arc::clone(&permits);
        let machine = machine.clone();
        let stop = stop.clone();
        let executed = spec.clone();
        let task = tasks.spawn(async move {
            let _permit = permits.acquire().await;
            let _reservation = machine.reserve(executed.nemesis).await;
            let begun = Instant::now();
            let end = if *stop.borrow() {
                Err("interrupted before it began".into())
            } else {
                one(executed, stop, &Progress::quiet()).await.map_err(|error| format!("{error:#}"))
            };
            (end, begun.elapsed().as_secs_f64())
        });
        planned.insert(task.id(), (number, spec));
    }

    let mut rows = Rows::new();
    while let Some(done) = tasks.join_next_with_id().await {
        let (id, end, seconds) = match done {
            Ok((id, (end, seconds))) => (id, end, seconds),
            // A run in which the harness panicked still gets a row.
            Err(error) => (error.id(), Err(format!("the run panicked: {error}")), 0.0),
        };

        let Some((number, spec)) = planned.remove(&id) else { continue };
        let row = Row { spec, end, seconds };
        stdout::line(format_args!(
            "{:3}/{total} {:7} {:22} {:24} seed {:10} {:4.0} s  {}",
            rows.len() + 1,
            row.validity().word(),
            row.spec.workload.name(),
            row.spec.nemesis.name(),
            row.spec.seed,
            row.seconds,
            row.why()
        ));
        rows.insert(number, row);
        summary.write(&rows);
    }

    assert_eq!(rows.len(), total, "a run is missing from the table");
    rows
}

/// The finished runs, by their index in the matrix.
type Rows = BTreeMap<usize, Row>;

/// The stored table of many runs.
struct Summary {
    folder: Folder,
    master: u64,
    total: usize,
    result_file: Option<PathBuf>,
}

impl Summary {
    fn write(&self, rows: &Rows) {
        let json = self.json(rows);
        warn_if_not_stored(self.folder.write("summary.md", &self.markdown(rows)));
        warn_if_not_stored(self.folder.write("summary.json", &format!("{json:#}\n")));
        warn_if_not_stored(write_result(self.result_file.as_deref(), &json));
    }

    fn markdown(&self, rows: &Rows) -> String {
        let count = |validity| rows.values().filter(|row| row.validity() == validity).count();
        let mut text = format!(
            "# test-all, master seed {}\n\n{} PASS, {} FAIL, {} UNKNOWN",
            self.master,
            count(Validity::True),
            count(Validity::False),
            count(Validity::Unknown)
        );
        if rows.len() < self.total {
            let _ = write!(text, ", {} not run yet", self.total - rows.len());
        }
        text += "\n\n";

        text += "| workload | nemesis | seed | verdict | seconds | why, results |\n|---|---|---|---|---|---|\n";
        for row in rows.values() {
            let folder = row.end.as_ref().map_or(PathBuf::new(), |outcome| outcome.folder.clone());
            let why = if row.validity() == Validity::True { String::new() } else { row.why() + ", " };
            let _ = writeln!(
                text,
                "| {} | {} | {} | {} | {:.0} | {why}{} |",
                row.spec.workload.name(),
                row.spec.nemesis.name(),
                row.spec.seed,
                row.validity().word(),
                row.seconds,
                folder.display()
            );
        }
        text
    }

    fn json(&self, rows: &Rows) -> serde_json::Value {
        let runs = rows.values().map(|row| {
            let outcome = row.end.as_ref().ok();
            json!({
                "workload": row.spec.workload.name(), "nemesis": row.spec.nemesis.name(), "seed": row.spec.seed,
                "verdict": row.validity().word(), "seconds": row.seconds, "why": row.why(),
                "results": outcome.map(|outcome| outcome.folder.display().to_string()),
                "nodes": row.spec.nodes, "reproduction": row.spec.command(),
                "result": outcome.map(|outcome| &outcome.result),
            })
        });
        json!({ "master_seed": self.master, "planned": self.total, "runs": runs.collect::<Vec<_>>() })
    }
}
