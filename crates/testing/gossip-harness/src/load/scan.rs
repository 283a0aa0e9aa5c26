//! Runs distributed scans with real `gossip-scan` processes, one after another, on corpora with known secrets.
//!
//! Scans alternate between a folder and git repositories. The scanners get their own faults, in addition to those that
//! the nemesis injects into the nodes. After all faults, the last scan is completed and every report is read.
//! If no scan has left an uncommitted page, one more runs on the healthy cluster.

mod corpus;
mod outcome;
mod repositories;
pub(super) mod workers;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::history::Value;
use gossip_client::{Client, Error, Options, Tls};
use gossip_programs::link::Link;
use gossip_testkit::record::finding::Finding;
use gossip_testkit::record::recorder::Recorder;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::corpus::{Corpus, RULES};
use self::outcome::{output, report, stranded};
use self::workers::{LEASE, Workers};
use crate::cluster::{Environment, Watchdog};
use crate::faults::power_loss::{self, Disk};

/// Each scanner's read rate in MB/s.
/// At this rate a scan takes several lease durations on any machine, and uses little CPU.
const RATE: &str = "0.5";
/// How often the scanners are checked.
const TICK: Duration = Duration::from_millis(50);
/// The number of ticks between two changes to the source.
const CHANGE: u32 = 6;

/// The scanner in the same folder as a node's binary.
pub fn binary(worker: &Path) -> PathBuf {
    worker.with_file_name("gossip-scan")
}

/// The run settings used by the scans.
#[derive(Debug)]
pub struct ScanSettings {
    /// The path of `gossip-scan`.
    pub binary: PathBuf,
    /// A bug to plant in the scanner.
    pub mutant: Option<String>,
    /// Where clients reach the nodes.
    pub endpoints: Vec<String>,
    /// The TLS identity of clients. `environment` passes it to their processes.
    pub tls: Option<Tls>,
    pub environment: Environment,
    /// The clients' links to the nodes, if they may be disconnected.
    pub links: Vec<Arc<Link>>,
    /// Records the planted secrets and the reports.
    pub recorder: Recorder,
    /// The process number under which the secrets and reports are recorded.
    pub process: i64,
    /// The seed of corpora and faults.
    pub seed: u64,
    /// Whether the disk with the scanners' results can lose power.
    pub loses_power: bool,
    /// The folder for results and logs.
    pub folder: PathBuf,
}

/// The scans of a run.
#[derive(Debug)]
pub struct Scanning {
    setting: ScanSettings,
    workers: Workers,
    /// Each scan's name and corpus.
    corpora: Vec<(String, Corpus)>,
    /// The number in the next scan's name.
    next_number: u32,
    /// Whether the newest scan is still running.
    is_running: bool,
    files: tempfile::TempDir,
}

impl Scanning {
    /// Prepares scans; the first one begins with [`Scanning::run`].
    ///
    /// # Errors
    /// If a folder cannot be created or `sh` cannot start.
    pub fn new(setting: ScanSettings) -> Result<Self> {
        let files = tempfile::Builder::new().prefix("gossip-verify-").tempdir().context("creating a folder")?;
        std::fs::write(files.path().join("rules.toml"), RULES).context("writing the rules")?;
        let watchdog = Arc::new(Watchdog::start()?);
        watchdog.remove_with_us(files.path());
        let ScanSettings { binary, folder, links, recorder, seed, .. } = &setting;
        let mut workers = Workers::new(binary, folder, links.clone(), recorder.clone(), *seed, &watchdog);
        // The disk is outside the run's folder, whose name may contain characters that LD_PRELOAD does not accept.
        workers.disk = setting.loses_power.then(|| Disk::create(&files.path().join("results"))).transpose()?;
        Ok(Self { workers, setting, corpora: Vec::new(), next_number: 0, is_running: false, files })
    }

    /// Scans until the load is over.
    pub async fn run(mut self, mut load_ended: watch::Receiver<bool>) -> Self {
        while !*load_ended.borrow() {
            let started = tokio::select! {
                started = self.start() => started,
                _ = load_ended.wait_for(|ended| *ended) => break,
            };
            let worked = match started {
                Ok(()) => self.work(|| *load_ended.borrow()).await,
                Err(error) => Err(error),
            };
            if let Err(error) = worked {
                // A scan cannot start without a leader.
                // The retry uses a new name, because this scan may be partially created.
                tracing::debug!("retrying the scan: {error:#}");
                sleep(TICK).await;
            }
        }
        if let Err(error) = self.workers.heal().await {
            tracing::warn!("ending the scanners' faults: {error:#}");
        }
        self
    }

