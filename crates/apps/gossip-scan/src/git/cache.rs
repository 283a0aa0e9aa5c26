//! Keeps recently used objects in memory. Most are needed twice: by a commit, and by its child.

use super::objects::Kind;
use bytes::Bytes;
use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Mutex, MutexGuard, PoisonError};

const BYTES_PER_OBJECT: usize = 160;

/// Holds two generations. When the recent one is full, it replaces the older one.
#[derive(Debug)]
pub(super) struct ObjectCache<K> {
    generation_size: usize,
    generations: Mutex<Generations<K>>,
}

#[derive(Debug)]
struct Generations<K> {
    recent: HashMap<K, (Kind, Bytes)>,
    older: HashMap<K, (Kind, Bytes)>,
    recent_size: usize,
}

impl<K: Eq + Hash> ObjectCache<K> {
    /// A cache of about `size` bytes.
    pub(super) fn new(size: usize) -> Self {
        let generations = Generations { recent: HashMap::new(), older: HashMap::new(), recent_size: 0 };
        Self { generation_size: size / 2, generations: Mutex::new(generations) }
    }

    pub(super) fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<(Kind, Bytes)>
    where
        K: Borrow<Q>,
    {
        let mut generations = self.lock();
        if let Some(object) = generations.recent.get(key) {
            return Some(object.clone());
        }
        let (key, (kind, content)) = generations.older.remove_entry(key)?;
        drop(generations);
        self.insert(key, kind, content.clone());
        Some((kind, content))
    }

    pub(super) fn insert(&self, key: K, kind: Kind, content: Bytes) {
        let mut generations = self.lock();
        let Generations { recent, older, recent_size } = &mut *generations;
        if *recent_size >= self.generation_size {
            std::mem::swap(recent, older);
            recent.clear();
            *recent_size = 0;
        }
        *recent_size += BYTES_PER_OBJECT + content.len();
        recent.insert(key, (kind, content));
    }

    fn lock(&self) -> MutexGuard<'_, Generations<K>> {
        self.generations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_objects_are_evicted() {
        let cache = ObjectCache::new(8_000);
        let content = Bytes::from(vec![0; 1_000]);
        for number in 0..20 {
            cache.insert(number.to_string(), Kind::Blob, content.clone());
            assert!(cache.get("0").is_some());
        }
        assert!(cache.get("19").is_some() && cache.get("1").is_none());
    }
}
