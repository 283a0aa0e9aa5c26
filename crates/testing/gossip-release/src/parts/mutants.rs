//! Runs the checks that planted bugs are caught, locally and with Jepsen.

use anyhow::Result;
use gossip_check::judge::Validity;
use gossip_testkit::mutants::search::{CONTROL, Search, Searches};

use super::record::{Record, missing_runs};
use crate::jepsen_mutants::{KNOWN_SEED, PROPERTIES, Searcher};
use crate::rows::{self, Row, Verdict};
use crate::settings::{self, Part, Purpose};
use crate::{counts, process};

const LOCAL_OPTIONS: [&str; 4] = ["--time-limit", "15", "--tries", "6"];

/// The bug that proves that a night can fail.
const NIGHTLY_BUG: &str = "fences:fence-unchecked";

pub(super) fn local(record: &mut Record<'_>) -> Result<()> {
    let file = record.new_path("mutants.json")?;
    let mut command = process::command("tools/mutants");
    command.args(LOCAL_OPTIONS).args(["--jobs", &record.settings.jobs.to_string()]).arg("--result-file").arg(&file);
    let exit = process::run_logged(command, &record.new_path("mutants.log")?)?;
    let repeat = format!("tools/mutants {} --only", LOCAL_OPTIONS.join(" "));
    let rows = process::read_result(&file).map(|searches| rows(Part::Mutants, &searches, &repeat));
    record.add_result(Part::Mutants, exit, "mutants.log", rows)
}

pub(super) fn jepsen(record: &mut Record<'_>) -> Result<()> {
    let known_seed = settings::variable("JEPSEN_MUTANT_SEED").unwrap_or_else(|| KNOWN_SEED.into());
    let (master_seed, names) = match record.settings.purpose {
        Purpose::Nightly => (known_seed, vec![NIGHTLY_BUG.to_owned()]),
        Purpose::Weekly => (record.settings.master_seed.clone(), Vec::new()),
        // The local tier plants all other bugs, in a fraction of the time.
        Purpose::Signoff => (known_seed, vec![PROPERTIES.to_owned()]),
    };
    let searcher = Searcher::new(master_seed.clone(), &names)?;
    let searches = searcher.run()?;

    let folder = record.settings.out.join("jepsen-mutants");
    let repeat = format!("JEPSEN_MUTANT_SEED={master_seed} tools/jepsen-mutants");
    for row in rows(Part::JepsenMutants, &searches, &repeat) {
        record.add(Row { folder: Some(folder.clone()), ..row })?;
    }
    process::write(&record.new_path("jepsen-mutants.log")?, &searches.table())?;
    process::copy_folder(&searcher.out, &folder)
}

/// Converts search results to rows. `repeat`, followed by a bug's name, is the command that repeats the search for that
/// bug.
fn rows(part: Part, searches: &Searches, repeat: &str) -> Vec<Row> {
    let row = |search: &Search| {
        let (what, verdict, command) = match search.name.as_str() {
            CONTROL => ("no bug (control)", Verdict::Test(search.verdict), String::new()),
            name => (name, Verdict::Mutant(search.verdict), format!("{repeat} {name}")),
        };
        let prefix = if verdict == Verdict::Mutant(Validity::True) { "caught by " } else { "" };
        let note = format!("{}: {prefix}{}", search.workload, search.describe().replace("**", ""));
        // The description of a search without a verdict has its reasons already.
        let earlier = if search.verdict == Validity::Unknown { &[] } else { &search.unknown_runs[..] };
        Row {
            checks: counts::failures(&search.violated, &search.failed_properties).join(", "),
            nemesis: search.nemesis.clone(),
            nodes: search.nodes.to_string(),
            seed: search.seed.map(|seed| seed.to_string()).unwrap_or_default(),
            seconds: Some(search.seconds.round() as u64),
            command,
            ..Row::new(part, what, verdict, rows::note(earlier, [note]))
        }
    };
    let finished = searches.mutants.iter().filter(|search| search.name != CONTROL).count();
    searches.mutants.iter().map(row).chain(missing_runs(part, searches.planned, finished)).collect()
}
