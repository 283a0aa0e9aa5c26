//! The file that records process starts, to detect a rolled-back disk. See [`gossip_core::starts`].

use std::collections::BTreeMap;

use gossip_core::mutants::Planted;
use gossip_core::starts::{Start, Starts as Record};

use crate::checked_json::{CachedFile, read, write};
use crate::dir::DataDir;
use crate::error::StoreError;

const FILE: &str = "starts";

/// The recorded starts of this node and its peers. Each change is durable when the call returns.
#[derive(Debug)]
pub(crate) struct Starts {
    record: CachedFile<Record>,
}

impl Starts {
    /// Reads the record, and changes nothing.
    ///
    /// # Errors
    /// The folder was rolled back, or is damaged.
    pub(crate) fn check(dir: &DataDir) -> Result<Record, StoreError> {
        let record: Record = read(dir, FILE)?.unwrap_or_default();
        match record.set_back {
            Some(why) => Err(StoreError::Foreign(why)),
            None => Ok(record),
        }
    }

    /// Records a new process start of this node.
    ///
    /// # Errors
    /// The folder was rolled back, is damaged, or cannot be written.
    pub(crate) fn begin(dir: &DataDir) -> Result<Self, StoreError> {
        let mut record = Starts::check(dir)?;
        record.begin(dir.backend.random() | 1);
        write(dir, FILE, &record)?;
        Ok(Starts { record: CachedFile::new(dir, FILE, record) })
    }

    pub(crate) fn own(&self) -> Start {
        self.record.get().own().clone()
    }

    /// Whether `node`'s process start is the one recorded for it.
    pub(crate) fn knows(&self, node: u64, start: &Start) -> bool {
        self.record.get().knows(node, start)
    }

    /// Records a process start of `node`, and removes nodes that are not in `known`. Returns `false` if that node's
    /// folder was rolled back.
    pub(crate) fn meet(&self, node: u64, start: &Start, known: &BTreeMap<u64, u64>) -> Result<bool, StoreError> {
        self.record.update(|record| {
            let follows = record.meet(node, start, Planted::NONE);
            if follows && start.count > 0 {
                record.keep(|node| known.contains_key(&node));
            }
            follows
        })
    }

    /// Marks this folder as rolled back, so that it is never used again.
    pub(crate) fn give_up(&self, why: &str) -> Result<(), StoreError> {
        self.record.update(|record| record.set_back = Some(why.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use gossip_core::starts::MARKS;

    use super::*;

    const N3: u64 = 3;

    fn known_peers() -> BTreeMap<u64, u64> {
        [(N3, 1)].into()
    }

    fn copy(from: &Path, to: &Path) {
        std::fs::copy(from.join(FILE), to.join(FILE)).unwrap();
    }

    #[test]
    fn rolled_back_folder_is_detected_after_any_number_of_starts() {
        let n2 = tempfile::tempdir().unwrap();
        let n3 = tempfile::tempdir().unwrap();
        let old = tempfile::tempdir().unwrap();
        let observer = Starts::begin(&n2.path().into()).unwrap();
        let start = || Starts::begin(&n3.path().into()).unwrap().own();
        assert!(observer.meet(N3, &start(), &known_peers()).unwrap());
        copy(n3.path(), old.path());
        // Start twice: no peer sees the first start, and n2 sees the second.
        let _ = start();
        let newest = start();
        assert!(
            !observer.knows(N3, &newest)
                && observer.meet(N3, &newest, &known_peers()).unwrap()
                && observer.knows(N3, &newest)
        );
        copy(old.path(), n3.path());
        let observer = Starts::begin(&n2.path().into()).unwrap();
        for _ in 0..MARKS {
            assert!(!observer.meet(N3, &start(), &known_peers()).unwrap());
        }
        // A node that has recorded no start cannot be checked.
        assert!(observer.knows(N3, &Start::default()));
    }

    #[test]
    fn a_rolled_back_folder_is_refused_at_each_start() {
        let folder = tempfile::tempdir().unwrap();
        Starts::begin(&folder.path().into()).unwrap().give_up("n2 has seen a later start").unwrap();
        for _ in 0..2 {
            let refused = Starts::begin(&folder.path().into()).unwrap_err();
            assert!(matches!(refused, StoreError::Foreign(why) if why == "n2 has seen a later start"));
        }
    }
}
