//! `gossip-scan PATH...`: a scan on this machine.

use anyhow::Context;
use clap::Args;
use indicatif::HumanBytes;
use std::collections::HashSet;
use std::ffi::OsStr;
use std::num::NonZero;
use std::ops::Bound;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use super::output::{self, NOTHING_SCANNED, OutputArgs, is_content};
use super::watch::{Watch, counted};
use super::{SourceArgs, single_folder};
use crate::engine::{Engine, Scratch};
use crate::git::{Remote, Selection};
use crate::item::{Item, Key, SecretKey};
use crate::report::{Format, Report, display};
use crate::results::{Plan, Recorder, Results};
use crate::scan::{self, Progress, Remaining, Scan};
use crate::source::folder::{Files, OwnFiles};
use crate::source::history::{self, History, HistoryOptions, PinnedRepository, RULES_FILE};
use crate::source::{self, KeyRange, Options, Source};

#[derive(Args, Debug)]
pub(crate) struct ScanArgs {
    /// Folders, files, buckets (s3://BUCKET/PATH), git URLs with --history, or - for standard input [default: .]
    #[arg(value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    source: SourceArgs,
    /// Scan only the commits in this range, such as origin/main..HEAD; implies --history
    #[arg(long, value_name = "RANGE", conflicts_with = "gitignore")]
    range: Option<String>,
    /// Select commits with options of git log, as in gitleaks; implies --history
    #[arg(long, value_name = "OPTIONS", allow_hyphen_values = true, conflicts_with_all = ["range", "gitignore"])]
    log_opts: Option<String>,
    /// Scan the changes in git's index, and report only the secrets that they add
    #[arg(long, conflicts_with_all = ["history", "range", "log_opts", "gitignore", "results"])]
    staged: bool,
    /// For the pre-commit framework: like --staged during git commit, and otherwise scans the given files in full
    #[arg(long, conflicts_with_all = ["staged", "history", "range", "log_opts", "gitignore", "results"])]
    pre_commit: bool,
    #[command(flatten)]
    output: OutputArgs,
    /// Keep results in this folder or s3://BUCKET/PATH: an interrupted scan resumes, and unchanged files are skipped
    #[arg(long, value_name = "FOLDER")]
    results: Option<PathBuf>,
    /// Report only findings that are new since the last scan into --results that wrote its report
    #[arg(long, requires = "results")]
    new: bool,
    /// The number of scanning threads [default: one per core, or 16 for a bucket]
    #[arg(long, short = 'j', value_name = "NUMBER")]
    threads: Option<NonZero<usize>>,
}

impl ScanArgs {
    /// Chooses what `--pre-commit` scans. The framework passes the staged files in a commit, and all with `--all-files`.
    fn resolve_pre_commit(&mut self) -> anyhow::Result<()> {
        let excluded = source::exclusions(&self.source.exclude)?;
        // A pattern can match only a relative path.
        self.paths.retain(|path| path.has_root() || !excluded.matched_path_or_any_parents(path, false).is_ignore());
        // git sets this variable for its hooks.
        let is_commit = std::env::var_os("GIT_INDEX_FILE").is_some();
        if is_commit || self.paths.is_empty() {
            self.staged = true;
            self.paths.clear();
        }
        Ok(())
    }

    /// The part of each repository to scan. `None` for a scan of files.
    fn selection(&self) -> anyhow::Result<Option<Selection>> {
        if let Some(text) = &self.log_opts {
            let options = shlex::split(text).context("--log-opts has an unclosed quote")?;
            return Ok(Some(if options.is_empty() { Selection::All } else { Selection::LogOptions(options) }));
        }
        let range = self.range.clone().map(Selection::Range);
        Ok(range.or(self.staged.then_some(Selection::Staged)).or(self.source.history.then_some(Selection::All)))
    }
}

