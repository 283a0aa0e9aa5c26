//! Builds reports on its own thread. The consensus thread only makes copy-on-write copies of runs for it.
//!
//! A report is cached for ten times as long as it took to build. So reports of small runs are always current, and a
//! large run costs at most a tenth of a core, regardless of the number of viewers.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use gossip_core::consensus::Status;
use gossip_core::coordination::inspect::FrozenRun;
use gossip_core::coordination::{RunId, RunStatus, Stamp, State, TenantId};
use tokio::sync::{mpsc, oneshot};

use super::cluster::Node;
use super::detail::RunDetail;
use super::rate::RateWindow;
use super::report::RunReport;

/// A report is cached for this multiple of the time that it took to build.
const REUSE_FACTOR: u32 = 10;

/// Limits the age of a report whose build was slow only because the machine was busy.
const MAX_REUSE: Duration = Duration::from_secs(30);

/// Progress is also sampled without viewers, so that the first page view has rates. The pause after a sample is this
/// many times its duration, within the two limits below.
const SAMPLE_FACTOR: u32 = 100;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
const MAX_SAMPLE_INTERVAL: Duration = Duration::from_secs(120);

/// One call on the consensus thread ends after it has visited this many runs, or copied this many shards.
const BATCH_RUNS: usize = 500;
const BATCH_SHARDS: usize = 100_000;

const QUEUE_SIZE: usize = 64;

type RunKey = (TenantId, RunId);

/// The reports of all runs, in display order.
type AllRuns = Arc<[Arc<RunReport>]>;

#[derive(Debug)]
enum Request {
    All(oneshot::Sender<AllRuns>),
    Run(RunKey, oneshot::Sender<Option<Arc<RunDetail>>>),
}

/// A handle to the collector. Its methods return `None` if consensus is not running.
#[derive(Debug)]
pub(super) struct Reports(mpsc::Sender<Request>);

impl Reports {
    pub(super) async fn all(&self) -> Option<AllRuns> {
        let (reply, response) = oneshot::channel();
        self.0.send(Request::All(reply)).await.ok()?;
        response.await.ok()
    }

    /// Returns `Some(None)` if the run does not exist.
    pub(super) async fn run(&self, key: RunKey) -> Option<Option<Arc<RunDetail>>> {
        let (reply, response) = oneshot::channel();
        self.0.send(Request::Run(key, reply)).await.ok()?;
        response.await.ok()
    }
}

#[derive(Debug)]
struct Cached<T> {
    value: T,
    expires: Instant,
}

impl<T> Cached<T> {
    fn new(value: T, build_started: Instant) -> Self {
        Cached { value, expires: Instant::now() + MAX_REUSE.min(build_started.elapsed() * REUSE_FACTOR) }
    }

    fn is_current(&self) -> bool {
        Instant::now() < self.expires
    }
}

#[derive(Debug)]
pub(super) struct Collector {
    node: Arc<OnceLock<Node>>,
    requests: mpsc::Receiver<Request>,
    next_sample: Instant,
    clock: LeaseClock,
    all: Option<Cached<AllRuns>>,
    details: BTreeMap<RunKey, Cached<Arc<RunDetail>>>,
    /// The reports that stay valid until their runs change.
    reusable: Arc<BTreeMap<RunKey, Arc<RunReport>>>,
    rates: BTreeMap<RunKey, RateWindow>,
}

impl Collector {
    pub(super) fn new(node: Arc<OnceLock<Node>>) -> (Self, Reports) {
        let (sender, requests) = mpsc::channel(QUEUE_SIZE);
        let collector = Collector {
            node,
            requests,
            next_sample: Instant::now(),
            clock: LeaseClock::default(),
            all: None,
            details: BTreeMap::new(),
            reusable: Arc::default(),
            rates: BTreeMap::new(),
        };
        (collector, Reports(sender))
    }

    pub(super) async fn run(mut self) {
        loop {
            if self.next_sample <= Instant::now() {
                self.next_sample = Instant::now() + SAMPLE_INTERVAL;
                self.all_runs().await;
            }
            let request = tokio::time::timeout_at(self.next_sample.into(), self.requests.recv()).await;
            self.details.retain(|_, detail| detail.is_current());
            // A reply fails only if the client has disconnected.
            match request {
                Ok(Some(Request::All(reply))) if !reply.is_closed() => {
                    if let Some(all) = self.all_runs().await {
                        let _ = reply.send(all);
                    }
                }
                Ok(Some(Request::Run(key, reply))) if !reply.is_closed() => {
                    if let Some(detail) = self.run_detail(key).await {
                        let _ = reply.send(detail);
                    }
                }
                Ok(None) => return,
                Ok(Some(_)) | Err(_) => {}
            }
        }
    }

