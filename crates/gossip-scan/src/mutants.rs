//! Planted bugs of a shared scan, one name each: the proof that the harness can see a bug of that kind.
//!
//! Without the cargo feature `mutants` there is no way to plant one, and each question is the constant `false`.

use crate::item::Item;

/// Every planted bug. Each of them makes a scan lose, repeat or invent results (S9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "mutants", derive(clap::ValueEnum))]
pub enum Mutant {
    /// A page is committed first and stored later
    ScanCheckpointBeforeStore,
    /// The report reads every page that is there, committed or not
    ScanReportReadsOrphans,
    /// A worker that resumes a shard skips one file
    ScanResumesOneKeyLate,
    /// Folders are listed in the order of their names, which is not that of paths
    ScanWalksByNames,
    /// Results whose checkpoint was refused are handed in again with the next part
    ScanKeepsRefusedPage,
}

#[cfg(feature = "mutants")]
mod planted {
    use super::{Item, Mutant};
    use std::sync::{Mutex, OnceLock, PoisonError};

    static PLANTED: OnceLock<Mutant> = OnceLock::new();
    static REFUSED: Mutex<Vec<Item>> = Mutex::new(Vec::new());

    /// Plants a bug in this process.
    pub fn plant(mutant: Mutant) {
        _ = PLANTED.set(mutant);
    }

    pub(crate) fn is(mutant: Mutant) -> bool {
        PLANTED.get() == Some(&mutant)
    }

    /// Keeps what a refused page had.
    pub(crate) fn keep(items: Vec<Item>) {
        *REFUSED.lock().unwrap_or_else(PoisonError::into_inner) = items;
    }

    /// What was kept, once, as soon as all of it lies before this key.
    pub(crate) fn kept(start: &[u8]) -> Vec<Item> {
        let mut refused = REFUSED.lock().unwrap_or_else(PoisonError::into_inner);
        let fits = refused.last().is_some_and(|last| last.key.0.as_slice() < start);
        if fits { std::mem::take(&mut *refused) } else { Vec::new() }
    }
}

#[cfg(not(feature = "mutants"))]
mod planted {
    use super::{Item, Mutant};

    #[inline(always)]
    pub(crate) const fn is(_: Mutant) -> bool {
        false
    }

    pub(crate) fn keep(_: Vec<Item>) {}

    pub(crate) const fn kept(_: &[u8]) -> Vec<Item> {
        Vec::new()
    }
}

#[cfg(feature = "mutants")]
pub use planted::plant;
pub(crate) use planted::{is, keep, kept};