pub(crate) fn run(mut args: ScanArgs) -> anyhow::Result<ExitCode> {
    let started = Instant::now();
    if args.pre_commit {
        args.resolve_pre_commit()?;
    }
    let args = &args;
    let mut paths = args.source.paths(&args.paths)?;
    paths.extend(paths.is_empty().then(|| ".".into()));
    args.output.check_inputs(&paths)?;
    let is_gitleaks_command = ["git", "dir", "detect", "protect"].iter().any(|command| paths[0] == Path::new(command));
    anyhow::ensure!(
        !is_gitleaks_command || paths[0].exists(),
        "cannot read {}: gitleaks subcommands are not supported; use PATH, --history PATH or --staged",
        paths[0].display()
    );
    let folder = if args.pre_commit { Some(Path::new(".")) } else { single_folder(&paths) };
    let selection = args.selection()?;
    let is_history = selection.is_some();
    anyhow::ensure!(
        args.results.is_none()
            || is_history
            || matches!(&paths[..], [one] if one.is_dir() || Remote::parse(one).is_some()),
        "--results needs one folder or bucket to scan"
    );
    let options = selection.clone().map(|selection| history_options(args, selection));
    let (loaded, pinned) = std::thread::scope(|scope| {
        // Compiling the rules and running git take similar times, which matters in a pre-commit hook.
        let staged = options.as_ref().filter(|_| args.staged);
        let pinning = staged.map(|options| scope.spawn(|| history::pin(&paths, options)));
        let loaded = load_engine(args, folder);
        (loaded, pinning.map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))))
    });
    let (engine, rules_file) = loaded?;
    let has_rules_file = rules_file.is_some();
    let mut own_files = OwnFiles::default();
    args.output.own_files().chain(rules_file.as_deref()).for_each(|file| own_files.add(file));
    let open_results = |path| Results::open(path, &args.source.access());
    let mut results = args.results.as_deref().map(open_results).transpose().context("--results")?;
    let key = results.as_ref().map_or_else(|| SecretKey::new(rand::random()), |results| results.key().clone());
    let mut working_folder = PathBuf::new();
    let (sources, repositories) = match options {
        Some(options) => {
            let repositories = pinned.unwrap_or_else(|| history::pin(&paths, &options))?;
            let count = repositories.len();
            working_folder.extend(repositories.first().and_then(PinnedRepository::working_folder));
            let history = History::new(repositories, HistoryOptions { default_rules_file: rules_file, ..options })?;
            (vec![Box::new(history) as Box<dyn Source>], count)
        }
        None => (open_files(args, &paths, &own_files)?, 0),
    };
    let current = std::env::current_dir().unwrap_or_default();
    let root = current.ancestors().nth(working_folder.components().count()).unwrap_or(&current);
    let report = Report::new(root, engine.rules().infos());
    let working_folder = display::path(working_folder.as_os_str().as_encoded_bytes());
    let ignore_list = folder.filter(|_| working_folder.is_empty()).map(output::read_ignore_list).transpose()?.flatten();
    let mut collector = args.output.collector(report, &key, ignore_list, &working_folder, repositories == 1)?;
    if has_rules_file
        && !working_folder.is_empty()
        && !args.source.rules.is_explicit()
        && root.join(RULES_FILE).is_file()
    {
        collector.warn(format!("the top folder's {RULES_FILE} applies: to use this folder's, run --staged ."));
    }
    let progress = Arc::new(Progress::default());
    let scan = Scan {
        engine: &engine,
        key: &key,
        keep_text: args.output.show_secrets,
        keep_context: args.output.format() == Format::Html,
        archive_depth: args.source.max_archive_depth,
        threads: args.threads.map(NonZero::get).or(sources.iter().map(|source| source.threads()).max()).unwrap_or(1),
        limit: None,
        progress: &progress,
    };

    let mut seen = HashSet::new();
    // A source with nothing to scan is a mistake, but a commit or a range with nothing to scan is normal.
    let is_change = args.pre_commit || selection.as_ref().is_some_and(|selection| *selection != Selection::All);
    let mut empty = Vec::new();
    let mut add = |source: &dyn Source, item: Item| {
        if is_history {
            collector.add_history(item);
        } else if !item.is_clean() && (paths.len() == 1 || seen.insert(source.canonical_key(&item.key))) {
            // The check above ensures that a file under two of the given paths is reported only once.
            collector.add_file(source.display_key(&item.key), item);
        }
    };
    let watch = Watch::start(&progress);
    let outcome = std::thread::scope(|scope| -> anyhow::Result<()> {
        if watch.is_seen() && !is_history {
            scope.spawn(|| scan::count(engine.rules(), &sources, &progress));
        }
        let outcome = sources.iter().map(Box::as_ref).try_for_each(|source| {
            let mut has_content = false;
            let mut add = |source: &dyn Source, mut item: Item| {
                has_content = has_content || is_content(&item) && !own_files.contains(&path_of(source, &item));
                if is_empty_stream(source, &item) {
                    item.skipped = Some(NOTHING_SCANNED.to_owned());
                }
                add(source, item);
            };
            let outcome = match &mut results {
                Some(results) => {
                    record(&scan, source, results, &plan(args, &engine, source, selection.as_ref()), &watch)?;
                    replay(&scan, source, results, args.new, |item| add(source, item))
                }
                None => scan.run(source, &Remaining::new(KeyRange::ALL), std::iter::empty(), |item| {
                    add(source, item);
                    Ok(())
                }),
            };
            empty.extend((!has_content && !is_change).then(|| source.name()));
            outcome
        });
        progress.ended.store(true, Relaxed);
        outcome
    });
    drop(watch);
    outcome?;

    let mut report = collector.finish();
    for name in empty {
        report.push(name, Item::unscanned(Key::default(), NOTHING_SCANNED.to_owned()));
    }
    args.output.write(&report)?;
    if !working_folder.is_empty() && report.findings().next().is_some() {
        eprintln!("Paths are relative to {}: use the .gitleaksignore there.", display::plain(&root.to_string_lossy()));
    }
    results.as_mut().map(Results::mark_reported).transpose()?;
    eprintln!(
        "{}, {} read in {:.1} s: {}",
        counted(progress.files.load(Relaxed)),
        HumanBytes(progress.bytes.load(Relaxed)),
        started.elapsed().as_secs_f64(),
        output::summary(&report),
    );
    // The process is about to exit, and freeing the rules would take a noticeable part of a pre-commit scan.
    std::mem::forget(engine);
    Ok(args.output.exit_code(&report))
}

