//! A worker: leases a shard, scans it, commits page by page, and splits it when other workers need work.

use super::{ClusterError, ScanSpec, planted};
use crate::item::{Item, Key};
use crate::page::{Cursor, Open, Page, PageName, SealError};
use crate::rules::Rules;
use crate::scan::{Limit, Progress, Remaining, Scan};
use crate::source::{KeyRange, Source, SourceError};
use crate::store::PageStore;
use gossip_client::{Client, Error, LEASE_LOST, LeaseGuard, LeaseOptions, OpId};
use std::ops::Bound;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// How long results may stay uncommitted, which bounds the work that a crash loses. At most a quarter of the lease.
const MAX_PAGE_AGE: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A worker's identity and settings.
#[derive(Debug)]
pub struct Worker {
    /// Unique to this process.
    pub name: String,
    /// `None` selects the source's default.
    pub threads: Option<usize>,
    /// How long a shard stays blocked after its worker dies.
    pub lease: Duration,
    pub limit: Option<Limit>,
}

/// Why a worker stops scanning a shard early.
enum Stop {
    /// Uncommitted results are discarded.
    LeaseLost,
    Failed(ClusterError),
}

impl From<ClusterError> for Stop {
    fn from(error: ClusterError) -> Self {
        Self::Failed(error)
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        if error.is_lease_lost() || error.reason == LEASE_LOST { Self::LeaseLost } else { Self::Failed(error.into()) }
    }
}

impl From<SourceError> for Stop {
    fn from(error: SourceError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<SealError> for Stop {
    fn from(error: SealError) -> Self {
        Self::Failed(error.into())
    }
}

/// Works on a run until it ends. This blocks, so `runtime` must have its own threads.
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
    let store = spec.store(run)?;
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
        let cursor = resume_cursor(&guard);
        let range = planted::resume_range(unscanned_range(&guard, cursor.as_ref()), source.as_ref(), engine.rules());
        let shard = ShardScan {
            runtime,
            client,
            guard: &guard,
            store: &store,
            source: source.as_ref(),
            rules: engine.rules(),
            remaining: &Remaining::new(range),
            page: planted::first_page(&guard.range().start, cursor.is_some())?,
            cursor,
            page_started: Instant::now(),
            max_page_age: MAX_PAGE_AGE.min(worker.lease / 4),
        };
        if let Err(Stop::Failed(error)) = shard.run(&scan) {
            // Another worker can then take the shard without waiting for the lease to expire.
            _ = runtime.block_on(guard.release());
            return Err(error);
        }
    }
    Ok(())
}

fn resume_cursor(guard: &LeaseGuard) -> Option<Cursor> {
    let cursor = guard.grant().cursor.as_ref()?;
    let page = PageName::parse(std::str::from_utf8(&cursor.token).ok()?)?;
    Some(Cursor { key: Key(cursor.key.clone()), page })
}

fn unscanned_range(guard: &LeaseGuard, cursor: Option<&Cursor>) -> KeyRange {
    let range = guard.range();
    let start = match cursor {
        Some(cursor) => Bound::Excluded(cursor.key.clone()),
        None if range.start.is_empty() => Bound::Unbounded,
        None => Bound::Included(Key(range.start.clone())),
    };
    KeyRange { start, end: (!range.end.is_empty()).then(|| Key(range.end.clone())) }
}

/// The scan of one leased shard.
struct ShardScan<'a> {
    runtime: &'a Handle,
    client: &'a Client,
    guard: &'a LeaseGuard,
    store: &'a PageStore,
    source: &'a dyn Source,
    rules: &'a Rules,
    remaining: &'a Remaining,
    /// The last committed page.
    cursor: Option<Cursor>,
    page: Page<Open>,
    page_started: Instant,
    max_page_age: Duration,
}

impl ShardScan<'_> {
    fn run(mut self, scan: &Scan<'_>) -> Result<(), Stop> {
        scan.run(self.source, self.remaining, std::iter::empty(), |item| self.push(item))?;
        self.commit()?;
        self.retry(|op| self.guard.complete(op, None))
    }

    fn push(&mut self, item: Item) -> Result<(), Stop> {
        self.page.push(item).map_err(SealError::from)?;
        if self.page.is_full() || self.page_started.elapsed() >= self.max_page_age {
            self.commit()?;
            self.split_if_needed()?;
            self.page_started = Instant::now();
        }
        Ok(())
    }

    /// Stores the page, then checkpoints it.
    fn commit(&mut self) -> Result<(), Stop> {
        let page = std::mem::take(&mut self.page);
        let Some(sealed) = page.seal(self.guard.run(), self.cursor.as_ref())? else { return Ok(()) };
        let store = planted::PageWriter::new(self.store, self.max_page_age);
        let stored =
            sealed.store(|name, content| store.put(name, content)).map_err(super::failed(self.store.place()))?;
        let Cursor { key, page } = stored.cursor();
        let checkpoint = gossip_client::Cursor { key: key.0.clone(), token: page.as_str().into() };
        store.observe(page, self.retry(|op| self.guard.checkpoint(op, checkpoint.clone())))?;
        self.cursor = Some(stored.committed().into_cursor());
        Ok(())
    }

    /// Splits off half of the remaining work if no shard is free, so that the next worker finds some.
    fn split_if_needed(&mut self) -> Result<(), Stop> {
        if !self.runtime.block_on(self.guard.demand()).split {
            return Ok(());
        }
        // Held until the outcome is known, so that no thread starts an entry that is given away.
        let mut remaining = self.remaining.lock();
        let Some(cut) = self.source.split_point(self.rules, &remaining).filter(|cut| remaining.contains(cut)) else {
            return Ok(());
        };
        match self.runtime.block_on(self.guard.split_off(cut.0.clone())) {
            Ok(true) => remaining.end = Some(cut),
            Ok(false) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Retries a request with one operation id until its outcome is known, so that it takes effect at most once.
    fn retry<T, F>(&self, request: impl Fn(OpId) -> F) -> Result<T, Stop>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let op = self.client.op_id();
        loop {
            match self.runtime.block_on(request(op)) {
                Ok(response) => return Ok(response),
                // The loop ends at the latest when the lease expires.
                Err(error) if error.is_passing() => std::thread::sleep(RETRY_DELAY),
                Err(error) => return Err(error.into()),
            }
        }
    }
}
