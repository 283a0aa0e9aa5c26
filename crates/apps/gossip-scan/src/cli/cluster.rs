//! `gossip-scan start`, `work` and `report`: one scan on many machines.

use anyhow::Context;
use clap::Args;
use gossip_client::{Client, Options, RunStatus, STALL_LIMIT, Tls};
use indicatif::HumanBytes;
use std::io::{BufWriter, Write};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::runtime::Runtime;

use super::output::{self, INCOMPLETE, NOTHING_SCANNED, OutputArgs, is_content};
use super::watch::{Watch, counted};
use super::{SourceArgs, single_folder, warn};
use crate::bucket::{Address, Bucket};
use crate::cluster::{self, ClusterError, Inputs, RunProgress, ScanSpec, Target, Worker};
use crate::engine::Scratch;
use crate::git::Remote;
use crate::item::{Item, Key};
use crate::page::FORMAT;
use crate::report::{Format, Report, display};
use crate::scan::{ENGINE_VERSION, Limit, Progress, Scan};
use crate::source::history::{self, HistoryOptions, PinnedRepository};
use crate::store::StoreError;

#[derive(Args, Debug)]
pub(crate) struct ClusterArgs {
    /// Nodes to contact; one reachable node is enough. TLS uses the same GOSSIP_TLS_* variables as gossipctl
    #[arg(
        long,
        env = "GOSSIP_ENDPOINTS",
        value_delimiter = ',',
        default_value = "127.0.0.1:7001",
        value_name = "HOST:PORT,…"
    )]
    cluster: Vec<String>,
    /// The namespace for runs
    #[arg(long, env = "GOSSIP_TENANT", default_value = "default")]
    tenant: String,
    /// The name of the scan
    #[arg(long)]
    run: String,
}

impl ClusterArgs {
    /// A runtime for the leases, which must be renewed while all other threads scan.
    fn connect(&self) -> anyhow::Result<(Runtime, Client)> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let connected = Client::connect_tls(self.cluster.clone(), Options::tenant(&self.tenant), Tls::from_env()?);
        let client = runtime.block_on(connected);
        let client = client.with_context(|| format!("--cluster {}", self.cluster.join(",")))?;
        Ok((runtime, client.with_stall_limit(STALL_LIMIT)))
    }

    /// The command line of another subcommand for the same scan.
    fn command(&self, command: &str) -> String {
        let tenant = if self.tenant == "default" { String::new() } else { format!(" --tenant {}", self.tenant) };
        let program = gossip_flags::invocation("gossip-scan");
        format!("{program} {command} --cluster {}{tenant} --run {}", self.cluster.join(","), self.run)
    }

    /// Adds the run name to an error, because a typo in it is the most likely cause.
    fn with_run_name<T>(&self, result: Result<T, ClusterError>) -> anyhow::Result<T> {
        result.with_context(|| format!("--run {}", self.run))
    }
}

#[derive(Args, Debug)]
pub(crate) struct StartArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// A folder that has the same path on each machine, s3://BUCKET/PATH, or with --history any number of git URLs
    #[arg(value_name = "SOURCE", required_unless_present = "repos")]
    paths: Vec<PathBuf>,
    /// Where the results go: a folder that has the same path on each machine, or s3://BUCKET/PATH
    #[arg(long, value_name = "FOLDER")]
    results: PathBuf,
    #[command(flatten)]
    source: SourceArgs,
}