fn path_of(source: &dyn Source, item: &Item) -> PathBuf {
    OsStr::from_bytes(&source.canonical_key(&item.key).0).into()
}

/// Whether an item is a pipe or device that gave no data, as when the command before the pipe has failed.
fn is_empty_stream(source: &dyn Source, item: &Item) -> bool {
    let is_stream = || path_of(source, item).metadata().is_ok_and(|found| !found.is_file());
    item.key.is_file() && item.bytes == 0 && item.is_clean() && is_stream()
}

/// The compiled rules, and the file that they come from.
fn load_engine(args: &ScanArgs, folder: Option<&Path>) -> anyhow::Result<(Engine, Option<PathBuf>)> {
    let (rules, file) = args.source.rules.read(folder)?;
    Ok((Engine::new(rules, !args.source.ignore_gitleaks_allow)?, file))
}

fn history_options(args: &ScanArgs, selection: Selection) -> HistoryOptions {
    HistoryOptions {
        selection,
        from_top_folder: args.staged && args.paths.is_empty() && args.source.repos.is_none(),
        exclude: args.source.exclude.clone(),
        repository_rules: !args.source.rules.is_explicit(),
        default_rules_file: None,
        obey_marks: !args.source.ignore_gitleaks_allow,
    }
}

/// One source for each folder or bucket, followed by one for all individual files.
fn open_files(args: &ScanArgs, paths: &[PathBuf], own_files: &OwnFiles) -> anyhow::Result<Vec<Box<dyn Source>>> {
    let options = Options {
        exclude: args.source.exclude.clone(),
        gitignore: args.source.gitignore,
        results: args.results.clone(),
        access: args.source.access(),
        own_files: own_files.clone(),
        ..Options::default()
    };
    let mut sources = Vec::new();
    let mut files = Vec::new();
    for path in paths {
        if path.as_os_str() == "-" {
            files.push("/dev/stdin".into());
        } else if Remote::parse(path).is_some()
            || path.metadata().with_context(|| format!("cannot read {}", path.display()))?.is_dir()
        {
            sources.push(source::open(path, &options)?);
        } else {
            files.push(path.clone());
        }
    }
    if !files.is_empty() {
        sources.push(Box::new(Files::new(&files, &options)));
    }
    Ok(sources)
}

/// The source, and every option and rule that affects the findings.
fn plan(args: &ScanArgs, engine: &Engine, source: &dyn Source, selection: Option<&Selection>) -> Plan {
    let SourceArgs { exclude, gitignore, ignore_gitleaks_allow, max_archive_depth, .. } = &args.source;
    // Only `--log-opts` can change how a commit is compared with its parents; other ways to select commits cannot.
    let log_options = selection.filter(|selection| matches!(selection, Selection::LogOptions(_)));
    let options = (exclude, gitignore, ignore_gitleaks_allow, max_archive_depth, source.rule_prefix(), log_options);
    let policy = format!("{} {options:?} {}", env!("CARGO_PKG_VERSION"), engine.rules().json());
    Plan::new(source.name(), &policy, source.snapshot())
}

/// Scans and stores the results, resuming an interrupted scan if there is one.
fn record(
    scan: &Scan<'_>,
    source: &dyn Source,
    results: &mut Results,
    plan: &Plan,
    watch: &Watch,
) -> anyhow::Result<()> {
    let start = results.begin(plan)?;
    if let Bound::Excluded(last) = &start {
        watch.print(&format!("Resuming after {}", display::plain(&display::path(&source.display_key(last).0))));
    }
    let earlier = results.earlier(plan)?;
    let mut recorder = Recorder::new(results);
    let scan = Scan { keep_text: false, keep_context: false, ..*scan };
    scan.run(source, &Remaining::new(KeyRange { start, end: None }), earlier, |item| recorder.push(item))?;
    Ok(recorder.finish()?)
}

/// Reads the items of the newest run. `only_new` omits the findings of the run before it.
fn replay(
    scan: &Scan<'_>,
    source: &dyn Source,
    results: &Results,
    only_new: bool,
    mut add: impl FnMut(Item),
) -> anyhow::Result<()> {
    let (newest, before) = results.newest()?;
    let mut before = before.peekable();
    let mut scratch = Scratch::default();
    for item in newest {
        let mut item = item?;
        if only_new && item.count_findings() > 0 {
            while before.next_if(|old| old.as_ref().is_ok_and(|old| old.key < item.key)).is_some() {}
            if let Some(old) = before.next_if(|old| old.as_ref().is_ok_and(|old| old.key == item.key)) {
                item.forget(&old?);
            }
        }
        if (scan.keep_text || scan.keep_context) && item.count_findings() > 0 {
            scan.reveal(&mut scratch, source, &mut item);
        }
        add(item);
    }
    Ok(())
}
