//! The Python package, compared with `multiprocessing.Pool.imap`.
//!
//! Both programs get the same list, batch size and number of processes, and must return every result in order.
//! Ours also creates the job and stores the results on disk.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::processes::program_under_test;
use crate::statistics::median;

const ITEMS: usize = 100_000;
const BATCHES: [usize; 2] = [64, 1];
const ROUNDS: usize = 5;

const PROGRAM: &str = include_str!("squares.py");
const VECTORS: &str = include_str!("vectors.py");
const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../apps/python");

pub(super) fn print(endpoints: &str, folder: &Path) -> Result<()> {
    // `python3` may be a script that selects a version. Its start time would add to both sides.
    let Ok(found) = Command::new("python3").args(["-c", "import sys; print(sys.executable)"]).output() else {
        println!("The Python package: skipped (python3 is not installed)\n");
        return Ok(());
    };
    let python = String::from_utf8(found.stdout)?;

    let programs = program_under_test("gossipctl")?.with_file_name("");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([programs].into_iter().chain(std::env::split_paths(&path)))?;
    let program = |source: &str| {
        let mut command = Command::new(python.trim_end());
        command.args(["-c", source, &ITEMS.to_string()]).current_dir(folder);
        command.env("PATH", &path).env("GOSSIP_ENDPOINTS", endpoints).env("PYTHONPATH", PACKAGE);
        command.env("PYTHONPYCACHEPREFIX", folder.join("bytecode")).env_remove("PYTHONDONTWRITEBYTECODE");
        command
    };
    let run = |batch: usize, job: &[&str]| time(program(PROGRAM).arg(batch.to_string()).args(job));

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

    if !program("import cloudpickle, numpy").output()?.status.success() {
        println!("Python vectors: skipped (python3 lacks cloudpickle or numpy)\n");
        return Ok(());
    }
    print_vectors(|| program(VECTORS))
}

fn print_vectors(program: impl Fn() -> Command) -> Result<()> {
    const METHODS: [&str; 3] = ["imap", "spawn", "fork"];
    println!("{ITEMS} streamed vectors of 384 floats, in two processes and batches of 64: median of {ROUNDS}");
    println!("  {:8} {:>9} {:>12} {:>20}", "method", "seconds", "CPU seconds", "largest process, MB");
    let mut rounds = METHODS.map(|_| Vec::<[f64; 3]>::new());
    for _ in 0..ROUNDS {
        for (method, figures) in METHODS.iter().zip(&mut rounds) {
            figures.push(serde_json::from_str(&output(program().arg(method))?)?);
        }
    }
    for (method, figures) in METHODS.iter().zip(rounds) {
        let [seconds, cpu, memory] =
            [0, 1, 2].map(|part| median(&figures.iter().map(|round| round[part]).collect::<Vec<_>>()));
        println!("  {method:8} {seconds:9.2} {cpu:12.2} {memory:20.0}");
    }
    println!();
    Ok(())
}

/// The seconds of the whole program, and those that it reports.
fn time(command: &mut Command) -> Result<[f64; 2]> {
    let started = Instant::now();
    let reported = output(command)?.trim().parse()?;
    Ok([started.elapsed().as_secs_f64(), reported])
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output().context("cannot run python3")?;
    ensure!(output.status.success(), "the Python program failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