pub(crate) fn start(args: &StartArgs) -> anyhow::Result<ExitCode> {
    let paths = args.source.paths(&args.paths)?;
    let folder = single_folder(&paths);
    let (rules, rules_file) = args.source.rules.read(folder)?;
    let mut access = args.source.access();
    if paths.iter().chain([&args.results]).any(|path| Address::parse(path).is_some()) {
        access = access.resolve()?;
    }
    // The results folder is created last, so that a failed start leaves nothing behind.
    let repositories = if args.source.history { pin(&paths, &args.source)? } else { Vec::new() };
    let target = match &paths[..] {
        _ if args.source.history => {
            Target::History { repositories: repositories.len(), repository_rules: !args.source.rules.is_explicit() }
        }
        [path] => {
            if let Some(address) = Address::parse(path) {
                // Checked once here, so that workers need not list the whole bucket.
                access.sorted_listing =
                    Some(Bucket::open(&address.bucket, &access)?.lists_in_order(&address.prefix())?);
            }
            Target::Source(absolute(path)?)
        }
        _ => anyhow::bail!("a distributed scan requires one folder or bucket, or repositories with --history"),
    };
    let (runtime, client) = args.cluster.connect()?;
    if Remote::parse(&args.results).is_none() {
        std::fs::create_dir_all(&args.results).with_context(|| format!("--results {}", args.results.display()))?;
    }
    let spec = ScanSpec {
        format: FORMAT,
        engine: ENGINE_VERSION,
        target,
        results: absolute(&args.results)?,
        access,
        rules_file: rules_file.and_then(|file| file.canonicalize().ok()),
        exclude: args.source.exclude.clone(),
        gitignore: args.source.gitignore,
        obey_marks: !args.source.ignore_gitleaks_allow,
        archive_depth: args.source.max_archive_depth,
    };
    anyhow::ensure!(spec.target != Target::Source(spec.results.clone()), "--results must differ from the source");
    let ignore_list = folder.map(output::read_ignore_list).transpose()?.flatten().map(|(_, text)| text);
    let inputs = Inputs { rules: &rules, ignore_list: ignore_list.as_deref(), repositories: &repositories };
    args.cluster.with_run_name(runtime.block_on(spec.start(&client, &args.cluster.run, &inputs)))?;
    eprintln!("Scan started. Run this on each machine: {}", args.cluster.command("work"));
    Ok(ExitCode::SUCCESS)
}

fn absolute(path: &Path) -> anyhow::Result<PathBuf> {
    match (Address::parse(path), Remote::parse(path)) {
        (Some(address), _) => Ok(address.to_path()),
        (None, Some(remote)) => anyhow::bail!("{} is not a folder or bucket; git URLs need --history", remote.url()),
        (None, None) => path.canonicalize().with_context(|| format!("cannot read {}", path.display())),
    }
}

fn pin(paths: &[PathBuf], args: &SourceArgs) -> anyhow::Result<Vec<PinnedRepository>> {
    let repositories = history::pin(paths, &HistoryOptions { exclude: args.exclude.clone(), ..Default::default() })?;
    if repositories.iter().any(PinnedRepository::has_credentials) {
        warn("credentials in URLs are not passed to the workers: configure a git credential helper on each worker");
    }
    for repository in &repositories {
        if let Some(error) = repository.error() {
            warn(&format!("{} will be reported as not scanned: {error}", display::path(&repository.name.0)));
        }
    }
    anyhow::ensure!(repositories.iter().any(|repository| repository.error().is_none()), "no repository can be read");
    Ok(repositories)
}

#[derive(Args, Debug)]
pub(crate) struct WorkArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The number of scanning threads [default: one per core, or 16 for a bucket]
    #[arg(long, short = 'j', value_name = "NUMBER")]
    threads: Option<NonZero<usize>>,
    /// How long until a dead worker's shard can be reassigned: seconds, or a time such as 2m
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = seconds)]
    lease: u64,
    /// Limit reads to this many MB per second, to reduce the load on a shared file server
    #[arg(long, value_name = "MB", value_parser = rate)]
    max_rate: Option<f64>,
    /// Enable this planted bug
    #[cfg(feature = "mutants")]
    #[arg(long)]
    mutant: Option<crate::mutants::Mutant>,
}

fn seconds(text: &str) -> Result<u64, String> {
    let seconds = text.parse().ok().or_else(|| Some(humantime::parse_duration(text).ok()?.as_secs()));
    seconds
        .filter(|seconds| (2..=3600).contains(seconds))
        .ok_or_else(|| "must be 2 to 3600 seconds, as in 30 or 2m".into())
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate: &f64| (0.001..=1e6).contains(rate));
    rate.ok_or_else(|| "must be a number from 0.001 to 1000000".into())
}

pub(crate) fn work(args: &WorkArgs) -> anyhow::Result<ExitCode> {
    #[cfg(feature = "mutants")]
    args.mutant.into_iter().for_each(crate::mutants::plant);
    let (runtime, client) = args.cluster.connect()?;
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let worker = Worker {
        // Two containers can have the same hostname and process id.
        name: format!("{}-{}-{:08x}", host.trim(), std::process::id(), rand::random::<u32>()),
        threads: args.threads.map(NonZero::get),
        lease: Duration::from_secs(args.lease),
        limit: args.max_rate.map(|rate| Limit::new(rate * 1e6)),
    };
    let progress = Arc::new(Progress::default());
    let watch = Watch::start(&progress);
    let worked = cluster::work(runtime.handle(), &client, &args.cluster.run, &worker, &progress);
    drop(watch);
    args.cluster.with_run_name(worked)?;
    let files = progress.files.load(Relaxed);
    let bytes = progress.bytes.load(Relaxed);
    eprintln!("The scan has ended. This worker read {}, {}.", counted(files), HumanBytes(bytes));
    eprintln!("The report: {}", args.cluster.command("report"));
    Ok(ExitCode::SUCCESS)
}

