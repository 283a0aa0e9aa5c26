//! Stored results in a folder or bucket. An interrupted scan resumes from them, and the next scan compares with them.

use crate::bucket::Access;
use crate::item::{Item, Key, SecretKey, from_hex, hex};
use crate::page::{Cursor, FORMAT, Open, Page, PageName, SealError, check_format, first_format};
use crate::private::{OWN_FOLDER, close_to_others};
use crate::scan::ENGINE_VERSION;
use crate::source::SourceError;
use crate::store::{HALF, ObservedETag, PageStore, StoreError, StoreLocation};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::time::{Duration, Instant};

/// A page is committed after this time even if it is not full. This limits the work that a crash loses.
const COMMIT_INTERVAL: Duration = Duration::from_secs(2);
/// The number of finished runs to keep: the newest, and the one to compare it with.
const KEPT: usize = 2;

#[derive(Debug, thiserror::Error)]
pub enum ResultsError {
    #[error("{0}: {1}")]
    Io(String, io::Error),
    #[error("{0} is not empty and contains no gossip-scan results")]
    Foreign(String),
    #[error("{0} is in use by another scan")]
    InUse(String),
    #[error("{0}/state.json: {1}")]
    State(String, serde_json::Error),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("{0}: {1}")]
    Format(String, String),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Seal(#[from] SealError),
}

/// The source and settings of a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The canonical name of the source.
    pub source: Key,
    /// A hash of the rules and options that affect the findings.
    pub policy: String,
    #[serde(default = "first_format")]
    pub engine: u32,
    /// See [`Source::snapshot`](crate::source::Source::snapshot).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub snapshot: String,
}

impl Plan {
    pub fn new(source: Key, policy: &str, snapshot: String) -> Self {
        Self { source, policy: hex(&Sha256::digest(policy)), engine: ENGINE_VERSION, snapshot }
    }

    /// Whether an unchanged entry has the same findings under both plans.
    fn is_compatible(&self, other: &Self) -> bool {
        (&self.source, &self.policy, self.engine) == (&other.source, &other.policy, other.engine)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Run {
    number: u64,
    plan: Plan,
    cursor: Option<Cursor>,
    /// The run's report has not been written yet, so its findings still count as new.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_unreported: bool,
}

/// The content of the state file, which is replaced atomically.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct State {
    #[serde(default = "first_format")]
    format: u32,
    /// The run that is in progress or was interrupted.
    current: Option<Run>,
    /// An interrupted run whose source has changed since. Its items are reused, but its cursor is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    superseded: Option<Run>,
    /// The finished runs, oldest first.
    finished: Vec<Run>,
}

/// A result store with exclusive access, enforced by a lock in a folder and by conditional writes in a bucket.
#[derive(Debug)]
pub struct Results {
    place: StoreLocation,
    store: PageStore,
    state: State,
    seen: ObservedETag,
    key: SecretKey,
    _lock: Option<File>,
}

/// The name of the state file, which identifies the committed pages.
const STATE: &str = "state.json";

impl Results {
    /// Opens or creates the results.
    pub fn open(path: &Path, access: &Access) -> Result<Self, ResultsError> {
        let failed = |error| ResultsError::Io(path.display().to_string(), error);
        let place = StoreLocation::open(path, access).map_err(failed)?;
        // Keep the folder private, because even the locations of secrets are sensitive.
        place.make(OWN_FOLDER).map_err(failed)?;
        let state = place.see(STATE).map_err(failed)?;
        if state.is_none() && place.names().map_err(failed)?.iter().any(|name| is_foreign(name)) {
            return Err(ResultsError::Foreign(place.to_string()));
        }
        let lock = match &place {
            StoreLocation::Folder(folder) => {
                // The user may have created the folder.
                close_to_others(&File::open(folder.path()).map_err(failed)?);
                Some(File::create(folder.path().join("lock")).map_err(failed)?)
            }
            StoreLocation::Bucket(..) => None,
        };
        if let Some(lock) = &lock {
            lock.try_lock().map_err(|error| match error {
                TryLockError::WouldBlock => ResultsError::InUse(place.to_string()),
                TryLockError::Error(error) => failed(error),
            })?;
        }
        // Read the state again: another scan may have ended just before this process got the lock.
        let (state, seen) = match place.see(STATE).map_err(failed)? {
            Some((text, seen)) => {
                let state = serde_json::from_slice(&text);
                (state.map_err(|error| ResultsError::State(place.to_string(), error))?, seen)
            }
            None => (State::default(), None),
        };
        check_format(state.format).map_err(|reason| ResultsError::Format(place.to_string(), reason))?;
        let store = PageStore::new(place.join("pages")).map_err(failed)?;
        let key = read_key(&place).map_err(failed)?;
        let mut this = Self { place, store, state: State::default(), seen, key, _lock: lock };
        this.save(State { format: FORMAT, ..state })?;
        Ok(this)
    }

    pub fn key(&self) -> &SecretKey {
        &self.key
    }

    /// Starts or resumes a run, and returns where to continue. An interrupted run with a different plan restarts from the
    /// beginning.
    pub fn begin(&mut self, plan: &Plan) -> Result<Bound<Key>, ResultsError> {
        if let Some(run) = self.state.current.as_ref().filter(|run| run.plan == *plan) {
            return Ok(run.cursor.as_ref().map_or(Bound::Unbounded, |cursor| Bound::Excluded(cursor.key.clone())));
        }
        let number = self.state.finished.last().map_or(1, |run| run.number + 1);
        let current = Some(Run { number, plan: plan.clone(), cursor: None, is_unreported: true });
        let interrupted = [&self.state.current, &self.state.superseded].into_iter().flatten();
        let reusable = interrupted.filter(|run| run.plan.is_compatible(plan));
        let superseded = reusable.max_by_key(|run| run.cursor.as_ref().map(|cursor| &cursor.key)).cloned();
        self.save(State { current, superseded, ..self.state.clone() })?;
        Ok(Bound::Unbounded)
    }

