//! A worker: takes a part under a lease, scans it, commits page by page, gives away what others could do, takes the next.

use super::{ClusterError, Mission};
use crate::bucket::BucketError;
use crate::engine::Engine;
use crate::item::{Item, Key};
use crate::mutants::{self, Mutant};
use crate::page::{Cursor, Durable, Open, Page, PageName, SealError};
use crate::scan::{Limit, Own, Progress, Scan};
use crate::source::Source;
use crate::store::PageStore;
use gossip_client::{Client, Consistency, Error, LEASE_LOST, LeaseGuard, LeaseOptions, OpId, ShardStatus};
use std::ops::Bound;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// How long results may wait for their page to fill: what the death of a worker can cost. At most a quarter of the lease.
const LONGEST_PAGE: Duration = Duration::from_secs(2);
/// Between two tries of a call whose outcome is unknown.
const PAUSE: Duration = Duration::from_millis(200);

/// A worker's identity and settings.
#[derive(Debug)]
pub struct Worker {
    /// Names this process; no two have the same one.
    pub name: String,
    /// None: as many as suit the source.
    pub threads: Option<usize>,
    /// How long a shard stays blocked after its worker dies.
    pub lease: Duration,
    /// How fast it may read.
    pub limit: Option<Limit>,
}

/// Why a worker puts a part down.
enum Stop {
    /// The lease is lost. Uncommitted results do not count.
    Lost,
    /// All that is left was given away.
    End,
    Failed(ClusterError),
}

impl From<ClusterError> for Stop {
    fn from(error: ClusterError) -> Self {
        Self::Failed(error)
    }
}

impl From<BucketError> for Stop {
    fn from(error: BucketError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<SealError> for Stop {
    fn from(error: SealError) -> Self {
        Self::Failed(error.into())
    }
}

/// Works on a run until it has ended. Blocks; `runtime` must run on threads of its own.
pub fn work(
    runtime: &Handle,
    client: &Client,
    run: &str,
    worker: &Worker,
    progress: &Progress,
) -> Result<(), ClusterError> {
    // A guard that is dropped gives its lease back on this runtime.
    let _entered = runtime.enter();
    let mission = runtime.block_on(Mission::of(client, run))?;
    let engine = Engine::new(mission.rules(run)?, mission.obey_marks)?;
    let (source, store, key) = (mission.source()?, mission.store(run)?, mission.key(run)?);
    let own = Own::default();
    let scan = Scan {
        engine: &engine,
        own: &own,
        key: &key,
        keep_text: false,
        threads: worker.threads.unwrap_or_else(|| source.threads()),
        limit: worker.limit.as_ref(),
        progress,
    };
    let options = LeaseOptions::lease(worker.lease);
    while let Some(guard) = runtime.block_on(LeaseGuard::next(client, run, &worker.name, options))? {
        let longest_page = LONGEST_PAGE.min(worker.lease / 4);
        let part = Part::new(runtime, client, &guard, &store, &source, &engine, longest_page);
        match part.scan(&scan) {
            Ok(()) | Err(Stop::Lost | Stop::End) => {}
            Err(Stop::Failed(error)) => {
                // So that another worker need not wait for the lease to end.
                _ = runtime.block_on(guard.release());
                return Err(error);
            }
        }
    }
    Ok(())
}

/// A part of the source under a lease.
struct Part<'a> {
    runtime: &'a Handle,
    client: &'a Client,
    guard: &'a LeaseGuard,
    store: &'a PageStore,
    source: &'a Source,
    engine: &'a Engine,
    /// The newest page that counts.
    cursor: Option<Cursor>,
    /// The first key that is not ours, any more or ever.
    end: Option<Key>,
    page: Page<Open>,
    since: Instant,
    longest_page: Duration,
}

impl<'a> Part<'a> {
    fn new(
        runtime: &'a Handle,
        client: &'a Client,
        guard: &'a LeaseGuard,
        store: &'a PageStore,
        source: &'a Source,
        engine: &'a Engine,
        longest_page: Duration,
    ) -> Self {
        let end = Some(guard.range().end.clone()).filter(|end| !end.is_empty()).map(Key);
        let cursor = guard.grant().cursor.as_ref().and_then(|cursor| {
            let page = PageName::parse(std::str::from_utf8(&cursor.token).ok()?)?;
            Some(Cursor { key: Key(cursor.key.clone()), page })
        });
        let (page, since) = (Page::new(), Instant::now());
        Self { runtime, client, guard, store, source, engine, cursor, end, page, since, longest_page }
    }