#[derive(Args, Debug)]
pub(crate) struct ReportArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
    /// List the scanned files or commits instead, including clean ones: one JSON object on each line
    #[arg(long, conflicts_with_all = ["format", "report_path", "baseline", "show_secrets"])]
    files: bool,
    /// Enable this planted bug
    #[cfg(feature = "mutants")]
    #[arg(long)]
    mutant: Option<crate::mutants::Mutant>,
}

pub(crate) fn report(args: &ReportArgs) -> anyhow::Result<ExitCode> {
    #[cfg(feature = "mutants")]
    args.mutant.into_iter().for_each(crate::mutants::plant);
    let (runtime, client) = args.cluster.connect()?;
    let run = &args.cluster.run;
    let spec = args.cluster.with_run_name(runtime.block_on(ScanSpec::of(&client, run)))?;
    let (progress, items) = runtime.block_on(cluster::read(&client, run, &spec))?;
    if args.files {
        return list_files(progress, items);
    }
    let engine = spec.engine(run)?;
    let key = spec.key(run)?;
    let (root, repositories) = match &spec.target {
        Target::Source(path) => (path.clone(), 0),
        Target::History { repositories, .. } => (std::env::current_dir().unwrap_or_default(), *repositories),
    };
    let report = Report::new(&root, engine.rules().infos());
    let ignore_list = spec.ignore_list(run)?.map(|text| (".gitleaksignore".to_owned(), text));
    let mut collector = args.output.collector(report, &key, ignore_list, "", repositories == 1)?;
    // Secrets are not stored, so showing them requires the source.
    let source = args.output.show_secrets.then(|| spec.source(run)).transpose()?;
    let scan = Scan {
        engine: &engine,
        key: &key,
        keep_text: true,
        keep_context: args.output.format() == Format::Html,
        archive_depth: spec.archive_depth,
        threads: 1,
        limit: None,
        progress: &Progress::default(),
    };
    let mut scratch = Scratch::default();
    let mut entries = 0;
    let mut bytes = 0;
    let mut has_content = false;
    for item in items {
        let mut item = item?;
        has_content |= is_content(&item);
        entries += u64::from(!item.key.0.ends_with(b"\0"));
        bytes += item.bytes;
        if let Some(source) = source.as_ref().filter(|_| item.count_findings() > 0) {
            scan.reveal(&mut scratch, source.as_ref(), &mut item);
        }
        if repositories > 0 { collector.add_history(item) } else { collector.add_file(item.key.clone(), item) }
    }
    let mut report = collector.finish();
    if let Some(reason) = gap(progress, has_content) {
        // Record this in the report too, so that a SARIF or HTML file does not look complete.
        report.push(Key::default(), Item::unscanned(Key::default(), reason));
    }
    args.output.write(&report)?;
    let entries = if repositories > 0 { format!("{entries} commits and tags") } else { counted(entries) };
    eprintln!("{entries}, {}: {}", HumanBytes(bytes), output::summary(&report));
    Ok(args.output.exit_code(&report))
}

/// Why the scan as a whole is incomplete, if it is.
fn gap(progress: RunProgress, has_content: bool) -> Option<String> {
    let open = if progress.open == 1 { "1 shard is open".into() } else { format!("{} shards are open", progress.open) };
    match progress.status {
        RunStatus::Done => (!has_content).then(|| NOTHING_SCANNED.to_owned()),
        RunStatus::Open | RunStatus::Active => {
            Some(format!("The scan has not ended: {open}. These are the findings so far."))
        }
        status @ (RunStatus::Failed | RunStatus::Cancelled) => Some(ClusterError::Stopped(status).to_string()),
    }
}

fn list_files(
    progress: RunProgress,
    items: impl Iterator<Item = Result<Item, StoreError>>,
) -> anyhow::Result<ExitCode> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    let mut is_complete = true;
    let mut has_content = false;
    for item in items {
        let item = item?;
        is_complete &= item.is_complete();
        has_content |= is_content(&item);
        writeln!(out, "{}", serde_json::to_string(&item)?).context("cannot write the list")?;
    }
    out.flush().context("cannot write the list")?;
    if let Some(reason) = gap(progress, has_content) {
        eprintln!("{reason}");
        is_complete = false;
    }
    Ok(ExitCode::from(if is_complete { 0 } else { INCOMPLETE }))
}