    /// The reusable items of earlier runs, in key order. Unreadable pages only mean that more is scanned again.
    pub fn earlier(&self, plan: &Plan) -> Result<impl Iterator<Item = Item> + Send + use<>, StoreError> {
        let superseded = self.state.superseded.as_ref();
        let covered = superseded.and_then(|run| run.cursor.as_ref()).map(|cursor| cursor.key.clone());
        let finished = self.items(self.state.finished.last().filter(|run| run.plan.is_compatible(plan)))?;
        let rest =
            finished.map_while(Result::ok).filter(move |item| covered.as_ref().is_none_or(|key| item.key > *key));
        Ok(self.items(superseded)?.map_while(Result::ok).chain(rest))
    }

    /// The items of the newest finished run, and the previous run's items if it had the same source.
    pub fn newest(&self) -> Result<(Items, Items), StoreError> {
        let mut runs = self.state.finished.iter().rev();
        let newest = runs.next();
        let before = runs.next().filter(|run| newest.is_some_and(|newest| newest.plan.source == run.plan.source));
        Ok((Box::new(self.items(newest)?), Box::new(self.items(before)?)))
    }

    fn items(
        &self,
        run: Option<&Run>,
    ) -> Result<impl Iterator<Item = Result<Item, StoreError>> + Send + use<>, StoreError> {
        let newest = run.and_then(|run| run.cursor.as_ref()).map(|cursor| &cursor.page);
        Ok(self.store.items(self.store.chain(newest)?))
    }

    /// Stores a page, then records it in the state file.
    fn commit(&mut self, page: Page<Open>) -> Result<(), ResultsError> {
        let Some(run) = &self.state.current else { return Ok(()) };
        let Some(sealed) = page.seal(&run.number.to_string(), run.cursor.as_ref())? else { return Ok(()) };
        let failed = |error| ResultsError::Io(self.place.to_string(), error);
        let stored = sealed.store(|name, content| self.store.put(name, content)).map_err(failed)?;
        let mut state = self.state.clone();
        state.current = Some(Run { cursor: Some(stored.cursor().clone()), ..run.clone() });
        // After an error the stored state is unknown, so this process must exit. The next process reads the state again.
        self.save(state)?;
        stored.committed();
        Ok(())
    }

    /// Finishes the run, and deletes the pages that are no longer needed.
    pub fn finish(&mut self) -> Result<(), ResultsError> {
        let mut finished = self.state.finished.clone();
        finished.retain(|run| !run.is_unreported);
        finished.extend(self.state.current.clone());
        finished.drain(..finished.len().saturating_sub(KEPT));
        self.save(State { format: FORMAT, current: None, superseded: None, finished })?;
        let mut keep = BTreeSet::<PageName>::new();
        for run in &self.state.finished {
            keep.extend(self.store.chain(run.cursor.as_ref().map(|cursor| &cursor.page))?);
        }
        self.store.sweep(&keep).map_err(|error| ResultsError::Io(self.place.to_string(), error))
    }

    /// Records that the report of the newest run was written. The next run is then compared with it.
    pub fn mark_reported(&mut self) -> Result<(), ResultsError> {
        let mut state = self.state.clone();
        state.finished.iter_mut().for_each(|run| run.is_unreported = false);
        self.save(state)
    }

    fn save(&mut self, state: State) -> Result<(), ResultsError> {
        let place = || self.place.to_string();
        let text = serde_json::to_vec_pretty(&state).map_err(|error| ResultsError::State(place(), error))?;
        match self.place.swap(STATE, &text, &mut self.seen) {
            Ok(()) => self.state = state,
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => return Err(ResultsError::InUse(place())),
            Err(error) => return Err(ResultsError::Io(place(), error)),
        }
        Ok(())
    }
}

pub type Items = Box<dyn Iterator<Item = Result<Item, StoreError>> + Send>;

/// Whether another program created this entry. Leftovers of a killed scan are not foreign.
fn is_foreign(name: &str) -> bool {
    !["lock", "key", "pages"].contains(&name) && !name.starts_with(HALF)
}

/// The key for hashing secrets. It is generated once, and stored only in the results.
fn read_key(place: &StoreLocation) -> io::Result<SecretKey> {
    let (text, _) = match place.see("key")? {
        Some(seen) => seen,
        None => {
            let text = hex(&rand::random::<[u8; 32]>()).into_bytes();
            place.swap("key", &text, &mut None)?;
            (text, None)
        }
    };
    let key = std::str::from_utf8(&text).ok().and_then(|text| from_hex(text.trim())?.try_into().ok());
    key.map(SecretKey::new).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the file \"key\" is damaged"))
}

/// Collects a run's items into pages.
#[derive(Debug)]
pub struct Recorder<'a> {
    results: &'a mut Results,
    page: Page<Open>,
    since: Instant,
}

impl<'a> Recorder<'a> {
    pub fn new(results: &'a mut Results) -> Self {
        Self { results, page: Page::new(), since: Instant::now() }
    }

    pub fn push(&mut self, item: Item) -> Result<(), ResultsError> {
        self.page.push(item).map_err(SealError::from)?;
        if self.page.is_full() || self.since.elapsed() >= COMMIT_INTERVAL {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), ResultsError> {
        self.results.commit(std::mem::take(&mut self.page))?;
        self.since = Instant::now();
        Ok(())
    }

    /// Commits the last page and ends the run.
    pub fn finish(mut self) -> Result<(), ResultsError> {
        self.flush()?;
        self.results.finish()
    }
}
