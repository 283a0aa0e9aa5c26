//! The simulated database. Like sled, it keeps a prefix of the unsynced batches after a power loss.

use std::collections::BTreeMap;

use gossip_core::record::{Change, Changes};

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug, Default)]
pub(super) struct DatabaseFile {
    pub(super) cached: Map,
    pub(super) durable: Map,
    pub(super) unsynced: Vec<Changes>,
}

impl DatabaseFile {
    pub(super) fn apply(&mut self, changes: Changes) {
        apply(&mut self.cached, changes.clone());
        self.unsynced.push(changes);
    }

    /// Makes the first `count` unsynced batches durable, and drops the others.
    pub(super) fn keep(&mut self, count: usize) {
        self.unsynced.drain(..).take(count).for_each(|changes| apply(&mut self.durable, changes));
    }
}

fn apply(map: &mut Map, changes: Changes) {
    for Change { key, value } in changes {
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }
}
