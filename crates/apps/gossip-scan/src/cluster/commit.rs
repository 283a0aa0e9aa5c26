//! Commits the results of a shard page by page. The worker and the simulator both run this code, each with its own [`Lease`].

use super::ClusterError;
use super::planted::{Hooks, RejectedItems};
use crate::item::{Item, Key};
use crate::page::{Cursor, Open, Page, PageName, SealError};
use crate::source::{KeyRange, SourceError};
use crate::store::PageStore;
use std::ops::Bound;

/// Why a worker stops scanning a shard early.
#[derive(Debug)]
pub enum Stop {
    /// The lease was lost, so uncommitted results are discarded.
    LeaseLost,
    Failed(ClusterError),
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

/// A shard's state at the time its lease was granted.
#[derive(Clone, Copy, Debug)]
pub struct Granted<'a> {
    pub run: &'a str,
    /// The shard's first key. Empty if the range has no lower bound.
    pub start: &'a [u8],
    /// The shard's exclusive end key. Empty if the range has no upper bound.
    pub end: &'a [u8],
    /// The key and token of the last checkpoint.
    pub cursor: Option<(&'a [u8], &'a [u8])>,
}

/// The lease on a shard. Each write is retried under one op id until its outcome is known.
pub trait Lease {
    fn granted(&self) -> Granted<'_>;
    fn checkpoint(&self, key: &[u8], token: &[u8]) -> impl Future<Output = Result<(), Stop>>;
    /// Moves the keys from `at` onwards to a new shard. Returns `false` if the service rejects that.
    fn split_off(&self, at: &[u8]) -> impl Future<Output = Result<bool, Stop>>;
    fn complete(&self) -> impl Future<Output = Result<(), Stop>>;
}

/// The state that one worker keeps between shards.
#[derive(Debug)]
pub struct Committer {
    store: PageStore,
    rejected: RejectedItems,
}

impl Committer {
    pub fn new(store: PageStore) -> Self {
        Self { store, rejected: RejectedItems::default() }
    }

    /// Resumes a shard after its last checkpoint. Also returns the keys that remain to be scanned.
    pub fn resume<'a, L: Lease>(&'a self, lease: &'a L) -> Result<(ShardWriter<'a, L>, KeyRange), Stop> {
        let Granted { start, end, cursor, .. } = lease.granted();
        let cursor = cursor.and_then(|(key, token)| {
            let page = PageName::parse(std::str::from_utf8(token).ok()?)?;
            Some(Cursor { key: Key(key.to_vec()), page })
        });
        let from = match &cursor {
            Some(cursor) => Bound::Excluded(cursor.key.clone()),
            None if start.is_empty() => Bound::Unbounded,
            None => Bound::Included(Key(start.to_vec())),
        };
        let remaining = KeyRange { start: from, end: (!end.is_empty()).then(|| Key(end.to_vec())) };
        let hooks = Hooks::new(&self.store, &self.rejected, cursor.is_some());
        let page = hooks.first_page(start)?;
        Ok((ShardWriter { lease, store: &self.store, hooks, cursor, page }, remaining))
    }
}

/// Collects and commits the results of one leased shard.
#[derive(Debug)]
pub struct ShardWriter<'a, L> {
    lease: &'a L,
    store: &'a PageStore,
    hooks: Hooks<'a>,
    /// The last committed page.
    cursor: Option<Cursor>,
    page: Page<Open>,
}

impl<L: Lease> ShardWriter<'_, L> {
    /// Adds the next item in key order. If the page is then full or `is_due`, commits it and returns `true`.
    pub async fn push(&mut self, item: Item, is_due: bool) -> Result<bool, Stop> {
        if let Some(item) = self.hooks.item(item) {
            self.page.push(item).map_err(SealError::from)?;
        }
        let commits = is_due || self.page.is_full();
        if commits {
            self.commit().await?;
        }
        Ok(commits)
    }

    /// Splits off the keys from `cut` onwards into a new shard, if they are all still in `remaining`.
    pub async fn split(&self, remaining: &mut KeyRange, cut: Key) -> Result<(), Stop> {
        if remaining.contains(&cut) && self.lease.split_off(&cut.0).await? {
            remaining.end = Some(cut);
        }
        Ok(())
    }

    /// Commits the last page and completes the shard.
    pub async fn finish(mut self) -> Result<(), Stop> {
        self.commit().await?;
        self.hooks.flush();
        self.lease.complete().await
    }

    /// Stores the page, then checkpoints it.
    async fn commit(&mut self) -> Result<(), Stop> {
        let page = std::mem::take(&mut self.page);
        let Some(sealed) = page.seal(self.lease.granted().run, self.cursor.as_ref())? else { return Ok(()) };
        let stored = sealed.store(|name, content| self.hooks.put(name, content));
        let stored = stored.map_err(|error| Stop::Failed(super::failed(self.store.place())(error)))?;
        let Cursor { key, page } = stored.cursor();
        let outcome = self.lease.checkpoint(&key.0, page.as_str().as_bytes()).await;
        self.hooks.checkpointed(page, outcome)?;
        self.cursor = Some(stored.committed().into_cursor());
        Ok(())
    }
}