    fn results(&self) -> PathBuf {
        self.workers.disk.as_ref().map_or_else(|| self.setting.folder.join("scans"), |disk| disk.root().to_owned())
    }

    /// The environment of the processes that write results.
    fn environment(&self) -> Environment {
        let recorder = self.workers.disk.iter().flat_map(|disk| disk.environment(self.setting.mutant.as_deref()));
        // A killed worker leaves its temporary clones behind.
        let temporary = ("TMPDIR", self.files.path().to_owned());
        self.setting.environment.iter().cloned().chain(recorder).chain([temporary]).collect()
    }

    /// `gossip-scan COMMAND` for a scan.
    fn arguments(&self, command: &str, scan: &str, more: &[&str]) -> Vec<String> {
        arguments(&self.setting.endpoints, command, scan, more)
    }

    /// Adds the flag for the planted bug.
    fn with_mutant<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        let compiled = self.setting.mutant.iter().filter(|mutant| power_loss::missing_sync(mutant).is_none());
        let bug = compiled.flat_map(|mutant| ["--mutant", mutant]);
        more.iter().copied().chain(bug).collect()
    }

    async fn start(&mut self) -> Result<()> {
        let number = self.next_number;
        self.next_number += 1;

        let name = format!("scan-{number}");
        let root = self.files.path().join(&name);
        let seed = self.setting.seed;
        // The seed selects whether the first scan uses git or a folder, so that short runs cover both.
        // Some planted bugs affect only folders.
        let starts_with_git = self.setting.mutant.is_none() && seed % 2 == 1;
        let generate =
            if number.is_multiple_of(2) == starts_with_git { repositories::generate } else { Corpus::generate };
        let scan = name.clone();
        let corpus = tokio::task::spawn_blocking(move || generate(seed, &scan, &root)).await?;
        let corpus = corpus.context("creating a corpus")?;
        let rules = self.files.path().join("rules.toml").display().to_string();
        let results = self.results().display().to_string();
        let mut start = self.arguments("start", &name, &["--rules", &rules, "--results", &results]);
        start.extend_from_slice(&corpus.source);
        output(&self.setting.binary, &self.environment(), &start, &[0]).await.context("starting a scan")?;
        let call = self.setting.recorder.invoke(self.setting.process, "plant", Value::map([("scan", name.as_str())]));
        call.ok(|sent| sent.with("files", corpus.truth()));
        let lease = LEASE.as_secs().to_string();
        let more = self.with_mutant(&["--threads", "1", "--lease", &lease, "--max-rate", RATE]);
        let work = self.arguments("work", &name, &more);
        self.corpora.push((name, corpus));
        self.is_running = true;
        self.workers.start(&work, &self.environment()).await
    }

    /// Injects faults until the scan ends, or `must_stop` is true.
    async fn work(&mut self, must_stop: impl Fn() -> bool) -> Result<()> {
        for tick in 1_u32.. {
            if must_stop() {
                break;
            }
            if self.workers.supervise().await? {
                self.is_running = false;
                break;
            }
            self.workers.inject_fault().await?;
            if let Some((_, corpus)) = self.corpora.last_mut().filter(|_| tick.is_multiple_of(CHANGE)) {
                corpus.change().context("changing the source")?;
            }
            sleep(TICK).await;
        }
        Ok(())
    }

    /// After all faults, waits up to `timeout` for the last scan and reads all reports.
    ///
    /// Returns the scanners' panics, and the harness's own error if the additional scan could not run.
    pub async fn settle(mut self, timeout: Duration) -> (Vec<Finding>, Option<String>) {
        let stranded_pages = self.finish_and_read(0, timeout).await;

        // The nemesis can keep the scanners from working whenever their own faults hit them.
        let needs_another = stranded_pages == 0 && !self.is_running;
        let additional = if needs_another { self.scan_once_more(timeout).await } else { Ok(()) };
        let problem = additional.err().map(|error| format!("the additional scan: {error:#}"));
        (std::mem::take(&mut self.workers.panics), problem)
    }

    async fn scan_once_more(&mut self, timeout: Duration) -> Result<()> {
        let already_read = self.corpora.len();
        let until = Instant::now() + timeout;
        self.start().await?;
        self.work(|| Instant::now() >= until).await?;
        self.workers.heal().await?;
        self.finish_and_read(already_read, timeout).await;
        Ok(())
    }

    /// Waits for the running scan, and reads all but the first `skip` reports. Returns the number of uncommitted pages.
    async fn finish_and_read(&mut self, skip: usize, timeout: Duration) -> usize {
        let until = Instant::now() + timeout;
        while self.is_running && Instant::now() < until {
            match self.workers.supervise().await {
                Ok(has_ended) => self.is_running = !has_ended,
                Err(error) => tracing::warn!("supervising the scanners: {error:#}"),
            }
            sleep(TICK).await;
        }
        let last_error = self.workers.last_error().filter(|_| self.is_running).map(str::to_owned);
        self.workers.kill_all().await;
        let last = self.corpora.len().saturating_sub(1);
        let mut stranded_pages = 0;
        for (number, (scan, _)) in self.corpora.iter().enumerate().skip(skip) {
            stranded_pages += self.record_stranded(scan).await.unwrap_or(0);
            self.read(scan, self.is_running && number == last, last_error.as_deref().filter(|_| number == last)).await;
        }
        stranded_pages
    }

    /// Records a scan's uncommitted pages, and returns their number.
    async fn record_stranded(&self, scan: &str) -> Result<usize> {
        let ScanSettings { recorder, endpoints, tls, .. } = &self.setting;
        let client = Client::lazy_tls(endpoints.clone(), Options::default(), tls.clone())?;
        let pages = stranded(&client, scan, &self.results().join(scan).join("pages")).await?;
        for page in &pages {
            recorder.nemesis("strand-page", Value::map([("scan", scan), ("page", page)]), None);
        }
        Ok(pages.len())
    }

    /// Records a scan's report. `last_error` may explain why the scan did not finish.
    async fn read(&self, scan: &str, is_running: bool, last_error: Option<&str>) {
        let ScanSettings { binary, environment, recorder, process, .. } = &self.setting;
        let call = recorder.invoke(*process, "read-report", Value::map([("scan", scan)]).with("final?", true));
        match report(binary, environment, &self.arguments("report", scan, &self.with_mutant(&[]))).await {
            Ok((scanned, found)) => call.ok(|sent| sent.with("scanned", scanned).with("found", found)),
            Err(error) => {
                let message = [Some(format!("{error:#}")), last_error.map(str::to_owned)];
                let message = message.into_iter().flatten().collect::<Vec<_>>().join("; ");
                let reason = if is_running { "UNFINISHED" } else { "NO_REPORT" }.into();
                let metadata = BTreeMap::new();
                call.failed(&Error { reason, definite: true, retry_after: None, metadata, message });
            }
        }
    }
}

