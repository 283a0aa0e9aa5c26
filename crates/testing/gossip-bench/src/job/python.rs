//! The Python package, compared with `multiprocessing.Pool.imap`.
//!
//! Both programs get the same list, batch size and number of processes, and must return every result in order. Ours also
//! creates the job and stores the results on disk.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::processes::sibling;
use crate::statistics::median;

const ITEMS: usize = 100_000;
const BATCHES: [usize; 2] = [64, 1];
const ROUNDS: usize = 5;

const PROGRAM: &str = include_str!("squares.py");
const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../gossip-ctl/python");

pub(super) fn print(endpoints: &str, folder: &Path) -> Result<()> {
    // `python3` may be a script that selects a version. Its start time would add to both sides.
    let Ok(found) = Command::new("python3").args(["-c", "import sys; print(sys.executable)"]).output() else {
        println!("The Python package: skipped (python3 is not installed)\n");
        return Ok(());
    };
    let python = String::from_utf8(found.stdout)?;
    let programs = sibling("gossipctl")?.with_file_name("");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([programs].into_iter().chain(std::env::split_paths(&path)))?;
    let run = |batch: usize, job: &[&str]| {
        let mut command = Command::new(python.trim_end());
        command.args(["-c", PROGRAM, &ITEMS.to_string(), &batch.to_string()]).args(job).current_dir(folder);
        command.env("PATH", &path).env("GOSSIP_ENDPOINTS", endpoints).env("PYTHONPATH", PACKAGE);
        time(command.env("PYTHONPYCACHEPREFIX", folder.join("bytecode")).env_remove("PYTHONDONTWRITEBYTECODE"))
    };
    println!("{ITEMS} trivial Python items in four processes: seconds, median of {ROUNDS}");
    println!("  {:>5}  {:20} {:>9} {:>9} {:>12}", "batch", "timed", "gossip_rs", "Pool.imap", "ours / imap");
    for batch in BATCHES {
        let mut rounds = Vec::new();
        for round in 0..ROUNDS {
            rounds.push([run(batch, &[&format!("python-{batch}-{round}"), "results"])?, run(batch, &[])?]);
        }
        for (part, label) in ["the whole program", "import to results"].into_iter().enumerate() {
            let [ours, theirs] =
                [0, 1].map(|side| median(&rounds.iter().map(|round| round[side][part]).collect::<Vec<_>>()));
            println!("  {batch:5}  {label:20} {ours:9.3} {theirs:9.3} {:12.2}", ours / theirs);
        }
    }
    println!();
    Ok(())
}

/// The seconds of the whole program, and those that it reports.
fn time(command: &mut Command) -> Result<[f64; 2]> {
    let started = Instant::now();
    let output = command.output().context("cannot run python3")?;
    let seconds = started.elapsed().as_secs_f64();
    ensure!(output.status.success(), "the Python program failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok([seconds, String::from_utf8(output.stdout)?.trim().parse()?])
}
