//! The part `fuzz`: every fuzz target, under caps on time and memory.

use std::time::Instant;

use anyhow::Result;
use gossip_check::judge::Validity;

use super::record::Record;
use crate::process;
use crate::rows::{Row, Verdict};
use crate::settings::{self, Part};

const LOG: &str = "fuzz.log";

pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    let seconds = settings::number("NIGHTLY_FUZZ_SECONDS", 300)?.to_string();
    let seed = record.settings.master_seed.clone();
    let started = Instant::now();
    let mut command = process::command("tools/fuzz");
    command.env("FUZZ_SECONDS", &seconds).env("FUZZ_SEED", &seed).env("FUZZ_OUT", record.new_path("fuzz")?);
    let exit = process::run_logged(command, &record.new_path(LOG)?)?;
    let note = if exit.status() == Validity::True { String::new() } else { format!("{exit}; see {LOG}") };
    record.add(Row {
        seconds: Some(started.elapsed().as_secs()),
        command: format!("FUZZ_SECONDS={seconds} FUZZ_SEED={seed} tools/fuzz"),
        ..Row::new(Part::Fuzz, "fuzz", Verdict::Test(exit.status()), note)
    })
}
