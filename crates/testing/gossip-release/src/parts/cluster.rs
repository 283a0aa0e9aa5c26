//! Executes the plan of a part that runs real nodes: `local` or `jepsen`.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::record::Record;
use super::released;
use crate::plan::{self, Run};
use crate::programs;
use crate::rows::Row;
use crate::settings::Part;

/// Each run is a step, so that it can be repeated and resumed on its own.
pub(super) fn run_plan<W: Send>(
    part: Part,
    record: &mut Record<'_>,
    workers: &mut [W],
    execute: impl Fn(&mut W, &Run) -> Row + Sync,
) -> Result<()> {
    let runs = plan::runs(part, record.settings)?;
    // The build comes before all runs, because it would starve them.
    let built = if runs.iter().any(Run::is_upgrade) { released::build(record) } else { Ok(()) };
    let tested = &record.settings.programs;
    let digests = programs::facts(tested);
    record.facts.0.extend(digests.clone());

    let steps = runs.into_iter().map(|run| (format!("{}-{}", part.name(), run.key().join("-")), run)).collect();
    let length = |run: &Run| run.seconds;
    record.steps_on(workers, steps, length, Run::needs_idle_machine, |worker, run| {
        let started = Instant::now();
        let row = match &built {
            Err(error) if run.is_upgrade() => Row::unknown(part, &run.workload, format!("{error:#}")),
            _ => execute(worker, &run),
        };
        Row { nemesis: run.nemesis, nodes: run.nodes.to_string(), seconds: Some(started.elapsed().as_secs()), ..row }
    })?;
    ensure!(programs::facts(tested) == digests, "the programs in {} changed during the runs", programs::folder(tested));
    Ok(())
}
