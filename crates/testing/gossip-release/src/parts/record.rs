//! The results of a nightly run. They are saved after every row, so a run that is killed keeps its partial results,
//! and can be resumed.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use gossip_check::judge::Validity;
use gossip_check::report::stdout;

use super::progress::Progress;
use crate::comparison;
use crate::environment::{self, Facts};
use crate::pool::{self, Next};
use crate::process::{self, Exit};
use crate::results::{self, Results, STEPS_FILE};
use crate::rows::{self, Row, Verdict};
use crate::settings::{Part, Settings};

#[derive(Debug)]
pub(crate) struct Record<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) facts: Facts,
    rows: Vec<Row>,
    /// The finished steps, each after the number of rows at its end.
    steps: Vec<(usize, String)>,
    finished: bool,
    clock: Option<Clock>,
    /// The summary's section on what is new since an earlier night.
    comparison: String,
}

/// Measures the time of the running part.
#[derive(Clone, Copy, Debug)]
struct Clock {
    part: Part,
    started: Instant,
    /// The seconds that the part took before an interruption.
    earlier: u64,
}

impl<'a> Record<'a> {
    /// Writes nothing before the first [`Record::save`].
    pub(crate) fn create(settings: &'a Settings) -> Result<Self> {
        let mut facts = Facts::of_this_machine()?;
        facts.add(environment::MASTER_SEED, &settings.master_seed);
        facts.add(environment::SIZES, settings.sizes());
        facts.add("begun", environment::now());
        Ok(Record {
            settings,
            facts,
            rows: Vec::new(),
            steps: Vec::new(),
            finished: false,
            clock: None,
            comparison: String::new(),
        })
    }

    /// Continues an interrupted run. Its unfinished step runs again, and keeps only its failures and unexplained runs.
    pub(crate) fn resume(settings: &'a Settings, mut rows: Vec<Row>, mut facts: Facts) -> Result<Self> {
        let steps = results::read_steps(&settings.out, &rows)?;
        let finished = steps.last().map_or(0, |(count, _)| *count);
        let unfinished = rows.split_off(finished);
        rows.extend(unfinished.into_iter().filter(Row::has_finding));

        // The machine or its tools may have changed since the interruption.
        facts.0.extend(Facts::of_this_machine()?.0);
        facts.0 = rows::distinct(facts.0);
        facts.add(environment::RESUMED, environment::now());
        Ok(Record { settings, facts, rows, steps, finished: false, clock: None, comparison: String::new() })
    }

    pub(crate) fn start_clock(&mut self, part: Part) {
        self.clock = Some(Clock { part, started: Instant::now(), earlier: self.facts.seconds(part).unwrap_or(0) });
    }

