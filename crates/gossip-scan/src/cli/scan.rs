//! `gossip-scan FOLDER`: the scan of this machine's files.

use super::{EndpointArgs, RulesArgs, output};
use crate::watch::{Watch, counted};
use anyhow::Context;
use clap::Args;
use gossip_scan::bucket::Address;
use gossip_scan::engine::Engine;
use gossip_scan::history::{self, Repositories};
use gossip_scan::item::{Item, Key, SecretKey};
use gossip_scan::report::ignored::Ignored;
use gossip_scan::report::{Format, Report, display};
use gossip_scan::results::{Plan, Recorder, Results};
use gossip_scan::scan::{self, Own, Progress, Scan};
use gossip_scan::source::Source;
use gossip_scan::source::bucket::Objects;
use gossip_scan::source::tree::Filter;
use indicatif::HumanBytes;
use std::collections::HashSet;
use std::num::NonZero;
use std::ops::Bound;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

#[derive(Args, Debug)]
pub(crate) struct ScanArgs {
    /// Folders and files to scan, buckets: s3://BUCKET/PATH, and - for standard input
    #[arg(default_value = ".", value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    endpoint: EndpointArgs,
    #[command(flatten)]
    rules: RulesArgs,
    /// The report's format
    #[arg(long, short = 'f', value_enum, default_value = "text")]
    format: Format,
    /// Leave out findings of an earlier report: JSON of gitleaks, or JSON lines of this program
    #[arg(long, short = 'b', visible_alias = "baseline-path", value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Leave out files and folders, with a pattern as in a .gitignore; can be repeated
    #[arg(long, short = 'x', value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Leave out what git ignores
    #[arg(long)]
    gitignore: bool,
    /// Also report lines that say gitleaks:allow
    #[arg(long)]
    ignore_gitleaks_allow: bool,
    /// Write the secrets themselves into the report
    #[arg(long)]
    show_secrets: bool,
    /// Scan the history of the git repositories in these folders: every committed version instead of the current files
    #[arg(long, conflicts_with_all = ["results", "exclude", "gitignore"])]
    history: bool,
    /// Keep results in this folder or s3://BUCKET/PATH: an interrupted scan resumes, and unchanged files are skipped
    #[arg(long, value_name = "FOLDER")]
    results: Option<PathBuf>,
    /// Report only findings that are new since the last completed scan into --results
    #[arg(long, requires = "results")]
    new: bool,
    /// The number of scanning threads [default: one per core, or 16 for a bucket]
    #[arg(long, short = 'j', value_name = "NUMBER")]
    threads: Option<NonZero<usize>>,
}

pub(crate) fn run(args: &ScanArgs) -> anyhow::Result<ExitCode> {
    let folder = match args.paths.as_slice() {
        [one] if one.is_dir() => Some(one.as_path()),
        _ => None,
    };
    let is_bucket = matches!(args.paths.as_slice(), [one] if Address::parse(one).is_some());
    anyhow::ensure!(
        args.results.is_none() || folder.is_some() || is_bucket,
        "--results needs one folder or bucket to scan"
    );
    let (rules, rules_file) = args.rules.read(folder)?;
    let engine = Engine::new(rules, !args.ignore_gitleaks_allow)?;
    let results = args
        .results
        .as_deref()
        .map(|path| Results::open(path, &args.endpoint.access()))
        .transpose()
        .context("--results")?;
    let sources = sources(args)?;
    let mut own = Own::default();
    for file in [rules_file.as_deref(), args.baseline.as_deref(), Some(Path::new("/dev/stdout"))].into_iter().flatten()
    {
        own.add(file);
    }
    let key = results.as_ref().map_or_else(|| SecretKey::new(rand::random()), |results| results.key().clone());
    let known = output::read_baseline_and_ignore(key.clone(), args.baseline.as_deref(), folder)?;
    let ignored = output::read_ignore(key.clone(), folder.filter(|folder| !args.history && *folder != Path::new(".")))?;
    let plan = results.is_some().then(|| plan(args, &engine)).transpose()?;
    let mut results = results.zip(plan);
    let progress = Arc::new(Progress::default());
    let threads = args.threads.map(NonZero::get).or_else(|| sources.iter().map(Source::threads).max()).unwrap_or(1);
    let scan = Scan {
        engine: &engine,
        own: &own,
        key: &key,
        keep_text: args.show_secrets,
        threads,
        limit: None,
        progress: &progress,
    };

    let started = Instant::now();
    let mut report = Report::new(&std::env::current_dir().unwrap_or_default(), engine.rules().infos());
    let mut known_before = 0;
    let mut seen = HashSet::new();
    let mut add = |source: &Source, mut item: Item, ignored: &Ignored| {
        // A file may lie in two folders that were named, or be named besides its folder.
        let can_be_twice = args.paths.len() > 1 && !args.history && !item.is_clean();
        if can_be_twice && !seen.insert(source.place(&item.key)) {
            return;
        }
        let name = source.display_key(&item.key);
        known_before += known.remove(&name, &mut item);
        // A list that lies in a folder or repository has names that begin there.
        known_before += ignored.remove(&item.key.clone(), &mut item);
        if args.history {
            // So have reports of gitleaks.
            known_before += known.remove(&item.key.clone(), &mut item);
        }
        report.push(name, item);
    };
    let watch = Watch::start(&progress);
    let outcome = std::thread::scope(|scope| -> anyhow::Result<()> {
        if watch.is_seen() && !args.history {
            scope.spawn(|| scan::count(engine.rules(), &sources, &progress));
        }
        let outcome = match (&mut results, sources.as_slice()) {
            _ if args.history => histories(&scan, &sources, &mut add),
            (Some((results, plan)), [source]) => record(&scan, source, results, plan, &watch)
                .and_then(|()| replay(&scan, source, results, args, |item| add(source, item, &ignored))),
            _ => sources.iter().try_for_each(|source| {
                scan.run(source, Bound::Unbounded, std::iter::empty(), |item| {
                    add(source, item, &ignored);
                    Ok(())
                })
            }),
        };
        progress.ended.store(true, Relaxed);
        outcome
    });
    drop(watch);
    outcome?;

    output::write(&report, args.format)?;
    eprintln!(
        "{}, {} read in {:.1} s: {}",
        counted(progress.files.load(Relaxed)),
        HumanBytes(progress.bytes.load(Relaxed)),
        started.elapsed().as_secs_f64(),
        output::verdict(&report, known_before),
    );
    Ok(output::exit_code(&report))
}

