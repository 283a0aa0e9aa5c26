//! Files and directories. Each has its cached state, its durable state, and the unsynced changes between the two.

use std::collections::BTreeMap;
use std::ffi::OsString;

use super::Loss;
use super::database::DatabaseFile;
use crate::rng::Stream;

/// The unit in which a write is torn. It is smaller than on real disks, because simulated records are small.
const SECTOR: usize = 16;

#[derive(Clone, Debug)]
pub(super) enum Inode {
    Directory(Directory),
    File(RegularFile),
    Database(DatabaseFile),
    Free,
}

impl Inode {
    pub(super) fn sync(&mut self) {
        match self {
            Inode::Directory(directory) => directory.keep(|| true),
            Inode::File(file) => file.unsynced.drain(..).for_each(|change| change.apply(&mut file.durable)),
            Inode::Database(database) => database.keep(usize::MAX),
            Inode::Free => {}
        }
    }

    /// After a failed sync, Linux marks the pages as clean. They stay readable, and no later sync writes them.
    pub(super) fn fail_sync(&mut self) {
        match self {
            Inode::File(file) => file.unsynced.clear(),
            Inode::Database(database) => database.unsynced.clear(),
            Inode::Directory(_) | Inode::Free => {}
        }
    }

    /// Returns what happened, if any data was lost.
    pub(super) fn lose_power(&mut self, rng: &mut Stream, possible: &[Loss]) -> Option<Loss> {
        let unsynced = match self {
            Inode::Directory(directory) => directory.unsynced.len(),
            Inode::File(file) => file.unsynced.len(),
            Inode::Database(database) => database.unsynced.len(),
            Inode::Free => return None,
        };

        let possible = if unsynced > 0 { possible } else { &[] };
        let fault = rng.try_pick(possible).copied();
        // The changes before this one survive.
        let first_lost = if fault.is_some() { rng.index(unsynced + 1) } else { unsynced };

        match self {
            Inode::Directory(directory) => {
                let mut numbers = 0..;
                let reordered = fault == Some(Loss::Reordered);
                directory.keep(|| numbers.next() < Some(first_lost) || (reordered && rng.chance_ppm(500_000)));
                directory.entries = directory.durable.clone();
            }
            Inode::File(file) => file.lose_power(first_lost, fault, rng),
            Inode::Database(database) => {
                database.keep(first_lost);
                database.cached = database.durable.clone();
            }
            Inode::Free => {}
        }
        fault.filter(|_| first_lost < unsynced)
    }

    pub(super) fn size(&self) -> usize {
        match self {
            Inode::File(file) => file.cached.len(),
            Inode::Database(database) => database.cached.values().map(Vec::len).sum(),
            Inode::Directory(_) | Inode::Free => 0,
        }
    }

    pub(super) fn has_data(&self) -> bool {
        match self {
            Inode::File(file) => !file.cached.is_empty(),
            Inode::Database(database) => !database.cached.is_empty(),
            Inode::Directory(_) | Inode::Free => false,
        }
    }

    /// Corrupts the data both in the cache and on disk.
    pub(super) fn corrupt(&mut self, rng: &mut Stream) {
        self.sync();
        match self {
            Inode::File(file) => {
                corrupt(&mut file.cached, rng);
                file.durable = file.cached.clone();
            }
            Inode::Database(database) => {
                let at = rng.index(database.cached.len());
                database.cached.values_mut().nth(at).into_iter().for_each(|value| corrupt(value, rng));
                database.durable = database.cached.clone();
            }
            Inode::Directory(_) | Inode::Free => {}
        }
    }
}

fn corrupt(bytes: &mut Vec<u8>, rng: &mut Stream) {
    let at = rng.index(bytes.len());
    if rng.chance_ppm(200_000) {
        bytes.truncate(at);
    } else if let Some(byte) = bytes.get_mut(at) {
        *byte ^= 1 << rng.below(8);
    }
}

/// Directory entries that change atomically, and their new inodes.
type Links = Vec<(OsString, Option<usize>)>;

#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    pub(super) entries: BTreeMap<OsString, usize>,
    durable: BTreeMap<OsString, usize>,
    unsynced: Vec<Links>,
}

impl Directory {
    pub(super) fn change(&mut self, links: Links) {
        relink(&mut self.entries, links.clone());
        self.unsynced.push(links);
    }

    /// Makes the unsynced changes durable for which `survives` returns true, and drops the others.
    fn keep(&mut self, mut survives: impl FnMut() -> bool) {
        self.unsynced.drain(..).filter(|_| survives()).for_each(|links| relink(&mut self.durable, links));
    }
}

fn relink(entries: &mut BTreeMap<OsString, usize>, links: Links) {
    for (name, inode) in links {
        match inode {
            Some(inode) => entries.insert(name, inode),
            None => entries.remove(&name),
        };
    }
}

#[derive(Clone, Debug)]
enum FileChange {
    Write(usize, Vec<u8>),
    SetLen(usize),
}

impl FileChange {
    fn apply(&self, contents: &mut Vec<u8>) {
        match self {
            FileChange::Write(offset, bytes) => write(contents, *offset, bytes),
            FileChange::SetLen(length) => contents.resize(*length, 0),
        }
    }
}

fn write(contents: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    contents.resize(contents.len().max(end), 0);
    contents[offset..end].copy_from_slice(bytes);
}

#[derive(Clone, Debug, Default)]
pub(super) struct RegularFile {
    pub(super) cached: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<FileChange>,
}

impl RegularFile {
    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.change(FileChange::Write(offset, bytes.to_vec()));
    }

    pub(super) fn set_len(&mut self, length: usize) {
        self.change(FileChange::SetLen(length));
    }

    fn change(&mut self, change: FileChange) {
        change.apply(&mut self.cached);
        self.unsynced.push(change);
    }

    fn lose_power(&mut self, first_lost: usize, fault: Option<Loss>, rng: &mut Stream) {
        for (number, change) in self.unsynced.drain(..).enumerate() {
            match (&change, fault) {
                _ if number < first_lost => change.apply(&mut self.durable),
                (FileChange::Write(offset, bytes), Some(Loss::Torn)) if number == first_lost => {
                    write(&mut self.durable, *offset, &bytes[..rng.index(bytes.len())]);
                }
                (FileChange::Write(offset, bytes), Some(Loss::Reordered)) => {
                    for (at, sector) in (*offset..).step_by(SECTOR).zip(bytes.chunks(SECTOR)) {
                        if rng.chance_ppm(700_000) {
                            write(&mut self.durable, at, sector);
                        }
                    }
                }
                _ => {}
            }
        }
        self.cached = self.durable.clone();
    }
}
