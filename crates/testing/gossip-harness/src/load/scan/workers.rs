//! The `gossip-scan work` processes, which are killed, paused past their leases, and disconnected from the nodes.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use gossip_check::history::Value;
use gossip_programs::link::{Link, LinkState, Rule};
use gossip_testkit::record::finding::{Finding, LoadCheck};
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::rng::Stream;
use gossip_testkit::schedule::node_name;

use crate::cluster::{Environment, Process, Watchdog};
use crate::faults::power_loss::Disk;

/// The lease duration of a shard.
pub(super) const LEASE: Duration = Duration::from_secs(2);
/// Enough workers that one waits for a shard while a fault hits another.
const WORKERS: usize = 3;
/// The delay before a scanner that exited is restarted.
const RESTART: Duration = Duration::from_millis(500);
/// A panic's exit code.
const PANIC: i32 = 101;

/// A finding if this exit code is that of a panic.
pub(crate) fn panic(code: Option<i32>, message: &str) -> Option<Finding> {
    (code == Some(PANIC)).then(|| Finding::of(LoadCheck::NoScannerPanic, message.into()))
}

#[derive(Debug)]
struct Worker {
    name: String,
    process: Process,
    /// When to restart or resume the scanner.
    recovers_at: Option<Instant>,
}

/// All scanners of a run.
#[derive(Debug)]
pub(super) struct Workers {
    workers: Vec<Worker>,
    /// The links from all clients to the nodes. Empty if the nemesis controls them.
    links: Vec<Arc<Link>>,
    /// The disk with the scanners' results, if it can lose power.
    pub(super) disk: Option<Disk>,
    /// The scanners are disconnected from the nodes until this time.
    cut: Option<Instant>,
    next_fault: Instant,
    /// Whether no fault has hit a scanner since the scan began.
    is_fresh: bool,
    random: Stream,
    recorder: Recorder,
    /// The last message of the scanner that most recently exited.
    last_error: Option<String>,
    /// The messages of scanners that panicked.
    pub(super) panics: Vec<Finding>,
}

impl Workers {
    pub(super) fn new(
        binary: &std::path::Path,
        logs: &std::path::Path,
        links: Vec<Arc<Link>>,
        recorder: Recorder,
        seed: u64,
        watchdog: &Arc<Watchdog>,
    ) -> Self {
        let worker = |number: usize| {
            let name = format!("s{}", number + 1);
            let log: PathBuf = logs.join(format!("{name}.log"));
            let process = Process::new(name.clone(), binary.to_owned(), Vec::new(), log, Arc::clone(watchdog));
            Worker { name, process, recovers_at: None }
        };
        Self {
            workers: (0..WORKERS).map(worker).collect(),
            links,
            disk: None,
            cut: None,
            next_fault: Instant::now(),
            is_fresh: true,
            random: Stream::new(seed, "strikes"),
            recorder,
            last_error: None,
            panics: Vec::new(),
        }
    }

    /// Restarts all workers for another scan.
    pub(super) async fn start(&mut self, arguments: &[String], environment: &Environment) -> Result<()> {
        self.kill_all().await;
        self.last_error = None;
        for worker in &mut self.workers {
            worker.process.set_arguments(arguments.to_vec());
            worker.process.set_environment(environment.clone());
            worker.process.start()?;
        }
        self.next_fault = Instant::now() + self.interval();
        self.is_fresh = true;
        Ok(())
    }

    /// The time between two faults.
    fn interval(&mut self) -> Duration {
        Duration::from_millis(self.random.between(500, 2_000))
    }

    /// A duration that exceeds a lease.
    fn past_a_lease(&mut self) -> Duration {
        LEASE.mul_f64(self.random.between(125, 200) as f64 / 100.0)
    }

