//! `gossip-scan start`, `work` and `report`: one scan on many machines.

use super::{EndpointArgs, RulesArgs, output};
use anyhow::Context;
use clap::Args;
use gossip_client::{Client, Options, Tls};
use gossip_scan::bucket::Address;
use gossip_scan::cluster::{self, ClusterError, Mission, Standing, Worker};
use gossip_scan::engine::Engine;
use gossip_scan::item::Item;
use gossip_scan::report::{Format, Report};
use gossip_scan::scan::{Limit, Own, Progress, Scan};
use gossip_scan::store::StoreError;
use indicatif::HumanBytes;
use std::io::{BufWriter, Write};
use std::num::NonZero;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::runtime::Runtime;

use crate::watch::{Watch, counted};

#[derive(Args, Debug)]
pub(crate) struct ClusterArgs {
    /// Nodes to contact; one reachable node is enough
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
        Ok((runtime, client))
    }

    /// What to type for another command on the same scan.
    fn command(&self, command: &str) -> String {
        let tenant = if self.tenant == "default" { String::new() } else { format!(" --tenant {}", self.tenant) };
        format!("gossip-scan {command} --cluster {}{tenant} --run {}", self.cluster.join(","), self.run)
    }

    /// Names the run in an error: it is what was most likely mistyped.
    fn named<T>(&self, result: Result<T, ClusterError>) -> anyhow::Result<T> {
        result.with_context(|| format!("--run {}", self.run))
    }
}

#[derive(Args, Debug)]
pub(crate) struct StartArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// What to scan: a folder, under the same path on each machine, or s3://BUCKET/PATH
    source: PathBuf,
    /// Where the results go: a folder, under the same path on each machine, or s3://BUCKET/PATH
    #[arg(long, value_name = "FOLDER")]
    results: PathBuf,
    #[command(flatten)]
    endpoint: EndpointArgs,
    #[command(flatten)]
    rules: RulesArgs,
    /// Leave out files and folders, with a pattern as in a .gitignore; can be repeated
    #[arg(long, short = 'x', value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Leave out what git ignores
    #[arg(long)]
    gitignore: bool,
    /// Also report lines that say gitleaks:allow
    #[arg(long)]
    ignore_gitleaks_allow: bool,
}

pub(crate) fn start(args: &StartArgs) -> anyhow::Result<ExitCode> {
    let (rules, _) = args.rules.read(Some(&args.source))?;
    let mut access = args.endpoint.access();
    if [&args.source, &args.results].iter().any(|path| Address::parse(path).is_some()) {
        access = access.here()?;
    }
    let whole = |path: &PathBuf| match Address::parse(path) {
        Some(address) => Ok(address.to_path()),
        None => path.canonicalize().with_context(|| format!("cannot read {}", path.display())),
    };
    // First all that can be wrong: a start that fails leaves no folder behind.
    let source = whole(&args.source)?;
    let (runtime, client) = args.cluster.connect()?;
    if Address::parse(&args.results).is_none() {
        std::fs::create_dir_all(&args.results).with_context(|| format!("--results {}", args.results.display()))?;
    }
    let mission = Mission {
        access,
        source,
        results: whole(&args.results)?,
        exclude: args.exclude.clone(),
        gitignore: args.gitignore,
        obey_marks: !args.ignore_gitleaks_allow,
    };
    anyhow::ensure!(mission.source != mission.results, "--results must differ from the source");
    let ignored =
        output::ignore_file(&args.source).map(std::fs::read).transpose().context("cannot read .gitleaksignore")?;
    args.cluster.named(runtime.block_on(mission.start(&client, &args.cluster.run, &rules, ignored.as_deref())))?;
    eprintln!("Started. Now, on each machine: {}", args.cluster.command("work"));
    Ok(ExitCode::SUCCESS)
}

