//! The file of process starts. See [`gossip_core::starts`].

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use gossip_core::mutants::Planted;
use gossip_core::starts::{Start, Starts as Book};

use crate::checked_json::{read, write};
use crate::dir::DataDir;
use crate::error::StoreError;

const FILE: &str = "starts";

/// The recorded starts of this node and its peers. Each change is durable when the call returns.
#[derive(Debug)]
pub(crate) struct Starts {
    dir: DataDir,
    book: Mutex<Book>,
}

impl Starts {
    /// Records a new start of this node.
    ///
    /// # Errors
    /// The folder was rolled back, is damaged, or cannot be written.
    pub(crate) fn begin(dir: &DataDir) -> Result<Self, StoreError> {
        let mut book: Book = read(dir, FILE)?.unwrap_or_default();
        if let Some(why) = book.set_back {
            return Err(StoreError::Foreign(why));
        }
        book.begin(dir.backend.random() | 1);
        write(dir, FILE, &book)?;
        Ok(Starts { dir: dir.clone(), book: Mutex::new(book) })
    }

    fn lock(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn own(&self) -> Start {
        self.lock().own().clone()
    }

    /// Whether this start of `node` is the one that is known.
    pub(crate) fn knows(&self, node: u64, start: &Start) -> bool {
        self.lock().knows(node, start)
    }

    /// Records a start of `node`, and forgets nodes that are not in `known`. Returns `false` if that node's folder was rolled back.
    pub(crate) fn meet(&self, node: u64, start: &Start, known: &BTreeMap<u64, u64>) -> Result<bool, StoreError> {
        let mut book = self.lock();
        if !book.meet(node, start, Planted::NONE) {
            return Ok(false);
        }
        if start.count > 0 {
            book.keep(|node| known.contains_key(&node));
            write(&self.dir, FILE, &*book)?;
        }
        Ok(true)
    }

    /// Marks this folder as rolled back, so that it is never used again.
    pub(crate) fn give_up(&self, why: &str) -> Result<(), StoreError> {
        let mut book = self.lock();
        book.set_back = Some(why.to_owned());
        write(&self.dir, FILE, &*book)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use gossip_core::starts::MARKS;

    use super::*;

    const N3: u64 = 3;

    fn lives() -> BTreeMap<u64, u64> {
        [(N3, 1)].into()
    }

    fn copy(from: &Path, to: &Path) {
        std::fs::copy(from.join(FILE), to.join(FILE)).unwrap();
    }

    #[test]
    fn a_folder_that_was_set_back_is_recognised_however_often_it_starts() {
        let (n2, n3, old) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let witness = Starts::begin(&n2.path().into()).unwrap();
        let start = || Starts::begin(&n3.path().into()).unwrap().own();
        assert!(witness.meet(N3, &start(), &lives()).unwrap());
        copy(n3.path(), old.path());
        // Starts that nobody met, and one that n2 meets.
        let (_, newest) = (start(), start());
        assert!(
            !witness.knows(N3, &newest) && witness.meet(N3, &newest, &lives()).unwrap() && witness.knows(N3, &newest)
        );
        copy(old.path(), n3.path());
        let witness = Starts::begin(&n2.path().into()).unwrap();
        for _ in 0..MARKS {
            assert!(!witness.meet(N3, &start(), &lives()).unwrap());
        }
        // The first release does not report its starts, so it cannot be checked.
        assert!(witness.knows(N3, &Start::default()));
    }

    #[test]
    fn a_rolled_back_folder_is_refused_at_each_start() {
        let folder = tempfile::tempdir().unwrap();
        Starts::begin(&folder.path().into()).unwrap().give_up("n2 has met it later").unwrap();
        for _ in 0..2 {
            let refused = Starts::begin(&folder.path().into()).unwrap_err();
            assert!(matches!(refused, StoreError::Foreign(why) if why == "n2 has met it later"));
        }
    }
}