    /// Why no further step may start.
    pub(crate) fn stop_reason(&self) -> Option<&'static str> {
        if process::is_interrupted() {
            return Some("interrupted by a signal");
        }
        let must_stop = self.settings.selection.fail_fast && rows::worst(&self.rows) == Validity::False;
        must_stop.then_some("--fail-fast stopped at the first failure")
    }

    fn has_finished(&self, step: &str) -> bool {
        self.steps.iter().any(|(_, name)| name == step)
    }

    /// Runs a step, unless it finished before an interruption. Steps may be nested.
    pub(crate) fn step(&mut self, name: &str, run: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        if self.has_finished(name) || self.stop_reason().is_some() {
            return Ok(());
        }
        run(self)?;
        // Its inner steps may not all have started.
        if self.stop_reason().is_some() { self.save() } else { self.end_step(name) }
    }

    /// A step that ends after a signal may have been cut short, so it does not count as finished.
    fn end_step(&mut self, name: &str) -> Result<()> {
        if !process::is_interrupted() {
            self.steps.push((self.rows.len(), name.into()));
        }
        self.save()
    }

    /// Runs named steps of similar length, and prints the time left after each.
    pub(super) fn steps<T>(
        &mut self,
        mut steps: Vec<(String, T)>,
        run: impl Fn(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        let mut progress = self.remove_finished(&mut steps, |_| 1);
        for (name, step) in steps {
            self.step(&name, |record| run(record, step))?;
            if self.stop_reason().is_some() {
                break;
            }
            progress.advance(&name);
        }
        Ok(())
    }

    /// Like [`Record::steps`], for steps that each give one row. They run concurrently, one on each worker.
    /// `length` is a step's planned duration, in any unit.
    /// The steps that `runs_alone` selects come last, one at a time.
    pub(super) fn steps_on<W: Send, T: Send>(
        &mut self,
        workers: &mut [W],
        mut steps: Vec<(String, T)>,
        length: fn(&T) -> u64,
        runs_alone: fn(&T) -> bool,
        run: impl Fn(&mut W, T) -> Row + Sync,
    ) -> Result<()> {
        let mut progress = self.remove_finished(&mut steps, length);
        let finish = |(name, row): (String, Row)| {
            let [what, nemesis, nodes, seed, verdict, seconds, ..] = row.cells();
            let note = row.full_note();
            self.add(row)?;
            self.end_step(&name)?;
            stdout::line(format_args!(
                "{verdict:8} {what:22} {nemesis:24} {nodes} nodes  seed {seed:10} {seconds:>4} s  {note}"
            ));
            progress.advance(&name);
            Ok(if self.stop_reason().is_some() { Next::Stop } else { Next::Continue })
        };
        let work = |worker: &mut W, (name, step)| (name, run(worker, step));
        pool::run_some_alone(workers, steps, |(_, step)| runs_alone(step), work, finish)
    }

    fn remove_finished<T>(&self, steps: &mut Vec<(String, T)>, length: fn(&T) -> u64) -> Progress {
        let total = steps.len();
        steps.retain(|(name, _)| !self.has_finished(name));
        Progress::new(total, steps.iter().map(|(name, step)| (name.clone(), length(step))).collect())
    }

    pub(crate) fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// A path in the results folder, cleared of anything left by an earlier run.
    pub(super) fn new_path(&self, name: &str) -> Result<PathBuf> {
        process::new_path(&self.settings.out, name)
    }

    pub(crate) fn add(&mut self, mut row: Row) -> Result<()> {
        if row.command.is_empty() {
            row.command = self.settings.command_of(row.part);
        }
        if row.verdict == Verdict::Skipped {
            stdout::line(format_args!("skipped: {} ({})", [row.part.name(), &row.what].join(" ").trim_end(), row.note));
        }
        self.rows.push(row);
        self.save()
    }

    /// Adds the rows from one program's result file. A missing file, or an exit code that is worse than the rows, adds
    /// a row too.
    pub(super) fn add_result(&mut self, part: Part, exit: Exit, log: &str, rows: Result<Vec<Row>>) -> Result<()> {
        let whole = |status: Validity, problem: &str| {
            Row::new(part, "entire part", Verdict::Test(status), format!("{exit}, {problem}; see {log}"))
        };
        let mut rows =
            rows.unwrap_or_else(|error| vec![whole(exit.status().max(Validity::Unknown), &format!("{error:#}"))]);
        if rows.is_empty() {
            rows.push(whole(exit.status().max(Validity::Unknown), "and nothing was run"));
        } else if exit.status() > rows::worst(&rows) {
            rows.push(whole(exit.status(), "although no test result explains this exit code"));
        }
        rows.into_iter().try_for_each(|row| self.add(row))
    }

    pub(crate) fn finish(&mut self, previous: Option<&Results>) -> Result<()> {
        if let Some(previous) = previous {
            self.comparison = comparison::section(previous, &self.rows, &self.facts, self.settings.purpose);
        }
        self.finished = true;
        self.save()
    }

    /// The worst verdict. It is never a pass until the run has finished, or if a strict run skipped anything.
    pub(crate) fn status(&self) -> Validity {
        let is_strict = self.settings.selection.strict || !self.settings.selection.parts.is_empty();
        let skipped = self.rows.iter().any(|row| row.verdict == Verdict::Skipped);
        let best = if !self.finished || (is_strict && skipped) { Validity::Unknown } else { Validity::True };
        rows::worst(&self.rows).max(best)
    }

    pub(crate) fn summary(&self) -> String {
        let result = self.status().word();
        let seed = &self.settings.master_seed;
        let commit = self.facts.get(environment::COMMIT).unwrap_or("unknown");
        let mut heading = format!("# Nightly, master seed {seed}\n\nResult: **{result}**\n(commit {commit})\n");
        if !self.finished {
            heading += "\nThe tests are still running, or were killed.\n";
        }

        let skipped = self.rows.iter().filter(|row| row.verdict == Verdict::Skipped);
        let skipped: Vec<String> = skipped.map(Row::describe).collect();

        heading + &self.problems() + &rows::list("Skipped", &skipped) + &self.comparison + &rows::sections(&self.rows)
    }

    /// The runs that did not pass at once, each with its next step.
    pub(crate) fn problems(&self) -> String {
        rows::problems(&self.rows, |row| row.describe_with_next_step(&self.settings.out))
    }

    /// A line for each folder that has only runs that passed. `tools/ci artifact` leaves those out.
    fn passed_folders(&self) -> Result<String> {
        let out = self.settings.out.canonicalize()?;
        let has_problem = |folder| self.rows.iter().any(|row| row.is_problem() && row.folder.as_ref() == Some(folder));

        let folders = rows::distinct(self.rows.iter().filter_map(|row| row.folder.as_ref()));
        let passed =
            folders.into_iter().filter(|folder| !has_problem(*folder)).flat_map(|folder| folder.canonicalize());
        Ok(passed.filter_map(|folder| Some(format!("./{}\n", folder.strip_prefix(&out).ok()?.display()))).collect())
    }

    pub(crate) fn save(&mut self) -> Result<()> {
        if let Some(Clock { part, started, earlier }) = self.clock {
            self.facts.set_seconds(part, earlier.saturating_add(started.elapsed().as_secs()));
        }

        let out = &self.settings.out;
        process::write(&out.join(rows::FILE), &rows::to_tsv(&self.rows))?;
        let steps: String = self.steps.iter().map(|(count, name)| format!("{count}\t{name}\n")).collect();
        process::write(&out.join(STEPS_FILE), &steps)?;
        process::write(&out.join(environment::FILE), &self.facts.to_tsv())?;
        process::write(&out.join(results::PASSED_FILE), &self.passed_folders()?)?;
        process::write(&out.join(results::SUMMARY_FILE), &self.summary())
    }
}

/// The row for runs that were planned but have no result.
pub(super) fn missing_runs(part: Part, planned: usize, finished: usize) -> Option<Row> {
    (finished < planned)
        .then(|| Row::unknown(part, "remaining tests", format!("only {finished} of {planned} have a result")))
}
