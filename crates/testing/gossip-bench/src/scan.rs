//! Compares the scanner with gitleaks, Betterleaks and Kingfisher. Scanners that are not on the `PATH` are skipped.
//!
//! CPU time is the main figure, because it changes little on a busy machine.

mod inputs;
mod measure;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use self::inputs::Generator;
use self::measure::{Expected, Scanner};
use crate::processes::program_under_test;

const FORMATS: [&str; 7] = ["text", "json", "jsonl", "sarif", "html", "sqlite", "postgres"];
const EDITS: usize = 1_000;

#[derive(Debug, clap::Args)]
pub(crate) struct ScanOptions {
    /// The scanner benchmarks to run
    #[arg(long, value_enum, value_delimiter = ',', default_value = "files,staged,history,edits,findings")]
    scans: Vec<Benchmark>,
    /// The repository whose history is scanned
    #[arg(long, value_name = "FOLDER", default_value = ".")]
    repository: PathBuf,
    /// An earlier gossip-scan, to compare scans of files with
    #[arg(long, value_name = "FILE")]
    earlier_scanner: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Benchmark {
    /// The files of --corpus
    Files,
    /// A staged change to ten files, including start-up
    Staged,
    /// The history of --repository
    History,
    /// A history of 1,000 small edits to a large file
    Edits,
    /// Memory with a million findings, in each report format
    Findings,
}

/// Prints one table for each benchmark. `rules` applies to the scan of files.
pub(crate) fn print(corpus: Option<&Path>, rules: Option<&Path>, options: &ScanOptions) -> Result<()> {
    let program = program_under_test("gossip-scan")?;
    let ours = |arguments: &[&str]| Scanner::ours("gossip-scan", &program, arguments);
    let history = [ours(&["--history"]), Scanner::gitleaks("gitleaks", &["git"]), Scanner::kingfisher(&[])];

    for benchmark in &options.scans {
        let temporary = tempfile::tempdir()?;
        let folder = temporary.path();
        match benchmark {
            Benchmark::Files => files(&program, corpus, rules, options.earlier_scanner.as_deref())?,
            Benchmark::Staged => {
                Generator::new().staged_change(folder)?;
                println!("Scanning a staged change to ten files; the median of 11 runs");
                let gitleaks = Scanner::gitleaks("gitleaks", &["git", "--pre-commit", "--staged"]);
                compare(&[ours(&["--staged"]), gitleaks], folder, Expected::Secrets(1), 11)?;
            }
            Benchmark::History => {
                let repository = &options.repository;
                ensure!(repository.is_dir(), "--repository {}: no such folder", repository.display());
                println!("Scanning the history of {}; the median of 3 runs", repository.display());
                compare(&history, repository, Expected::Complete, 3)?;
            }
            Benchmark::Edits => {
                Generator::new().small_edits(folder, EDITS)?;
                println!("Scanning a history of {EDITS} one-line edits to a file of 10,000 lines");
                compare(&history, folder, Expected::Secrets(1), 1)?;
            }
            Benchmark::Findings => {
                Generator::new().million_secrets(folder)?;
                println!("Reporting a million findings");
                let scanners =
                    FORMATS.map(|format| Scanner::ours(&format!("--format {format}"), &program, &["--format", format]));
                compare(&scanners, folder, Expected::Secrets(1_000_000), 1)?;
            }
        }
    }
    Ok(())
}

fn files(program: &Path, corpus: Option<&Path>, rules: Option<&Path>, earlier: Option<&Path>) -> Result<()> {
    let corpus = corpus.map_or_else(cargo_sources, |corpus| Ok(corpus.to_owned()))?;
    let absolute = |path: &Path| path.canonicalize().with_context(|| format!("cannot read {}", path.display()));
    let mut scanners = vec![
        Scanner::ours("gossip-scan -j 1", program, &[".", "--threads=1"]),
        Scanner::ours("gossip-scan -j 2", program, &[".", "--threads=2"]),
    ];
    if let Some(earlier) = earlier {
        scanners.push(Scanner::ours("earlier gossip-scan -j 1", &absolute(earlier)?, &[".", "--threads=1"]));
    }
    let option = rules.map(absolute).transpose()?;
    let with_rules = |scanner: Scanner, flag: &str| match &option {
        Some(rules) => scanner.with(&[Path::new(flag), rules]),
        None => scanner,
    };
    scanners = scanners.into_iter().map(|scanner| with_rules(scanner, "--rules")).collect();
    scanners.extend(["gitleaks", "betterleaks"].map(|name| with_rules(Scanner::gitleaks(name, &["dir"]), "--config")));
    // Kingfisher has its own format for rules.
    scanners.extend(rules.is_none().then(|| Scanner::kingfisher(&["--git-history=none"])));
    let (files, bytes) = size(&corpus)?;
    let which = if rules.is_some() { "the same rules for all" } else { "each with its own rules" };
    println!("Scanning {files} files, {:.0} MB; {which}\n  {}", bytes as f64 / 1e6, corpus.display());
    compare(&scanners, &corpus, Expected::SomeFiles, 1)
}

/// Prints a row for each scanner, with its times as multiples of the first scanner's times.
fn compare(scanners: &[Scanner], folder: &Path, expected: Expected, runs: usize) -> Result<()> {
    // Warm-up runs fill the page cache, and Kingfisher's cache of compiled rules.
    scanners[0].measure(folder, expected, 1)?;
    if scanners.iter().any(|scanner| scanner.name == "kingfisher") {
        let small = tempfile::tempdir()?;
        fs::write(small.path().join("file"), "text")?;
        Scanner::kingfisher(&[]).measure(small.path(), Expected::Complete, 1)?;
    }
    println!("  {:26} {:>8} {:>7} {:>8} {:>7} {:>10}", "program", "CPU s", "ratio", "seconds", "ratio", "memory MB");
    let mut first = None;
    for scanner in scanners {
        let name = &scanner.name;
        let Some(usage) = scanner.measure(folder, expected, runs)? else {
            println!("  {name:26} skipped (not installed)");
            continue;
        };
        let first = first.get_or_insert(usage);
        println!(
            "  {name:26} {:8.3} {:6.2}x {:8.3} {:6.2}x {:10.0}",
            usage.cpu_seconds,
            usage.cpu_seconds / first.cpu_seconds,
            usage.seconds,
            usage.seconds / first.seconds,
            usage.megabytes
        );
    }
    println!();
    Ok(())
}

/// The crate sources that Cargo has unpacked from its most recently used registry.
fn cargo_sources() -> Result<PathBuf> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home =
        home.or_else(|| Some(std::env::home_dir()?.join(".cargo"))).context("cannot determine the home folder")?;
    let folder = home.join("registry/src");
    let registries =
        fs::read_dir(&folder).with_context(|| format!("cannot read {}: pass --corpus", folder.display()))?;
    let registry = registries.flatten().max_by_key(|entry| entry.metadata().and_then(|found| found.modified()).ok());
    Ok(registry.context("Cargo has not unpacked any crates: pass --corpus")?.path())
}

/// The number of files and bytes below a folder.
fn size(folder: &Path) -> Result<(u64, u64)> {
    let mut files = 0;
    let mut bytes = 0;
    let mut pending = vec![folder.to_owned()];
    while let Some(folder) = pending.pop() {
        for entry in fs::read_dir(&folder).with_context(|| format!("cannot read {}", folder.display()))? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if metadata.is_dir() {
                pending.push(entry.path());
            } else if metadata.is_file() {
                files += 1;
                bytes += metadata.len();
            }
        }
    }
    Ok((files, bytes))
}
