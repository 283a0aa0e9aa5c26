//! The part `jepsen`: the planned runs, on clusters of containers.

use std::path::Path;

use anyhow::Result;

use super::cluster;
use super::record::Record;
use crate::jepsen::{PROGRAM, ROOT, Runner};
use crate::plan::{self, Run};
use crate::rows::{self, Row, Verdict};
use crate::settings::{Part, Programs, Settings};
use crate::{environment, process, programs};

pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    let settings = record.settings;
    let mut clusters = Runner::for_each_cluster()?;
    let out = settings.out.join("jepsen");
    process::create_folder(&out)?;
    let is_resumed = record.facts.get(environment::RESUMED).is_some();
    cluster::run_plan(Part::Jepsen, record, &mut clusters, |runner, run| {
        execute(runner, &out, settings, run, is_resumed)
    })
}

fn execute(runner: &mut Runner, out: &Path, settings: &Settings, run: &Run, is_resumed: bool) -> Row {
    let key = run.key();
    let seed = plan::seed_for(&settings.master_seed, ["jepsen"].into_iter().chain(key.iter().map(String::as_str)));
    let mut options = run.options(ROOT);
    options.extend(["--test-seed".into(), seed.to_string()]);
    if settings.programs != Programs::Built {
        // Jepsen takes gossipctl and the scanner from the same folder.
        options.extend(["--bin".into(), format!("{ROOT}{}/gossip-worker", programs::folder(&settings.programs))]);
    }

    let start = if is_resumed { Runner::resume } else { Runner::run };
    let name = key.join("-");
    let outcome = start(runner, out, &name, run.seconds, &options);

    let note = rows::note(&outcome.earlier, outcome.notes);
    let row = Row {
        seed: seed.to_string(),
        command: format!("{PROGRAM} test {}", options.join(" ")),
        folder: Some(out.join(name)),
        ..Row::new(Part::Jepsen, &run.workload, Verdict::Test(outcome.status), note)
    };
    row.with_result(outcome.result.as_ref())
}
