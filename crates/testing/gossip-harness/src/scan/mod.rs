//! Scans by real `gossip-scan` processes, one after another while a load lasts, each of a corpus whose truth is known.
//!
//! The scanners are struck on top of whatever the nemesis does to the nodes. When all faults are over the last scan is driven to its
//! end, and the report of each is read.

mod corpus;
mod crew;
mod outcome;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::history::Value;
use gossip_client::{Client, Error, Options, Tls};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::corpus::{Corpus, RULES};
use self::crew::{Crew, LEASE};
use self::outcome::{output, report, stranded};
use crate::cluster::{Environment, Watchdog};
use crate::power_loss::{self, Disk};
use crate::proxy::Link;
use crate::recorder::Recorder;

/// How fast each scanner reads, in MB a second: then a scan lasts some leases on any machine, and leaves the nodes their time.
const RATE: &str = "0.5";
/// Between two looks at the scanners.
const TICK: Duration = Duration::from_millis(50);
/// Ticks between two changes of files.
const CHANGE: u32 = 6;

/// Whether a planted bug is one of the scanner, and not of the nodes.
pub fn is_of_scanner(mutant: &str) -> bool {
    mutant.starts_with("scan-")
}

/// The scanner that belongs to a node's binary: it lies beside it.
pub fn binary(worker: &Path) -> PathBuf {
    worker.with_file_name("gossip-scan")
}

/// What scans need to know of a run.
#[derive(Debug)]
pub struct Setting {
    /// The scanner.
    pub binary: PathBuf,
    /// A bug to plant in it.
    pub mutant: Option<String>,
    /// Where clients reach the nodes.
    pub endpoints: Vec<String>,
    /// With what clients show who they are, and the same for their processes.
    pub tls: Option<Tls>,
    pub environment: Environment,
    /// The links that they take, if they may be cut.
    pub links: Vec<Arc<Link>>,
    /// Notes truths and reports.
    pub recorder: Recorder,
    /// Under this process.
    pub process: i64,
    /// The seed of corpora and strikes.
    pub seed: u64,
    /// Whether the scanners' results can lose power.
    pub loses_power: bool,
    /// Where results and logs stay.
    pub folder: PathBuf,
}

/// The scans of a run.
#[derive(Debug)]
pub struct Scanning {
    setting: Setting,
    crew: Crew,
    /// By the name of the scan.
    corpora: Vec<(String, Corpus)>,
    /// The newest one is under way.
    is_open: bool,
    /// Why a scan could not be begun, or its scanners not be looked after.
    problem: Option<String>,
    files: tempfile::TempDir,
}

impl Scanning {
    /// Prepares scans; the first one begins with [`Scanning::run`].
    ///
    /// # Errors
    /// No folder could be made, or no `sh` be started.
    pub fn new(setting: Setting) -> Result<Self> {
        let files = tempfile::Builder::new().prefix("gossip-verify-").tempdir().context("making a folder")?;
        std::fs::write(files.path().join("rules.toml"), RULES).context("writing the rules")?;
        let dog = Arc::new(Watchdog::start()?);
        dog.remove_with_us(files.path());
        let Setting { binary, folder, links, recorder, seed, .. } = &setting;
        let mut crew = Crew::new(binary, folder, links.clone(), recorder.clone(), *seed, &dog);
        // Not in the run's folder, whose name may have characters that LD_PRELOAD cannot take.
        crew.disk = setting.loses_power.then(|| Disk::create(&files.path().join("results"))).transpose()?;
        Ok(Self { crew, setting, corpora: Vec::new(), is_open: false, problem: None, files })
    }

    /// Scans until the load is over.
    pub async fn run(mut self, mut over: watch::Receiver<bool>) -> Self {
        for number in 0_u32.. {
            if *over.borrow() {
                break;
            }
            let begun = tokio::select! {
                begun = self.begin(number) => begun,
                _ = over.wait_for(|over| *over) => break,
            };
            let worked = match begun {
                Ok(()) => self.work(&over).await,
                Err(error) => Err(error),
            };
            if let Err(error) = worked {
                // A scan cannot start without a leader. The retry uses a new name, because this scan may be half created.
                self.problem = Some(format!("{error:#}"));
                sleep(TICK).await;
            }
        }
        let calmed = self.crew.calm().await;
        self.problem = calmed.err().map(|error| format!("{error:#}")).or(self.problem);
        self
    }

    fn results(&self) -> PathBuf {
        self.crew.disk.as_ref().map_or_else(|| self.setting.folder.join("scans"), |disk| disk.root().to_owned())
    }

    /// The environment of the processes that write results.
    fn environment(&self) -> Environment {
        let recorder = self.crew.disk.iter().flat_map(|disk| disk.environment(self.setting.mutant.as_deref()));
        self.setting.environment.iter().cloned().chain(recorder).collect()
    }

    /// `gossip-scan COMMAND` for a scan.
    fn arguments(&self, command: &str, scan: &str, more: &[&str]) -> Vec<String> {
        arguments(&self.setting.endpoints, command, scan, more)
    }