/// Each repository on its own.
fn histories(scan: &Scan<'_>, sources: &[Source], add: &mut impl FnMut(&Source, Item, &Ignored)) -> anyhow::Result<()> {
    let (mut all, mut repositories) = (Repositories::default(), Vec::new());
    for source in sources {
        let Source::Folder(folder, _) = source else { anyhow::bail!("--history needs folders with git repositories") };
        repositories.extend(all.of(folder)?);
    }
    let is_one = repositories.len() == 1;
    for repository in repositories {
        let items = match history::scan(scan, &repository) {
            // One that git cannot read does not keep the others from being scanned.
            Err(error) if !is_one => vec![Item { skipped: Some(error.to_string()), ..Item::new(Key::default()) }],
            items => items?,
        };
        let source = Source::Folder(repository.clone(), Filter::new(&repository, &[], false, None)?);
        let ignored = output::read_ignore(scan.key.clone(), Some(&repository))?;
        items.into_iter().for_each(|item| add(&source, item, &ignored));
    }
    Ok(())
}

/// Each folder on its own, then all single files together.
fn sources(args: &ScanArgs) -> anyhow::Result<Vec<Source>> {
    let mut sources = Vec::new();
    let mut files = Vec::new();
    for path in &args.paths {
        if path.as_os_str() == "-" {
            files.push("/dev/stdin".into());
            continue;
        }
        if let Some(address) = Address::parse(path) {
            anyhow::ensure!(!args.gitignore, "--gitignore is for folders, and {address} is a bucket");
            let objects = Objects::open(&address, &args.endpoint.access(), &args.exclude, args.results.as_deref())?;
            sources.push(Source::Bucket(Box::new(objects)));
            continue;
        }
        let is_address = path.to_string_lossy().contains("://");
        anyhow::ensure!(!is_address, "{}: write s3://BUCKET/PATH, and with --endpoint which store", path.display());
        let metadata = std::fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
        if metadata.is_dir() {
            let filter =
                Filter::new(path, &args.exclude, args.gitignore, args.results.as_deref()).context("--exclude")?;
            sources.push(Source::Folder(path.clone(), filter));
        } else {
            files.push(path.clone());
        }
    }
    if !files.is_empty() {
        sources.push(Source::files(&files));
    }
    Ok(sources)
}

/// What decides the results: where the files are, and every option and rule that has a say in what is found.
fn plan(args: &ScanArgs, engine: &Engine) -> anyhow::Result<Plan> {
    let whole = |path: &PathBuf| match Address::parse(path) {
        Some(address) => Ok(address.to_path()),
        None => path.canonicalize(),
    };
    let folder = args.paths.first().map(whole).transpose()?.unwrap_or_default();
    let options = (env!("CARGO_PKG_VERSION"), &args.exclude, args.gitignore, args.ignore_gitleaks_allow);
    Ok(Plan::new(folder.as_os_str().as_bytes(), &format!("{options:?} {}", engine.rules().json)))
}

/// Scans into the results folder, from where an interrupted scan stopped.
fn record(scan: &Scan<'_>, source: &Source, results: &mut Results, plan: &Plan, watch: &Watch) -> anyhow::Result<()> {
    let from = results.begin(plan)?;
    if let Bound::Excluded(last) = &from {
        watch.print(&format!("Resuming after {}", display::plain(&display::path(&source.display_key(last).0))));
    }
    let earlier = results.earlier(plan)?.map_while(Result::ok);
    let mut recorder = Recorder::new(results);
    scan.run(source, from, earlier, |item| recorder.push(item))?;
    Ok(recorder.finish()?)
}

/// Reads the results of the newest run; with `--new` without what the run before it had found.
fn replay(
    scan: &Scan<'_>,
    source: &Source,
    results: &Results,
    args: &ScanArgs,
    mut add: impl FnMut(Item),
) -> anyhow::Result<()> {
    let (newest, before) = results.newest()?;
    let mut before = before.peekable();
    let mut scanner = scan.engine.scanner();
    for item in newest {
        let mut item = item?;
        if args.new && !item.found.is_empty() {
            while before.next_if(|old| old.as_ref().is_ok_and(|old| old.key < item.key)).is_some() {}
            if let Some(old) = before.next_if(|old| old.as_ref().is_ok_and(|old| old.key == item.key)) {
                item.forget(&old?);
            }
        }
        if args.show_secrets && !item.found.is_empty() {
            scan.reveal(&mut scanner, source, &mut item);
        }
        add(item);
    }
    Ok(())
}
