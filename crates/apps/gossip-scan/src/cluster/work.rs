//! A worker: leases a shard, scans it, commits page by page, and splits it when other workers need work.

use super::commit::{Committer, Granted, Lease, Stop};
use super::{ClusterError, ScanSpec};
use crate::scan::{Limit, Progress, Remaining, Scan};
use crate::source::Source;
use gossip_client::{Client, Consistency, Cursor, Error, LEASE_LOST, LeaseGuard, LeaseOptions, OpId, RunStatus};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// How long results may stay uncommitted, which bounds the work that a crash loses. At most a quarter of the lease.
const MAX_PAGE_AGE: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A worker's identity and settings.
#[derive(Debug)]
pub struct Worker {
    /// The worker id, unique to this process.
    pub name: String,
    /// The number of scanning threads. `None` selects the source's default.
    pub threads: Option<usize>,
    /// How long a shard stays blocked after its worker dies.
    pub lease: Duration,
    pub limit: Option<Limit>,
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        if error.is_lease_lost() || error.reason == LEASE_LOST { Self::LeaseLost } else { Self::Failed(error.into()) }
    }
}

/// Works on a run until it ends, and fails unless it ends as done.
/// This blocks, so `runtime` must have its own threads.
pub fn work(
    runtime: &Handle,
    client: &Client,
    run: &str,
    worker: &Worker,
    progress: &Progress,
) -> Result<(), ClusterError> {
    // A dropped guard releases its lease on this runtime.
    let _entered = runtime.enter();
    let spec = runtime.block_on(ScanSpec::of(client, run))?;
    let engine = spec.engine(run)?;
    let source = spec.source(run)?;
    let committer = Committer::new(spec.store(run)?);
    let scan = Scan {
        engine: &engine,
        key: &spec.key(run)?,
        keep_text: false,
        keep_context: false,
        archive_depth: spec.archive_depth,
        threads: worker.threads.unwrap_or_else(|| source.threads()),
        limit: worker.limit.as_ref(),
        progress,
    };
    let options = LeaseOptions::lease(worker.lease);
    while let Some(guard) = runtime.block_on(LeaseGuard::next(client, run, &worker.name, options))? {
        let shard = Shard { runtime, client, guard: &guard, max_page_age: MAX_PAGE_AGE.min(worker.lease / 4) };
        if let Err(Stop::Failed(error)) = shard.scan(&scan, source.as_ref(), &committer) {
            // Another worker can then take the shard without waiting for the lease to expire.
            _ = runtime.block_on(guard.release());
            return Err(error);
        }
    }
    match runtime.block_on(client.get_run(run, Consistency::Linearizable))?.value.status {
        RunStatus::Done => Ok(()),
        status => Err(ClusterError::Stopped(status)),
    }
}

/// A shard that this worker has leased.
struct Shard<'a> {
    runtime: &'a Handle,
    client: &'a Client,
    guard: &'a LeaseGuard,
    max_page_age: Duration,
}

impl Shard<'_> {
    fn scan(&self, scan: &Scan<'_>, source: &dyn Source, committer: &Committer) -> Result<(), Stop> {
        let (mut writer, range) = committer.resume(self)?;
        let remaining = Remaining::new(range);
        let mut page_started = Instant::now();
        scan.run(source, &remaining, std::iter::empty(), |item| -> Result<(), Stop> {
            let is_due = page_started.elapsed() >= self.max_page_age;
            if !self.runtime.block_on(writer.push(item, is_due))? {
                return Ok(());
            }
            if self.runtime.block_on(self.guard.demand()).split {
                // The lock is held until the split's outcome is known, so that no thread starts scanning an entry that
                // moves to the new shard.
                let mut remaining = remaining.lock();
                if let Some(cut) = source.split_point(scan.engine.rules(), &remaining) {
                    self.runtime.block_on(writer.split(&mut remaining, cut))?;
                }
            }
            page_started = Instant::now();
            Ok(())
        })?;
        self.runtime.block_on(writer.finish())
    }

    /// Retries a request with one operation id until its outcome is known, so that it takes effect at most once.
    async fn retry<T>(&self, request: impl AsyncFn(OpId) -> Result<T, Error>) -> Result<T, Stop> {
        let op = self.client.op_id();
        loop {
            match request(op).await {
                Ok(response) => return Ok(response),
                // The loop ends at the latest when the lease expires.
                Err(error) if error.is_passing() => tokio::time::sleep(RETRY_DELAY).await,
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl Lease for Shard<'_> {
    fn granted(&self) -> Granted<'_> {
        let grant = self.guard.grant();
        let cursor = grant.cursor.as_ref().map(|cursor| (&cursor.key[..], &cursor.token[..]));
        Granted { run: self.guard.run(), start: &grant.range.start, end: &grant.range.end, cursor }
    }

    async fn checkpoint(&self, key: &[u8], token: &[u8]) -> Result<(), Stop> {
        let cursor = Cursor { key: key.to_vec(), token: token.to_vec() };
        self.retry(async |op| self.guard.checkpoint(op, cursor.clone()).await).await.map(drop)
    }

    async fn split_off(&self, at: &[u8]) -> Result<bool, Stop> {
        Ok(self.guard.split_off(at.to_vec()).await?)
    }

    async fn complete(&self) -> Result<(), Stop> {
        self.retry(async |op| self.guard.complete(op, None).await).await
    }
}
