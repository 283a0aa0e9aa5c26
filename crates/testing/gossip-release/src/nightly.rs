//! `tools/nightly`: runs the selected parts, and exits with the worst verdict.

use std::path::PathBuf;

use anyhow::Result;
use gossip_check::judge::Validity;
use gossip_check::report::stdout;

use crate::checkout::Checkout;
use crate::environment;
use crate::parts::{self, Record};
use crate::results::{self, Results};
use crate::rows::Row;
use crate::settings::{self, BadInput, Part, Purpose, Selection, Settings};
use crate::{process, programs};

/// The command line of `tools/nightly`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Use the longer weekly plan. --workload, --nemesis and --full-matrix imply this
    #[arg(long)]
    weekly: bool,
    #[command(flatten)]
    selection: Selection,
}

pub(crate) fn command(Args { weekly, selection }: Args) -> Result<Validity> {
    let purpose = if weekly || selection.chooses_pairs() { Purpose::Weekly } else { Purpose::Nightly };
    let timestamp = environment::now().replace(['-', ':'], "");
    let out = settings::variable("NIGHTLY_OUT").unwrap_or_else(|| format!("target/nightly/{timestamp}"));
    let settings = Settings::read(selection, PathBuf::from(out), purpose)?;
    let previous = read_previous(&settings.selection)?;

    let _lock = results::lock(&settings.out)?;
    let status = run(Record::create(&settings)?, previous)?;
    stdout::line(format_args!("\n{}: {}", settings.out.display(), status.word()));
    Ok(status)
}

/// Must be called before anything is written, because the new results may replace the earlier ones.
pub(crate) fn read_previous(selection: &Selection) -> Result<Option<Results>, BadInput> {
    selection
        .previous
        .as_deref()
        .map(Results::read)
        .transpose()
        .map_err(|error| BadInput(format!("--previous {error}")))
}

/// Runs the steps that the record does not have yet.
pub(crate) fn run(mut record: Record<'_>, previous: Option<Results>) -> Result<Validity> {
    let Settings { master_seed, purpose, selection, programs, out, .. } = record.settings;
    let parts = if selection.parts.is_empty() { purpose.parts().collect() } else { selection.parts.clone() };
    stdout::line(format_args!("nightly: master seed {master_seed}, results in {}", out.display()));

    // A refused archive must not erase earlier results, and a failed build must not leave them as its own.
    programs::unpack_named_archive(&parts, programs)?;
    if record.facts.get(environment::RESUMED).is_none() {
        results::remove_earlier(out)?;
    }
    programs::prepare(&parts, programs)?;
    record.save()?;

    process::catch_signals()?;
    run_parts(&parts, &mut record)?;

    record.finish(previous.as_ref())?;
    // In a terminal, the beginning of the summary has scrolled away.
    stdout::text(format_args!("\n{}{}", record.summary(), record.problems()));
    Ok(record.status())
}

/// Marks the record as ended, unless a signal or `--fail-fast` stops it first.
fn run_parts(parts: &[Part], record: &mut Record<'_>) -> Result<()> {
    for (&part, number) in parts.iter().zip(1..) {
        stdout::line(format_args!("\n== {}, part {number} of {}", part.name(), parts.len()));
        record.step(part.name(), |record| run_part(part, record))?;
        if let Some(reason) = record.stop_reason() {
            return record.add(Row::unknown(part, "remaining tests", reason));
        }
    }

    record.facts.add(environment::ENDED, environment::now());
    Ok(())
}

/// A part that fails to run gets a row with an unknown verdict, and the next part still runs.
fn run_part(part: Part, record: &mut Record<'_>) -> Result<()> {
    record.start_clock(part);
    if let Err(error) = parts::run(part, record) {
        record.add(Row::unknown(part, "entire part", format!("{error:#}")))?;
    } else if record.rows().iter().all(|row| row.part != part) {
        record.add(Row::unknown(part, "", "nothing was run"))?;
    }

    // Some parts compile the code. If the checkout changed meanwhile, they did not test the recorded commit.
    let now = Checkout::read().map_or_else(|error| format!("{error:#}"), |checkout| checkout.describe());
    if record.facts.get(environment::COMMIT) != Some(&now) {
        record.add(Row::unknown(part, "entire part", format!("the checkout changed during the run: {now}")))?;
    }
    Ok(())
}
