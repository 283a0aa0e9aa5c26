//! Caches the findings of file versions, which history scans encounter repeatedly: in a parent commit, or on several branches.

use crate::item::{Found, Item};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

/// The approximate size in bytes at which the cache is emptied.
const MAX_SIZE: usize = 32 << 20;
const BYTES_PER_VERSION: usize = 64;
const BYTES_PER_FINDING: usize = 400;

#[derive(Debug, Default)]
pub struct BlobCache(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The scanned bytes and the findings.
    versions: HashMap<[u8; 16], (u64, Vec<Found>)>,
    size: usize,
}

impl BlobCache {
    /// Fills in `item`, calling `scan` unless the result is cached. `inputs` must include everything that affects the result.
    pub(crate) fn fill(&self, inputs: &str, item: &mut Item, scan: impl FnOnce(&mut Item)) {
        let mut key = [0; 16];
        key.copy_from_slice(&Sha256::digest(inputs)[..16]);
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = lock().versions.get(&key).cloned();
        if let Some((bytes, found)) = known {
            item.bytes = bytes;
            item.found = found;
            return;
        }
        scan(item);
        let size = BYTES_PER_VERSION + item.found.len() * BYTES_PER_FINDING;
        if item.is_complete() && size <= MAX_SIZE {
            let mut state = lock();
            if state.size + size > MAX_SIZE {
                *state = State::default();
            }
            state.size += size;
            state.versions.insert(key, (item.bytes, item.found.clone()));
        }
    }
}
