//! The results of a nightly run. They are saved after every row, so a run that is killed keeps its partial results.

use std::path::PathBuf;

use anyhow::Result;
use gossip_check::report::stdout;
use gossip_harness::result::Status;

use crate::environment::{self, Facts};
use crate::process::{self, Exit};
use crate::rows::{self, Row, Verdict};
use crate::settings::{Settings, Tier};

#[derive(Debug)]
pub(crate) struct Record<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) facts: Facts,
    rows: Vec<Row>,
    finished: bool,
}

impl<'a> Record<'a> {
    pub(crate) fn create(settings: &'a Settings, facts: Facts) -> Result<Self> {
        process::create_folder(&settings.out)?;
        let record = Record { settings, facts, rows: Vec::new(), finished: false };
        record.save()?;
        Ok(record)
    }

    pub(crate) fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// A path in the results folder, cleared of anything left by an earlier run.
    pub(super) fn new_path(&self, name: &str) -> Result<PathBuf> {
        let path = std::path::absolute(self.settings.out.join(name))?;
        process::remove(&path)?;
        Ok(path)
    }

    pub(crate) fn add(&mut self, row: Row) -> Result<()> {
        if row.verdict == Verdict::Skipped {
            stdout::line(format_args!("skipped: {} ({})", [row.tier.name(), &row.what].join(" ").trim_end(), row.note));
        }
        self.rows.push(row);
        self.save()
    }

    /// Adds the rows from one program's result file. A missing file, or an exit code that is worse than the rows, adds a row too.
    pub(super) fn add_result(&mut self, tier: Tier, exit: Exit, log: &str, rows: Result<Vec<Row>>) -> Result<()> {
        let whole = |status: Status, problem: &str| {
            Row::new(tier, "entire tier", Verdict::Test(status), format!("{exit}, {problem}; see {log}"))
        };
        let mut rows =
            rows.unwrap_or_else(|error| vec![whole(exit.status().max(Status::Unknown), &format!("{error:#}"))]);
        if rows.is_empty() {
            rows.push(whole(exit.status().max(Status::Unknown), "and nothing was run"));
        } else if exit.status() > rows::worst(&rows) {
            rows.push(whole(exit.status(), "although no test result explains this exit code"));
        }
        rows.into_iter().try_for_each(|row| self.add(row))
    }

    pub(crate) fn finish(&mut self) -> Result<()> {
        self.finished = true;
        self.save()
    }

    /// The worst verdict. It is never a pass until the run has finished, or if an explicitly selected tier skipped anything.
    pub(crate) fn status(&self) -> Status {
        let named = !self.settings.selection.tiers.is_empty();
        let skipped = self.rows.iter().any(|row| row.verdict == Verdict::Skipped);
        let best = if !self.finished || (named && skipped) { Status::Unknown } else { Status::Pass };
        rows::worst(&self.rows).max(best)
    }

    pub(crate) fn summary(&self) -> String {
        let result = Verdict::Test(self.status()).word();
        let seed = &self.settings.master_seed;
        format!("# Nightly, master seed {seed}\n\nResult: **{result}**\n{}", rows::sections(&self.rows))
    }

    fn save(&self) -> Result<()> {
        let out = &self.settings.out;
        process::write(&out.join(rows::FILE), &rows::to_tsv(&self.rows))?;
        process::write(&out.join(environment::FILE), &self.facts.to_tsv())?;
        process::write(&out.join("summary.md"), &self.summary())
    }
}

/// The row for runs that were planned but have no result.
pub(super) fn missing_runs(tier: Tier, planned: usize, finished: usize) -> Option<Row> {
    (finished < planned)
        .then(|| Row::unknown(tier, "remaining tests", format!("only {finished} of {planned} have a result")))
}
