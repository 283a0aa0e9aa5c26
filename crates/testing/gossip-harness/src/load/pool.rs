//! Real `gossipctl work` processes share a pool, while workers and items come and go.
//! The commands and the workers append to one journal. After the faults, the pool must converge
//! and then stay unchanged. It must converge again after a worker has left.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use gossip_check::history::Value;
use gossip_testkit::record::finding::{Finding, LoadAllowance, LoadCheck};
use gossip_testkit::rng::Stream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::load::gossipctl::{Script, Settings, Supervised, failure};

const SCRIPT: &str = include_str!("../../../../../jepsen/gossip-rs/resources/gossip-owner");

const JOURNAL: &str = "journal.txt";

const POOL: &str = "feeds";

const ITEMS: u64 = 10;

/// How many of the items are in the pool at the end. Two to four workers cannot have equal shares of them.
const FINAL_ITEMS: u64 = 7;

const MIN_WORKERS: usize = 2;
const MAX_WORKERS: usize = 4;

/// The default of `--grace`, which outlasts the lease, and one that is just long enough for a handoff.
const GRACES: [&str; 2] = ["10s", "2s"];
/// The time between two changes. Every second one concerns a worker.
const INTERVAL: Duration = Duration::from_secs(1);

/// Longer than a lease.
const PAUSE: Duration = Duration::from_secs(3);

/// Each running command logs a line within this time.
const OBSERVATION: Duration = Duration::from_millis(600);

/// A pool that has settled starts no command for this long.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// How long a worker may take to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// Each round has all of these in a random order, so that a short run misses none.
const CHANGES: [Change; 5] = [Change::Start, Change::Start, Change::Stop, Change::Kill, Change::Pause];

/// What happens to a worker.
#[derive(Clone, Copy)]
enum Change {
    Start,
    Stop,
    Kill,
    Pause,
}

/// Changes the pool until `load_ended` becomes true, and then reads the owners and the journal. Returns the failures of
/// `gossipctl` that the history does not show.
///
/// # Errors
/// The pool could not be created, a file could not be used, or a process could not be started.
pub async fn run(settings: Settings, load_ended: watch::Receiver<bool>) -> Result<Vec<Finding>> {
    let mut pool = Pool {
        script: settings.install("gossip-owner", SCRIPT)?,
        journal: settings.write(JOURNAL, "")?,
        random: Stream::new(settings.seed, "pool"),
        process: settings.process,
        settings,
        workers: BTreeMap::new(),
        started: 0,
        changes: Vec::new(),
        findings: Vec::new(),
    };
    pool.create(&load_ended).await?;
    for _ in 0..=MIN_WORKERS {
        pool.start_worker()?;
    }
    while !*load_ended.borrow() {
        pool.supervise(INTERVAL).await?;
        pool.change_items().await?;
        pool.supervise(INTERVAL).await?;
        pool.change_workers().await?;
    }
    pool.finish().await?;
    Ok(pool.findings)
}

/// `code` is the exit code of a worker that has reported the outcome of its run. A pool has none.
pub(super) fn check_exit(worker: &str, code: Option<i32>) -> Option<Finding> {
    code.map(|code| Finding::of(LoadCheck::WorkerStays, format!("{worker} left the pool with exit code {code}")))
}

/// Checks a command that still runs, although its worker was killed.
pub(super) fn check_orphan(item: &str, worker: &str, since_kill: Duration) -> Option<Finding> {
    let limit = Duration::from_secs(LoadAllowance::OrphanTime.amount().into());
    let message = format!("{item} still runs {limit:?} after {worker} was killed");
    (since_kill > limit).then(|| Finding::of(LoadCheck::CommandStops, message))
}

fn item(number: u64) -> String {
    format!("feed-{number}")
}

struct Pool {
    settings: Settings,
    script: Script,
    journal: String,
    random: Stream,
    process: i64,
    workers: BTreeMap<String, Supervised>,
    /// How many workers have been started.
    started: usize,
    /// The rest of the current round.
    changes: Vec<Change>,
    findings: Vec<Finding>,
}

