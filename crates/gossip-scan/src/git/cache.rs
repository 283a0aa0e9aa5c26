//! Keeps recently used objects in memory. Most are needed twice: by a commit, and by its child.

use super::objects::Kind;
use bytes::Bytes;
use std::collections::HashMap;

/// The size in bytes at which a generation is replaced. The cache holds two generations.
const GENERATION_SIZE: usize = 4 << 20;
const BYTES_PER_OBJECT: usize = 160;

#[derive(Debug, Default)]
pub(super) struct ObjectCache {
    recent: HashMap<String, (Kind, Bytes)>,
    older: HashMap<String, (Kind, Bytes)>,
    recent_size: usize,
}

impl ObjectCache {
    pub(super) fn get(&mut self, id: &str) -> Option<(Kind, Bytes)> {
        if let Some((id, (kind, content))) = self.older.remove_entry(id) {
            self.insert(id, kind, content);
        }
        self.recent.get(id).cloned()
    }

    pub(super) fn insert(&mut self, id: String, kind: Kind, content: Bytes) {
        if self.recent_size >= GENERATION_SIZE {
            self.older = std::mem::take(&mut self.recent);
            self.recent_size = 0;
        }
        self.recent_size += BYTES_PER_OBJECT + content.len();
        self.recent.insert(id, (kind, content));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_objects_are_evicted() {
        let mut cache = ObjectCache::default();
        let content = Bytes::from(vec![0; GENERATION_SIZE / 4]);
        for number in 0..20 {
            cache.insert(number.to_string(), Kind::Blob, content.clone());
            assert!(cache.get("0").is_some());
        }
        assert!(cache.get("19").is_some() && cache.get("1").is_none());
    }
}