    /// Supervises all scanners. Returns whether the scan has ended.
    pub(super) async fn supervise(&mut self) -> Result<bool> {
        let now = Instant::now();
        let mut has_ended = false;
        for worker in &mut self.workers {
            if let Some((code, message)) = worker.process.ended(Duration::from_millis(1)).await {
                has_ended |= code == Some(0);
                let message = format!("{} exited with {code:?}: {message}", worker.name);
                self.panics.extend(panic(code, &message));
                self.last_error = Some(message);
                worker.recovers_at = Some(now + RESTART);
            }

            if worker.recovers_at.is_none_or(|time| now < time) || has_ended {
                continue;
            }
            worker.recovers_at = None;
            let f = if worker.process.is_paused() {
                worker.process.resume()?;
                "resume-scanner"
            } else {
                worker.process.start()?;
                "start-scanner"
            };
            self.recorder.nemesis(f, vec![worker.name.clone()].into(), None);
        }

        if self.cut.is_some_and(|until| until <= now) {
            self.reconnect();
        }
        Ok(has_ended)
    }

    /// Injects a fault if one is due and the last one is over.
    pub(super) async fn inject_fault(&mut self) -> Result<()> {
        let now = Instant::now();
        if now < self.next_fault || self.cut.is_some() || self.workers.iter().any(|worker| worker.recovers_at.is_some())
        {
            return Ok(());
        }
        if !self.is_fresh && self.disk.is_some() && self.random.chance(50) {
            return self.lose_power().await;
        }

        let victim = self.random.below(WORKERS as u64) as usize;
        // Each scan's first fault pauses a holder until its lease has expired.
        // That leaves an uncommitted page, which the report must ignore.
        let is_first = std::mem::take(&mut self.is_fresh);
        let all = is_first || self.random.chance(30);
        let kind = if is_first { 2 } else { self.random.below(if self.links.is_empty() { 4 } else { 5 }) };
        let duration = if kind < 2 {
            Duration::from_millis(self.random.below(LEASE.as_millis() as u64))
        } else {
            self.past_a_lease()
        };

        if kind == 4 {
            self.links.iter().for_each(|link| link.set(Rule::both(LinkState::Drop)));
            let nodes: Vec<String> = (0..self.links.len()).map(node_name).collect();
            self.recorder.nemesis("cut-scanners", nodes.into(), None);
            self.cut = Some(now + duration);
        } else {
            for (number, worker) in self.workers.iter_mut().enumerate().filter(|(n, _)| all || *n == victim) {
                let (f, succeeded) = match kind {
                    0 | 1 => ("kill-scanner", worker.process.kill().await.is_ok()),
                    _ => ("pause-scanner", worker.process.pause().is_ok()),
                };
                if succeeded {
                    self.recorder.nemesis(f, vec![worker.name.clone()].into(), None);
                    // Stagger the recoveries, so that the first worker to recover finds every shard still leased to
                    // another one.
                    worker.recovers_at = Some(now + duration + Duration::from_millis(100) * number as u32);
                }
            }
        }

        self.next_fault = now + duration + self.interval();
        Ok(())
    }

    /// Kills all scanners, and discards the results that they have not synced.
    async fn lose_power(&mut self) -> Result<()> {
        self.kill_all().await;
        self.workers.iter_mut().for_each(|worker| worker.recovers_at = Some(Instant::now()));
        let names: Vec<String> = self.workers.iter().map(|worker| worker.name.clone()).collect();
        self.recorder.nemesis("kill-scanner", names.into(), None);
        if let Some(disk) = self.disk.clone() {
            tokio::task::spawn_blocking(move || disk.lose_power()).await??;
            self.recorder.nemesis("power-loss-scanners", Value::Nil, None);
        }
        self.next_fault = Instant::now() + LEASE + self.interval();
        Ok(())
    }

    fn reconnect(&mut self) {
        if self.cut.take().is_some() {
            self.links.iter().for_each(|link| link.set(Rule::default()));
            self.recorder.nemesis("mend-scanners", Value::Nil, None);
        }
    }

    /// Ends all faults.
    pub(super) async fn heal(&mut self) -> Result<()> {
        self.reconnect();
        for worker in &mut self.workers {
            worker.recovers_at = worker.recovers_at.map(|_| Instant::now());
        }
        self.supervise().await.map(drop)
    }

    /// The last message of the scanner that most recently exited.
    pub(super) fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// Kills all workers.
    pub(super) async fn kill_all(&mut self) {
        for worker in &mut self.workers {
            worker.recovers_at = None;
            // The process may have exited already.
            let _ = worker.process.kill().await;
            let _ = worker.process.take_death();
        }
    }
}