    fn scan(mut self, scan: &Scan<'_>) -> Result<(), Stop> {
        let start = &self.guard.range().start;
        let mut from = match &self.cursor {
            Some(cursor) => Bound::Excluded(cursor.key.clone()),
            None if start.is_empty() => Bound::Unbounded,
            None => Bound::Included(Key(start.clone())),
        };
        let source = self.source;
        if mutants::is(Mutant::ScanResumesOneKeyLate) && self.cursor.is_some() {
            let next = source.list(self.engine.rules(), from.clone()).next();
            from = next.and_then(Result::ok).map_or(from, |next| Bound::Excluded(next.key));
        }
        if self.cursor.is_none() {
            for item in mutants::kept(start) {
                self.page.push(item).map_err(SealError::from)?;
            }
        }
        let scanned = scan.run(source, from, std::iter::empty(), |item| self.take(item));
        match scanned {
            Ok(()) | Err(Stop::End) => self.commit()?,
            Err(stop) => return Err(stop),
        }
        self.settle(|op| self.guard.complete(op, None))
    }

    fn take(&mut self, item: Item) -> Result<(), Stop> {
        if self.end.as_ref().is_some_and(|end| item.key >= *end) {
            return Err(Stop::End);
        }
        self.page.push(item).map_err(SealError::from)?;
        if self.page.is_full() || self.since.elapsed() >= self.longest_page {
            self.commit()?;
            self.share()?;
            self.since = Instant::now();
        }
        Ok(())
    }

    /// Makes the page durable, then makes it count. The types allow no other order.
    fn commit(&mut self) -> Result<(), Stop> {
        let page = std::mem::take(&mut self.page);
        let Some(sealed) = page.seal(self.guard.run(), self.cursor.as_ref())? else { return Ok(()) };
        let mut owed = None;
        let put = |name: &PageName, content: &[u8]| {
            if mutants::is(Mutant::ScanCheckpointBeforeStore) {
                owed = Some((name.clone(), content.to_vec()));
                return Ok(Durable);
            }
            self.store.put(name, content)
        };
        let stored = sealed.store(put).map_err(super::failed(self.store.place()))?;
        let cursor = stored.cursor();
        let checkpoint =
            gossip_client::Cursor { key: cursor.key.0.clone(), token: cursor.page.as_str().as_bytes().to_vec() };
        let committed = self.settle(|op| self.guard.checkpoint(op, checkpoint.clone()));
        if committed.is_err() && mutants::is(Mutant::ScanKeepsRefusedPage) {
            mutants::keep(self.store.get(&cursor.page).map_or(Vec::new(), |page| page.items));
        }
        committed?;
        if let Some((name, content)) = owed {
            // Long enough for a worker to die meanwhile.
            std::thread::sleep(self.longest_page);
            self.store.put(&name, &content).map_err(super::failed(self.store.place()))?;
        }
        self.cursor = Some(stored.committed().into_cursor());
        Ok(())
    }

    /// Splits off half of the remaining work if no shard is free, so that the next worker finds some.
    fn share(&mut self) -> Result<(), Stop> {
        let listed = self.runtime.block_on(self.client.list_shards(
            self.guard.run(),
            Some(ShardStatus::Active),
            None,
            0,
            Consistency::Stale,
        ));
        // Sharing is a favour: without an answer the work goes on.
        let Ok(listed) = listed else { return Ok(()) };
        let held = |deadline: u64| deadline > listed.lease_clock_ms;
        if listed.value.items.iter().any(|shard| !shard.lease.as_ref().is_some_and(|lease| held(lease.deadline_ms))) {
            return Ok(());
        }
        let Some(cursor) = &self.cursor else { return Ok(()) };
        let from = Bound::Excluded(cursor.key.clone());
        let Some(cut) = self.source.middle(self.engine.rules(), from, self.end.as_ref()) else { return Ok(()) };
        match self.settle(|op| self.guard.split_residual(op, cut.0.clone())) {
            Ok(_) => self.end = Some(cut),
            Err(Stop::Failed(ClusterError::Service(error))) if error.definite => {}
            Err(stop) => return Err(stop),
        }
        Ok(())
    }

    /// Calls until the outcome is known, under one op id: it takes place once.
    fn settle<T, F>(&self, call: impl Fn(OpId) -> F) -> Result<T, Stop>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let op = self.client.op_id();
        loop {
            match self.runtime.block_on(call(op)) {
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_lease_lost() || error.reason == LEASE_LOST => return Err(Stop::Lost),
                // The lease ends this.
                Err(error) if error.is_passing() => std::thread::sleep(PAUSE),
                Err(error) => return Err(Stop::Failed(error.into())),
            }
        }
    }
}
