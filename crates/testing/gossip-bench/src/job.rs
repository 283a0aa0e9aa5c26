//! List jobs on three real nodes, compared with GNU parallel and xargs.
//!
//! The timed interval includes `run create`. Each command prints its item, and a measurement counts only if every item
//! appears in the output.

mod python;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::gossip::Gossip;
use crate::processes::{on_path, program_under_test};
use crate::services::Service;

/// The number of commands that run at once.
const CONCURRENCY: usize = 4;

const TRIVIAL_ITEMS: usize = 20_000;

/// The straggler job's items. One tenth of them are slow, and those are consecutive.
const STRAGGLER_ITEMS: usize = 1_000;
const SLOW_ITEMS: usize = STRAGGLER_ITEMS / 10;
const SLOW_SECONDS: f64 = 0.4;

/// A list, and the command that gets each item as its last argument.
struct Job {
    name: &'static str,
    items: Vec<String>,
    command: Vec<String>,
    folder: PathBuf,
}

pub(crate) async fn print() -> Result<()> {
    let cluster = Gossip::<false>::start(1).await?;
    let endpoints: Vec<&str> = cluster.servers().iter().map(|server| server.endpoint.as_str()).collect();
    let endpoints = endpoints.join(",");
    let folder = tempfile::tempdir()?;
    straggler(&endpoints, folder.path())?;
    trivial(&endpoints, folder.path())?;
    python::print(&endpoints, folder.path())
}

fn straggler(endpoints: &str, folder: &Path) -> Result<()> {
    let slow = 6 * SLOW_ITEMS..7 * SLOW_ITEMS;
    let item = |number| format!("{}-{number}", if slow.contains(&number) { "slow" } else { "fast" });
    let script = format!("case $1 in slow-*) sleep {SLOW_SECONDS};; esac; echo $1");
    let job = Job::new("straggler", (0..STRAGGLER_ITEMS).map(item).collect(), &["sh", "-c", &script, "sh"], folder)?;
    let ideal = SLOW_ITEMS as f64 * SLOW_SECONDS / CONCURRENCY as f64;
    println!("A job of {STRAGGLER_ITEMS} items, of which {SLOW_ITEMS} consecutive ones take {SLOW_SECONDS} s each");
    let seconds = job.on_cluster(endpoints, CONCURRENCY)?.as_secs_f64();
    println!("  {CONCURRENCY} workers: {seconds:.1} s, {:.2}x the ideal {ideal:.1} s\n", seconds / ideal);
    Ok(())
}

fn trivial(endpoints: &str, folder: &Path) -> Result<()> {
    // Uses the full path, so that no program can substitute a shell's built-in command.
    let echo = on_path("echo").context("echo is not installed")?;
    let items = (0..TRIVIAL_ITEMS).map(|number| format!("item-{number}")).collect();
    let job = Job::new("trivial", items, &[&echo.to_string_lossy()], folder)?;
    println!("A job of {TRIVIAL_ITEMS} trivial items, {CONCURRENCY} at a time");
    println!("  {:24} {:>8} {:>10} {:>12}", "program", "seconds", "items/s", "time / ours");
    let ours = job.on_cluster(endpoints, 1)?;
    let row = |name: &str, time: Duration| {
        let seconds = time.as_secs_f64();
        let rate = TRIVIAL_ITEMS as f64 / seconds;
        println!("  {name:24} {seconds:8.1} {rate:10.0} {:12.2}", time.div_duration_f64(ours));
    };
    row("gossipctl work", ours);
    let concurrency = CONCURRENCY.to_string();
    for (label, program, flags) in [
        ("xargs -P", "xargs", ["-P", &concurrency, "-n", "1"]),
        ("GNU parallel --joblog", "parallel", ["-j", &concurrency, "--joblog", "joblog"]),
    ] {
        match on_path(program).filter(|path| program != "parallel" || is_gnu_parallel(path)) {
            Some(path) => row(label, job.locally(&path, &flags)?),
            None => println!("  {label:24} skipped (not installed)"),
        }
    }
    println!();
    Ok(())
}

/// The package moreutils has a different program with the same name.
fn is_gnu_parallel(program: &Path) -> bool {
    Command::new(program).arg("--version").output().is_ok_and(|output| output.stdout.starts_with(b"GNU parallel"))
}

impl Job {
    fn new(name: &'static str, items: Vec<String>, command: &[&str], folder: &Path) -> Result<Self> {
        fs::write(folder.join(name), items.join("\n") + "\n")?;
        Ok(Job { name, items, command: command.iter().map(|&word| word.into()).collect(), folder: folder.into() })
    }

    /// Times the job with this many `gossipctl work` processes, which share [`CONCURRENCY`].
    fn on_cluster(&self, endpoints: &str, processes: usize) -> Result<Duration> {
        let program = program_under_test("gossipctl")?;
        let gossipctl = || {
            let mut command = Command::new(&program);
            command.args(["--endpoints", endpoints]).current_dir(&self.folder).stdin(Stdio::null());
            command
        };
        let started = Instant::now();
        let created = gossipctl().args(["run", "create", self.name, "--lines", self.name]).output()?;
        ensure!(created.status.success(), "run create failed: {}", String::from_utf8_lossy(&created.stderr));
        let creation = started.elapsed();
        let worker = |_| {
            let mut command = gossipctl();
            command.args(["work", self.name, "-j", &(CONCURRENCY / processes).to_string(), "--"]);
            command
        };
        Ok(creation + self.time((0..processes).map(worker).collect())?)
    }

    /// Times a program that reads the list from stdin.
    fn locally(&self, program: &Path, flags: &[&str]) -> Result<Duration> {
        let mut command = Command::new(program);
        command.args(flags).current_dir(&self.folder).stdin(File::open(self.folder.join(self.name))?);
        self.time(vec![command])
    }

    /// Runs the programs concurrently, each with the job's command appended, and checks their output.
    fn time(&self, mut programs: Vec<Command>) -> Result<Duration> {
        let [stdout, stderr] = ["stdout", "stderr"].map(|name| self.folder.join(name));
        let [out, err] = [File::create(&stdout)?, File::create(&stderr)?];
        let started = Instant::now();
        let spawn = |program: &mut Command| {
            program.args(&self.command).stdout(out.try_clone()?).stderr(err.try_clone()?).spawn()
        };
        let children: Vec<_> = programs.iter_mut().map(spawn).collect();
        let statuses: Vec<_> = children.into_iter().map(|child| child?.wait()).collect();
        let elapsed = started.elapsed();
        for status in statuses {
            let status = status.context("cannot run a worker")?;
            ensure!(status.success(), "a worker failed with {status}: {}", fs::read_to_string(&stderr)?);
        }
        let output = fs::read_to_string(&stdout)?;
        let printed: BTreeSet<&str> = output.lines().collect();
        let missing = self.items.iter().filter(|item| !printed.contains(item.as_str())).count();
        ensure!(missing == 0, "{missing} items of the job `{}` were not processed", self.name);
        Ok(elapsed)
    }
}
