//! The part `soak`: an hour of steady load, during which the nodes' memory must not grow.

use std::time::Instant;

use anyhow::Result;
use gossip_check::judge::Validity;

use super::record::Record;
use crate::rows::{Row, Verdict};
use crate::settings::{self, Part};
use crate::{process, programs};

const PROGRAM: &str = "target/release/gossip-bench";
const LOG: &str = "soak.log";

pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    let seconds = settings::number("NIGHTLY_SOAK_SECONDS", 3600)?.to_string();
    let options = ["--only", "soak", "--soak-seconds", &seconds];
    programs::build("gossip-bench")?;

    let started = Instant::now();
    let mut command = process::command(PROGRAM);
    command.args(options);
    let exit = process::run_logged(command, &record.new_path(LOG)?)?;
    let note = if exit.status() == Validity::True { String::new() } else { format!("{exit}; see {LOG}") };
    record.add(Row {
        seconds: Some(started.elapsed().as_secs()),
        command: format!("{PROGRAM} {}", options.join(" ")),
        ..Row::new(Part::Soak, "soak", Verdict::Test(exit.status()), note)
    })
}