    async fn all_runs(&mut self) -> Option<AllRuns> {
        if let Some(all) = self.all.as_ref().filter(|all| all.is_current()) {
            return Some(Arc::clone(&all.value));
        }

        let core = self.node.get()?.core.clone();
        let status = core.status().await?.status;
        // The first wait for consensus is not counted: it can be long, and costs no CPU time.
        let started = Instant::now();

        let mut reports = Vec::new();
        let mut rates = BTreeMap::new();
        let mut from = None;
        let now = self.clock.estimate(&status, started);
        loop {
            let reusable = Arc::clone(&self.reusable);
            let batch = core.inspect(move |state| Batch::copy(state, from.as_ref(), &reusable)).await?;
            reports.extend(batch.unchanged);
            for run in batch.copied {
                let mut report = RunReport::new(&run, now);
                // Without a leader no run makes progress, so the earlier rate is not a valid estimate.
                if report.status == RunStatus::Active && status.leader.is_some() {
                    let key = (report.tenant.clone(), report.name.clone());
                    let mut window = self.rates.remove(&key).unwrap_or_default();
                    report.observe_rate(&mut window);
                    rates.insert(key, window);
                }
                reports.push(Arc::new(report));
            }

            from = batch.next;
            if from.is_none() {
                break;
            }
        }

        self.rates = rates;
        let reusable = reports.iter().filter(|report| !report.depends_on_time());
        let keyed = reusable.map(|run| ((run.tenant.clone(), run.name.clone()), Arc::clone(run)));
        self.reusable = Arc::new(keyed.collect());

        reports.sort_by_key(|report| report.display_order());
        let all = AllRuns::from(reports);
        self.all = Some(Cached::new(Arc::clone(&all), started));
        self.next_sample =
            Instant::now() + (started.elapsed() * SAMPLE_FACTOR).clamp(SAMPLE_INTERVAL, MAX_SAMPLE_INTERVAL);
        Some(all)
    }

    async fn run_detail(&mut self, key: RunKey) -> Option<Option<Arc<RunDetail>>> {
        if let Some(detail) = self.details.get(&key) {
            return Some(Some(Arc::clone(&detail.value)));
        }
        let core = self.node.get()?.core.clone();
        let status = core.status().await?.status;
        let started = Instant::now();
        let now = self.clock.estimate(&status, started);
        let (tenant, name) = key.clone();
        let Some(run) = core.inspect(move |state| state.freeze_run(&tenant, &name)).await? else { return Some(None) };
        let mut detail = RunDetail::new(&run, now);
        if let Some(window) = self.rates.get_mut(&key) {
            detail.report.observe_rate(window);
        }
        let detail = Arc::new(detail);
        self.details.insert(key, Cached::new(Arc::clone(&detail), started));
        Some(Some(detail))
    }
}

/// The result of one call on the consensus thread.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) copied: Vec<FrozenRun>,
    pub(super) unchanged: Vec<Arc<RunReport>>,
    /// The first run of the next batch, if there is one.
    pub(super) next: Option<RunKey>,
}

impl Batch {
    pub(super) fn copy(state: &State, from: Option<&RunKey>, reusable: &BTreeMap<RunKey, Arc<RunReport>>) -> Self {
        let mut batch = Batch::default();
        let mut shards = 0;
        for (visited, run) in state.runs_from(from).enumerate() {
            let key = (run.tenant.clone(), run.name.clone());
            if visited == BATCH_RUNS || shards >= BATCH_SHARDS {
                batch.next = Some(key);
                break;
            }
            match reusable.get(&key).filter(|report| report.changed_at == run.changed_at()) {
                Some(report) => batch.unchanged.push(Arc::clone(report)),
                None => {
                    shards += run.shard_count();
                    batch.copied.push(run.freeze());
                }
            }
        }
        batch
    }
}

/// Estimates the current lease clock. A follower has only the timestamp of the last log entry, so the leases of workers
/// that have all died would otherwise look live forever.
#[derive(Debug, Default)]
struct LeaseClock {
    /// The current term and applied index, and when they were first seen.
    unchanged_since: Option<((u64, u64), Instant)>,
}

impl LeaseClock {
    fn estimate(&mut self, status: &Status, now: Instant) -> Stamp {
        let position = (status.term, status.applied);
        // The lease clock does not advance without a leader.
        let previous = self.unchanged_since.filter(|(seen, _)| *seen == position && status.ready);
        let (_, since) = *self.unchanged_since.insert(previous.unwrap_or((position, now)));
        let elapsed = u64::try_from((now - since).as_millis()).unwrap_or(u64::MAX);
        status.clock.map_or(Stamp(status.stamp).after(elapsed), Stamp)
    }
}