impl Pool {
    async fn create(&self, load_ended: &watch::Receiver<bool>) -> Result<()> {
        let list = self.settings.write("feeds.txt", &(0..ITEMS).map(item).collect::<Vec<_>>().join("\n"))?;
        // A fault can interrupt the command. With the same op id, it is safe to repeat.
        let op_id = format!("{:032x}", Stream::new(self.settings.seed, POOL).wide());
        loop {
            match self.settings.succeed(&["--op-id", &op_id, "run", "create", POOL, "--pool", "--lines", &list]).await {
                Err(_) if !*load_ended.borrow() => sleep(INTERVAL).await,
                created => return created.map(drop),
            }
        }
    }

    /// Waits, and meanwhile restarts workers that have exited.
    async fn supervise(&mut self, time: Duration) -> Result<()> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            sleep(Duration::from_millis(100)).await;
            for (name, worker) in &mut self.workers {
                let code = worker.poll(&mut self.findings).await?;
                self.findings.extend(check_exit(name, code));
            }
        }
        Ok(())
    }

    fn start_worker(&mut self) -> Result<()> {
        self.started += 1;
        let name = format!("w{}", self.started);
        let grace = *Stream::new(self.settings.seed, &name).pick(&GRACES);
        let flags = ["work", POOL, "--worker", &name, "--lease", "2s", "--grace", grace];
        let command = [&flags[..], &self.script.command(&[&self.journal, "{}"])].concat();
        let worker = self.settings.start(self.started, &name, &command, JOURNAL)?;
        self.record("start-worker", &name);
        self.workers.insert(name, worker);
        Ok(())
    }

    async fn stop_worker(&mut self, name: &str) {
        self.record("stop-worker", name);
        let Some(mut worker) = self.workers.remove(name) else { return };
        // It may have exited already, or be unable to reach the cluster. Dropping it kills it.
        let _ = worker.process.terminate(STOP_TIMEOUT).await;
    }

    fn record(&self, f: &'static str, worker: &str) {
        self.settings.recorder.invoke(self.process, f, Value::map([("worker", worker)])).ok(|value| value);
    }

    async fn change_workers(&mut self) -> Result<()> {
        let names: Vec<String> = self.workers.keys().cloned().collect();
        let name = self.random.pick(&names);
        if self.changes.is_empty() {
            self.changes = CHANGES.to_vec();
            self.random.shuffle(&mut self.changes);
        }
        match self.changes.pop() {
            Some(Change::Pause) => self.pause_worker(name).await?,
            Some(Change::Start) if names.len() < MAX_WORKERS => self.start_worker()?,
            Some(Change::Kill) => {
                self.record("kill-worker", name);
                self.workers.remove(name);
            }
            _ => self.stop_worker(name).await,
        }
        if self.workers.len() < MIN_WORKERS {
            self.start_worker()?;
        }
        Ok(())
    }

    /// Its supervisors keep running, and must kill its commands.
    async fn pause_worker(&mut self, name: &str) -> Result<()> {
        // The worker may be waiting for a restart.
        if self.workers.get_mut(name).is_some_and(|worker| worker.process.pause().is_ok()) {
            self.record("pause-worker", name);
            self.supervise(PAUSE).await?;
            let _ = self.workers.get_mut(name).map(|worker| worker.process.resume());
        }
        Ok(())
    }

    /// Often adds an item again while its last owner is still stopping.
    async fn change_items(&mut self) -> Result<()> {
        let item = item(self.random.below(ITEMS));
        let choice = self.random.below(4);
        if choice > 0 {
            self.change("remove", &item).await?;
        }
        if choice < 3 {
            self.change("add", &item).await?;
        }
        Ok(())
    }

    /// Returns whether the item is now known to be in the pool, or not to be.
    async fn change(&mut self, command: &str, item: &str) -> Result<bool> {
        if command == "remove" {
            self.append(&format!("remove {item}\n"))?;
        }
        let request = Value::map([("command", command), ("item", item)]);
        let call = self.settings.recorder.invoke(self.process, "change-pool", request);
        match self
            .settings
            .succeed(&["--timeout", "2s", "run", command, POOL, item])
            .await
            .map_err(|error| format!("{error:#}"))
        {
            Ok(_) => call.ok(|value| value),
            Err(message) if ["SHARD_EXISTS", "SHARD_NOT_FOUND"].iter().any(|reason| message.contains(reason)) => {
                call.failed(&failure("UNCHANGED", true, message));
            }
            Err(message) => {
                self.process += self.settings.step;
                return Ok(call.failed(&failure("NO_OUTCOME", false, message)));
            }
        }
        Ok(true)
    }

    fn append(&self, line: &str) -> Result<()> {
        let journal = OpenOptions::new().append(true).open(&self.journal);
        let written = journal.and_then(|mut journal| journal.write_all(line.as_bytes()));
        written.with_context(|| format!("appending to {}", self.journal))
    }

    async fn finish(&mut self) -> Result<()> {
        self.append("faults-ended\n")?;
        let deadline = Instant::now() + self.settings.liveness;
        for number in 0..ITEMS {
            while !self.change(if number < FINAL_ITEMS { "add" } else { "remove" }, &item(number)).await? {
                if Instant::now() > deadline {
                    bail!("the pool's final items could not be set");
                }
            }
        }
        self.read_owners(QUIET_TIME).await?;
        if let Some(name) = self.workers.keys().next().cloned() {
            self.stop_worker(&name).await;
        }
        self.read_owners(OBSERVATION).await?;
        self.kill_all().await?;
        let call = self.settings.recorder.invoke(self.process, "read-journal", Value::map([("final?", true)]));
        let journal = self.settings.read(JOURNAL)?;
        call.ok(|value| value.with("lines", journal.lines().collect::<Vec<_>>()));
        Ok(())
    }

    /// Kills the workers. Their supervisors must then stop all commands.
    async fn kill_all(&mut self) -> Result<()> {
        self.workers.clear();
        let killed = Instant::now();
        while let Some((item, worker)) = self.observe().await?.first() {
            if let Some(orphan) = check_orphan(item, worker, killed.elapsed()) {
                self.findings.push(orphan);
                break;
            }
        }
        Ok(())
    }

    /// Waits until the pool is balanced, and then starts no command for `quiet_time`.
    async fn read_owners(&mut self, quiet_time: Duration) -> Result<()> {
        let items: Vec<String> = (0..FINAL_ITEMS).map(item).collect();
        let workers: Vec<String> = self.workers.keys().cloned().collect();
        let request = Value::map([("items", items.clone()), ("workers", workers.clone())]);
        let call = self.settings.recorder.invoke(self.process, "read-owners", request);
        let deadline = Instant::now() + self.settings.liveness;
        loop {
            let owners = self.observe().await?;
            let share = |worker: &String| owners.iter().filter(|(_, owner)| owner == worker).count();
            let is_fair =
                |worker| (items.len() / workers.len()..=items.len().div_ceil(workers.len())).contains(&share(worker));
            let is_balanced = owners.iter().map(|(item, _)| item).eq(&items)
                && workers.iter().all(is_fair)
                && workers.iter().map(share).sum::<usize>() == items.len();
            let starts = if is_balanced { self.count_starts(quiet_time).await? } else { 0 };
            if (is_balanced && starts == 0) || Instant::now() > deadline {
                let owners: Vec<Vec<String>> = owners.into_iter().map(|(item, worker)| vec![item, worker]).collect();
                call.ok(|value| value.with("owners", owners).with("starts", starts as i64));
                return Ok(());
            }
        }
    }

    async fn count_starts(&mut self, time: Duration) -> Result<usize> {
        let before = self.settings.read(JOURNAL)?.lines().count();
        self.supervise(time).await?;
        Ok(self.settings.read(JOURNAL)?.lines().skip(before).filter(|line| line.starts_with("start ")).count())
    }

    /// The items and workers of the commands that are running.
    async fn observe(&mut self) -> Result<BTreeSet<(String, String)>> {
        let before = self.settings.read(JOURNAL)?.lines().count();
        self.supervise(OBSERVATION).await?;
        let owner = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
            ["work", item, worker, ..] => Some((item.to_owned(), worker.to_owned())),
            _ => None,
        };
        Ok(self.settings.read(JOURNAL)?.lines().skip(before).filter_map(owner).collect())
    }
}