    /// With the planted bug.
    fn bugged<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        let compiled = self.setting.mutant.iter().filter(|mutant| power_loss::missing_sync(mutant).is_none());
        let bug = compiled.flat_map(|mutant| ["--mutant", mutant]);
        more.iter().copied().chain(bug).collect()
    }

    async fn begin(&mut self, number: u32) -> Result<()> {
        let name = format!("scan-{number}");
        let (source, results) = (self.files.path().join(&name), self.results());
        let (seed, named, root) = (self.setting.seed, name.clone(), source.clone());
        let corpus = tokio::task::spawn_blocking(move || Corpus::grow(seed, &named, &root)).await?;
        let corpus = corpus.context("making a corpus")?;
        let (rules, source) = (self.files.path().join("rules.toml"), source.display().to_string());
        let (rules, results) = (rules.display().to_string(), results.display().to_string());
        let start = self.arguments("start", &name, &["--rules", &rules, "--results", &results, &source]);
        output(&self.setting.binary, &self.environment(), &start, &[0]).await.context("starting a scan")?;
        let call = self.setting.recorder.invoke(self.setting.process, "plant", Value::map([("scan", name.as_str())]));
        call.ok(|sent| sent.with("files", corpus.truth()));
        let lease = LEASE.as_secs().to_string();
        let more = self.bugged(&["--threads", "1", "--lease", &lease, "--max-rate", RATE]);
        let work = self.arguments("work", &name, &more);
        self.corpora.push((name, corpus));
        self.is_open = true;
        self.crew.begin(&work, &self.environment()).await
    }

    /// Until the scan ends, or the load.
    async fn work(&mut self, over: &watch::Receiver<bool>) -> Result<()> {
        for tick in 1_u32.. {
            if *over.borrow() {
                break;
            }
            if self.crew.tend().await? {
                self.is_open = false;
                break;
            }
            self.crew.strike().await?;
            if let Some((_, corpus)) = self.corpora.last_mut().filter(|_| tick.is_multiple_of(CHANGE)) {
                corpus.change().context("changing a file")?;
            }
            sleep(TICK).await;
        }
        Ok(())
    }

    /// When all faults are over: drives the last scan to its end within `patience`, and reads all reports. Answers what no sound scanner
    /// does, and what kept the harness from its part.
    pub async fn settle(mut self, patience: Duration) -> (Vec<String>, Option<String>) {
        let until = Instant::now() + patience;
        while self.is_open && Instant::now() < until {
            match self.crew.tend().await {
                Ok(has_ended) => self.is_open = !has_ended,
                Err(error) => self.problem = Some(format!("{error:#}")),
            }
            sleep(TICK).await;
        }
        let last_error = self.crew.last_error().filter(|_| self.is_open).map(str::to_owned);
        self.crew.end().await;
        let last = self.corpora.len().saturating_sub(1);
        for (number, (scan, _)) in self.corpora.iter().enumerate() {
            self.read(scan, self.is_open && number == last, last_error.as_deref().filter(|_| number == last)).await;
        }
        // A scan that could not begin while others did is as the faults would have it.
        let problem = self.problem.filter(|_| self.corpora.is_empty());
        (std::mem::take(&mut self.crew.panics), problem)
    }

    /// Notes a scan's report, and which pages it must not have. `last_error`: the last words of its scanners, if it has not ended.
    async fn read(&self, scan: &str, is_open: bool, last_error: Option<&str>) {
        let Setting { recorder, endpoints, tls, process, .. } = &self.setting;
        let pages = self.results().join(scan).join("pages");
        if let Ok(client) = Client::lazy_tls(endpoints.clone(), Options::default(), tls.clone())
            && let Ok(stranded) = stranded(&client, scan, &pages).await
        {
            for page in stranded {
                recorder.nemesis("strand-page", Value::map([("scan", scan), ("page", &page)]), None);
            }
        }
        let call = recorder.invoke(*process, "read-report", Value::map([("scan", scan)]).with("final?", true));
        let Setting { binary, environment, .. } = &self.setting;
        match report(binary, environment, &self.arguments("report", scan, &self.bugged(&[]))).await {
            Ok((scanned, found)) => call.ok(|sent| sent.with("scanned", scanned).with("found", found)),
            Err(error) => {
                let message = [Some(format!("{error:#}")), last_error.map(str::to_owned)];
                let message = message.into_iter().flatten().collect::<Vec<_>>().join("; ");
                let reason = if is_open { "UNFINISHED" } else { "NO_REPORT" }.into();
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

/// Makes a corpus in `folder`, beside the rules for it. Answers the truth about it.
///
/// # Errors
/// What could not be written.
pub fn plant(folder: &Path, scan: &str, seed: u64) -> Result<Value> {
    std::fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
    std::fs::write(folder.join("rules.toml"), RULES).context("writing the rules")?;
    Ok(Corpus::grow(seed, scan, &folder.join(scan)).context("making a corpus")?.truth())
}

/// What came of a scan whose results are in `results`: `:scanned`, `:found`, and `:stranded`, the pages that do not count.
///
/// # Errors
/// There is no whole report.
pub async fn outcome(endpoints: &[String], scan: &str, results: &Path) -> Result<Value> {
    let client = Client::connect_tls(endpoints.to_vec(), Options::default(), Tls::from_env()?).await?;
    let stranded = stranded(&client, scan, &results.join(scan).join("pages")).await?;
    let scanner = binary(&std::env::current_exe()?);
    let (scanned, found) = report(&scanner, &Vec::new(), &arguments(endpoints, "report", scan, &[])).await?;
    Ok(Value::map([("scanned", scanned), ("found", found)]).with("stranded", stranded))
}