fn arguments(endpoints: &[String], command: &str, scan: &str, more: &[&str]) -> Vec<String> {
    let endpoints = endpoints.join(",");
    let common = [command, "--cluster", &endpoints, "--tenant", "default", "--run", scan];
    common.iter().chain(more).map(|&word| word.to_owned()).collect()
}

/// Creates a corpus of files and its rules in `folder`. Returns the expected findings.
///
/// # Errors
/// If a file cannot be written.
pub fn plant(folder: &Path, scan: &str, seed: u64) -> Result<Value> {
    std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    std::fs::write(folder.join("rules.toml"), RULES).context("writing the rules")?;
    Ok(Corpus::generate(seed, scan, &folder.join(scan)).context("creating a corpus")?.truth())
}

/// The outcome of a scan: `:scanned`, `:found`, and `:stranded`, which lists the uncommitted pages.
///
/// # Errors
/// If there is no complete report.
pub async fn outcome(endpoints: &[String], scan: &str, results: &Path) -> Result<Value> {
    let client = Client::connect_tls(endpoints.to_vec(), Options::default(), Tls::from_env()?).await?;
    let stranded = stranded(&client, scan, &results.join(scan).join("pages")).await?;
    let scanner = binary(&std::env::current_exe()?);
    let (scanned, found) = report(&scanner, &Vec::new(), &arguments(endpoints, "report", scan, &[])).await?;
    Ok(Value::map([("scanned", scanned), ("found", found)]).with("stranded", stranded))
}
