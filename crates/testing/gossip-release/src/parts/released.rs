//! Builds the last release, for the parts that run it.

use std::fs;

use anyhow::{Result, ensure};
use gossip_check::judge::Validity;

use super::record::Record;
use crate::process;

const LOG: &str = "build-released.log";

pub(super) fn build(record: &mut Record<'_>) -> Result<()> {
    let exit = process::run_logged(process::command("tools/build-released"), &record.new_path(LOG)?)?;
    ensure!(exit.status() == Validity::True, "the last release was not built, {exit}; see {LOG}");
    let commit = fs::read_to_string("target/released/commit");
    record.facts.add("last release", commit.as_deref().map_or("unknown", str::trim));
    Ok(())
}