#[derive(Args, Debug)]
pub(crate) struct WorkArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The number of scanning threads [default: one per core, or 16 for a bucket]
    #[arg(long, short = 'j', value_name = "NUMBER")]
    threads: Option<NonZero<usize>>,
    /// How long a dead worker's part waits for another worker: seconds, or a time such as 2m
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = seconds)]
    lease: u64,
    /// Limit reads to this many MB per second, to spare a shared file server
    #[arg(long, value_name = "MB", value_parser = rate)]
    max_rate: Option<f64>,
    /// Plants a bug
    #[cfg(feature = "mutants")]
    #[arg(long)]
    mutant: Option<gossip_scan::mutants::Mutant>,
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
    args.mutant.into_iter().for_each(gossip_scan::mutants::plant);
    let (runtime, client) = args.cluster.connect()?;
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let worker = Worker {
        // Two containers can share a host's name and a process number.
        name: format!("{}-{}-{:08x}", host.trim(), std::process::id(), rand::random::<u32>()),
        threads: args.threads.map(NonZero::get),
        lease: Duration::from_secs(args.lease),
        limit: args.max_rate.map(|rate| Limit::new(rate * 1e6)),
    };
    let progress = Arc::new(Progress::default());
    let watch = Watch::start(&progress);
    let worked = cluster::work(runtime.handle(), &client, &args.cluster.run, &worker, &progress);
    drop(watch);
    args.cluster.named(worked)?;
    let (files, bytes) = (progress.files.load(Relaxed), progress.bytes.load(Relaxed));
    eprintln!("The scan has ended. This worker read {}, {}.", counted(files), HumanBytes(bytes));
    eprintln!("The report: {}", args.cluster.command("report"));
    Ok(ExitCode::SUCCESS)
}

#[derive(Args, Debug)]
pub(crate) struct ReportArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The report's format
    #[arg(long, short = 'f', value_enum, default_value = "text")]
    format: Format,
    /// Leave out findings of an earlier report: JSON of gitleaks, or JSON lines of this program
    #[arg(long, short = 'b', value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Read the secrets again from the files, and write them into the report
    #[arg(long)]
    show_secrets: bool,
    /// List the files that were scanned instead, clean ones too: one JSON object a line
    #[arg(long, conflicts_with_all = ["format", "baseline", "show_secrets"])]
    files: bool,
    /// Plants a bug
    #[cfg(feature = "mutants")]
    #[arg(long)]
    mutant: Option<gossip_scan::mutants::Mutant>,
}

pub(crate) fn report(args: &ReportArgs) -> anyhow::Result<ExitCode> {
    #[cfg(feature = "mutants")]
    args.mutant.into_iter().for_each(gossip_scan::mutants::plant);
    let (runtime, client) = args.cluster.connect()?;
    let run = &args.cluster.run;
    let mission = args.cluster.named(runtime.block_on(Mission::of(&client, run)))?;
    if args.files {
        let (standing, items) = runtime.block_on(cluster::read(&client, run, &mission))?;
        return files(standing, items);
    }
    let engine = Engine::new(mission.rules(run)?, mission.obey_marks)?;
    let key = mission.key(run)?;
    let mut known = output::read_baseline_and_ignore(key.clone(), args.baseline.as_deref(), None)?;
    if let Some(ignored) = mission.ignored(run)? {
        // The start has named its odd lines.
        known.read_ignore_text(&ignored).context(".gitleaksignore")?;
    }
    let mut report = Report::new(&mission.source, engine.rules().infos());
    let (standing, items) = runtime.block_on(cluster::read(&client, run, &mission))?;
    let source = args.show_secrets.then(|| mission.source()).transpose()?;
    let (own, progress) = (Own::default(), Progress::default());
    let (engine, key) = (&engine, &key);
    let scan = Scan { engine, own: &own, key, keep_text: true, threads: 1, limit: None, progress: &progress };
    let mut scanner = engine.scanner();
    let (mut files, mut bytes, mut known_before) = (0, 0, 0);
    for item in items {
        let mut item = item?;
        (files, bytes) = (files + 1, bytes + item.bytes);
        known_before += known.remove(&item.key.clone(), &mut item);
        if let Some(source) = source.as_ref().filter(|_| !item.found.is_empty()) {
            scan.reveal(&mut scanner, source, &mut item);
        }
        report.push(item.key.clone(), item);
    }
    output::write(&report, args.format)?;
    eprintln!("{}, {}: {}", counted(files), HumanBytes(bytes), output::verdict(&report, known_before));
    Ok(if has_ended(standing) { output::exit_code(&report) } else { ExitCode::from(2) })
}

fn has_ended(standing: Standing) -> bool {
    if !standing.ended {
        let open =
            if standing.open == 1 { "1 part is open".into() } else { format!("{} parts are open", standing.open) };
        eprintln!("The scan has not ended: {open}. This is what has been found so far.");
    }
    standing.ended
}

/// Writes down which files were scanned, with what the results have of each.
fn files(standing: Standing, items: impl Iterator<Item = Result<Item, StoreError>>) -> anyhow::Result<ExitCode> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    let mut all_read = true;
    for item in items {
        let item = item?;
        all_read &= item.skipped.is_none();
        writeln!(out, "{}", serde_json::to_string(&item)?).context("cannot write the list")?;
    }
    out.flush().context("cannot write the list")?;
    Ok(ExitCode::from(if has_ended(standing) && all_read { 0 } else { 2 }))
}
