//! Gives each lease one owner in the process.
//!
//! Otherwise an earlier guard could release it under the one that resumed it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::watch;

use super::belief::{LeaseValidity, Lost};
use crate::client::Client;
use crate::client::shared::Shared;
use crate::values::types::Grant;

/// The tenant, run, shard, worker and fence. Leases of different clusters can have the same key.
type Key = ([String; 4], u64);
type Owners = Mutex<BTreeMap<Key, Vec<Entry>>>;

thread_local! {
    /// All owner tasks run on the background thread. A forked child starts a new one, and so inherits no owner.
    static OWNERS: Arc<Owners> = Arc::default();
}

/// The state that a guard and its task share with a later owner of their lease.
#[derive(Debug)]
pub(super) struct Ownership {
    /// The task has the only receiver.
    is_replaced: watch::Sender<bool>,
    /// The number of attempts to release the lease that may have taken effect.
    pub(super) open_releases: Arc<AtomicUsize>,
    pub(super) belief: OnceLock<Arc<LeaseValidity>>,
}

struct Entry {
    ownership: Arc<Ownership>,
    shared: Arc<Shared>,
    granted_ms: u64,
}

/// Until this is dropped, a later owner can replace the registered one.
pub(super) struct Registration {
    owners: Arc<Owners>,
    key: Key,
    ownership: Arc<Ownership>,
}

impl Ownership {
    /// The task must end when the receiver's value becomes true.
    pub(super) fn new() -> (Arc<Self>, watch::Receiver<bool>) {
        let (is_replaced, receiver) = watch::channel(false);
        (Arc::new(Ownership { is_replaced, open_releases: Arc::default(), belief: OnceLock::new() }), receiver)
    }

    /// Records that the guard sends a release itself. Returns `false` if it no longer owns the lease.
    pub(super) fn begin_release(&self) -> bool {
        // The borrow delays a replacement, which therefore sees the new count.
        let is_replaced = self.is_replaced.borrow();
        self.open_releases.fetch_add(usize::from(!*is_replaced), Ordering::Relaxed);
        !*is_replaced
    }

    pub(super) fn may_be_released(&self) -> bool {
        self.open_releases.load(Ordering::Relaxed) > 0
    }

    pub(super) fn register(self: &Arc<Self>, client: &Client, run: &str, grant: &Grant) -> Registration {
        let owners = OWNERS.with(Arc::clone);
        let lease = &grant.lease;
        let key = ([client.tenant(), run.into(), lease.shard.clone(), lease.worker.clone()], lease.fence);
        let entry =
            Entry { ownership: Arc::clone(self), shared: Arc::clone(client.shared()), granted_ms: grant.granted_ms };
        lock(&owners).entry(key.clone()).or_default().push(entry);
        Registration { owners, key, ownership: Arc::clone(self) }
    }
}

impl Entry {
    /// Clients of one cluster may have different endpoints. The time of the grant then identifies the lease.
    fn is_same_lease(&self, other: &Entry) -> bool {
        let share_endpoint =
            self.shared.routing.endpoints().iter().any(|endpoint| other.shared.routing.endpoints().contains(endpoint));
        share_endpoint || (self.granted_ms == other.granted_ms && self.granted_ms > 0)
    }
}

impl Registration {
    /// Stops the earlier owners of the lease, and inherits their unanswered releases.
    pub(super) async fn replace_earlier_owners(&self) {
        for earlier in self.earlier_owners() {
            earlier.is_replaced.send_replace(true);
            earlier.is_replaced.closed().await;

            if let Some(belief) = earlier.belief.get() {
                belief.lose(Lost::Finished);
            }
            self.ownership.open_releases.fetch_add(earlier.may_be_released().into(), Ordering::Relaxed);
        }
    }

    fn earlier_owners(&self) -> Vec<Arc<Ownership>> {
        let owners = lock(&self.owners);
        let entries = &owners[&self.key];
        let own = entries.iter().position(|entry| self.is_own(entry)).expect("only the drop removes the entry");
        let earlier = entries[..own].iter().filter(|entry| entry.is_same_lease(&entries[own]));
        earlier.map(|entry| Arc::clone(&entry.ownership)).collect()
    }

    fn is_own(&self, entry: &Entry) -> bool {
        Arc::ptr_eq(&entry.ownership, &self.ownership)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut owners = lock(&self.owners);
        let Some(entries) = owners.get_mut(&self.key) else { return };
        entries.retain(|entry| !self.is_own(entry));
        if entries.is_empty() {
            owners.remove(&self.key);
        }
    }
}

fn lock(owners: &Owners) -> MutexGuard<'_, BTreeMap<Key, Vec<Entry>>> {
    owners.lock().unwrap_or_else(PoisonError::into_inner)
}
