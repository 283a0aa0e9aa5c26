//! The identity file: which node of which cluster a data folder belongs to. It is read before anything is written, so a
//! failed startup check leaves the folder unchanged.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use gossip_core::level::Level;
use gossip_core::starts::Start;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::backend::Backend;
use crate::checked_json::{self, CachedFile};
use crate::database::VERSION;
use crate::dir::DataDir;
use crate::error::StoreError;
use crate::os::Os;
use crate::starts::Starts;

pub(crate) const FILE: &str = "identity";

/// The file that marks a state as different from the majority's.
const DIFFERS: &str = "differs";

/// A folder with only these entries counts as empty. An interrupted first startup leaves the first two behind, and
/// `mkfs` creates the third.
const IGNORED: [&str; 3] = ["LOCK", "identity.new", "lost+found"];

/// The limit on recorded peers, far above any real cluster.
const MAX_PEERS: usize = 256;

/// The node and cluster that a data folder belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The format version of the data folder: `VERSION` plus the cluster level.
    pub format: u32,
    /// The cluster's id, a hash of its initial state.
    pub cluster: String,
    /// The name set with `--id`.
    pub node: String,
    /// The Raft id.
    pub id: u64,
    /// The folder id, a random number. Peers record it to detect a node that returns without its data.
    #[serde(rename = "life")]
    pub folder_id: u64,
    /// The flags that the cluster was created with. Empty on a node that joined later.
    pub founding: String,
    /// Whether all other founding members have stored the folder id.
    /// Until then the node sends no Raft messages, because the loss of its folder could not be detected.
    pub met: bool,
    /// Whether the database was created. From then on a missing database means lost data.
    pub stored: bool,
    /// The folder id of each peer, by Raft id.
    #[serde(rename = "lives")]
    pub peer_folders: BTreeMap<u64, u64>,
    /// Whether the initial state came from a backup. An empty cluster is then never created in this folder.
    #[serde(default)]
    pub restored: bool,
    /// The fence offset with which the cluster was founded. Until [`Identity::met`] is set, it is this founder's proposal.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub fence_offset: u64,
    /// The time in the identity of a cluster that was founded without an offset. It is a copy from the log.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub time: u64,
    /// The origin in the identity of a restored cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Identity {
    /// The identity of a new folder.
    pub fn new(cluster: String, node: String, id: u64, founding: String) -> Self {
        // The id must not be zero, which means "none" on the wire.
        let folder_id = Os.random() | 1;
        let met = founding.is_empty();
        Identity {
            format: VERSION,
            cluster,
            node,
            id,
            folder_id,
            founding,
            met,
            stored: false,
            peer_folders: BTreeMap::new(),
            restored: false,
            fence_offset: 0,
            time: 0,
            origin: None,
        }
    }

    /// The highest cluster level (format version) that the cluster is known to have reached.
    pub fn level(&self) -> Level {
        Level(self.format.saturating_sub(VERSION))
    }

    /// The identity of a founding member that is restored from a backup. `alone` is true if it is the only one.
    pub fn restored(cluster: String, node: String, id: u64, founding: String, alone: bool) -> Self {
        // Use a newer format version, because the first release would create an empty cluster in a restored folder.
        const FORMAT: u32 = VERSION + 1;
        Identity { format: FORMAT, met: alone, restored: true, ..Identity::new(cluster, node, id, founding) }
    }
}

/// Reads the identity in a folder, and changes nothing. Returns `None` if the folder is missing or empty.
///
/// # Errors
/// The folder cannot be read, holds other files, has had a failed sync, or its identity is damaged.
pub fn look(dir: impl Into<DataDir>) -> Result<Option<Identity>, StoreError> {
    let dir = dir.into();
    dir.check_syncs()?;
    read(&dir)
}

/// Like [`look`], but ignores a failed sync.
pub(crate) fn read(dir: &DataDir) -> Result<Option<Identity>, StoreError> {
    let names = match dir.backend.list(&dir.path) {
        Ok(names) => names,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == ErrorKind::NotADirectory && dir.backend.exists(&dir.path) => {
            return Err(StoreError::Foreign(format!("data folder {dir} is not a folder")));
        }
        Err(error) => return Err(StoreError::Foreign(format!("cannot use data folder {dir}: {error}"))),
    };
    if let Some(identity) = checked_json::read(dir, FILE)? {
        return check_format(identity, dir).map(Some);
    }
    match names.iter().find(|name| !IGNORED.iter().any(|ignored| name == ignored)) {
        Some(name) => Err(StoreError::Foreign(format!(
            "data folder {dir} contains {name:?} but no identity file: it must be empty or belong to a node"
        ))),
        None => Ok(None),
    }
}

fn check_format(identity: Identity, dir: &DataDir) -> Result<Identity, StoreError> {
    const NEWEST: u32 = VERSION + Level::NEWEST.0;
    if (VERSION..=NEWEST).contains(&identity.format) {
        return Ok(identity);
    }
    Err(StoreError::Foreign(format!(
        "data folder {dir} has format {}, this build reads {VERSION} to {NEWEST}: use a build that supports it",
        identity.format
    )))
}

fn write(dir: &DataDir, identity: &Identity) -> Result<(), StoreError> {
    checked_json::write(dir, FILE, identity)
}

/// The identity file of a folder that this process has locked. Each change is durable when the call returns.
#[derive(Debug)]
pub struct IdentityFile {
    dir: DataDir,
    identity: CachedFile<Identity>,
    starts: Starts,
    met: watch::Sender<bool>,
}

/// Why a peer is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRejection {
    /// The peer has lost its data, or is a different node.
    OtherFolder,
    /// Too many peers are recorded.
    TooMany,
    /// The peer's data folder was rolled back to an older copy.
    RolledBack,
}

impl IdentityFile {
    /// Returns the stored identity, and changes nothing.
    ///
    /// # Errors
    /// Another process has initialized the folder, or it was rolled back or is damaged.
    pub(crate) fn check(dir: &DataDir, identity: &Identity) -> Result<Option<Identity>, StoreError> {
        let found = look(dir.clone())?;
        if found.as_ref().is_some_and(|found| found.folder_id != identity.folder_id || found.node != identity.node) {
            return Err(StoreError::InUse(dir.path.clone()));
        }
        Starts::check(dir)?;
        Ok(found)
    }

    /// Stores `identity` unless it is stored already, and records a new process start.
    ///
    /// # Errors
    /// Another process has initialized the folder, or it cannot be written.
    pub(crate) fn open(dir: &DataDir, identity: Identity) -> Result<Self, StoreError> {
        if IdentityFile::check(dir, &identity)?.as_ref() == Some(&identity) {
            // A killed process may have renamed the identity file without a sync.
            // No other file may become durable before it.
            dir.sync_dir(&dir.path)?;
        } else {
            write(dir, &identity)?;
        }
        let met = watch::channel(identity.met).0;
        let starts = Starts::begin(dir)?;
        Ok(IdentityFile { dir: dir.clone(), identity: CachedFile::new(dir, FILE, identity), starts, met })
    }

    /// Records that the database is about to be removed.
    pub(crate) fn forget_database(dir: &DataDir) -> Result<(), StoreError> {
        read(dir)?.map_or(Ok(()), |identity| write(dir, &Identity { stored: false, ..identity }))
    }

    /// The current identity.
    pub fn identity(&self) -> Identity {
        Identity::clone(&self.identity.get())
    }

    /// Subscribes to [`Identity::met`]: whether all other founding members have stored this node's folder id.
    pub fn met(&self) -> watch::Receiver<bool> {
        self.met.subscribe()
    }

    /// Sets [`Identity::met`], and the fence offset that the founders have agreed on.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn set_met(&self, fence_offset: u64) -> Result<(), StoreError> {
        self.identity.update(|identity| {
            identity.fence_offset = fence_offset;
            identity.met = true;
        })?;
        self.met.send_replace(true);
        Ok(())
    }

    /// The highest cluster level (format version) that the cluster is known to have reached.
    pub fn level(&self) -> Level {
        self.identity.get().level()
    }

    /// Records that this cluster level was reached.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn set_level(&self, level: Level) -> Result<(), StoreError> {
        self.identity.update(|identity| identity.format = identity.format.max(VERSION + level.0))
    }

    /// Sets [`Identity::time`].
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn set_time(&self, time: u64) -> Result<(), StoreError> {
        self.identity.update(|identity| identity.time = time)
    }

    pub(crate) fn set_stored(&self) -> Result<(), StoreError> {
        self.identity.update(|identity| identity.stored = true)
    }

    /// The start record of this process, as announced to peers.
    pub fn start(&self) -> Start {
        self.starts.own()
    }

    /// Marks this folder as rolled back, so that it is never used again.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn give_up(&self, why: &str) -> Result<(), StoreError> {
        self.starts.give_up(why)
    }

    /// Whether this folder's state was last found to differ from the majority's.
    pub fn differs(&self) -> bool {
        self.dir.backend.exists(&self.dir.join(DIFFERS))
    }

    /// Records the log index at which this folder's state differs from the majority's, or that it no longer does.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn set_differs(&self, index: Option<u64>) -> Result<(), StoreError> {
        match index {
            Some(index) => checked_json::write(&self.dir, DIFFERS, &index),
            None => self.dir.remove(DIFFERS).and_then(|()| self.dir.sync_dir(&self.dir.path)),
        }
    }

    /// Whether `node`'s process start is the newest one recorded for it.
    pub fn knows_start(&self, node: u64, start: &Start) -> bool {
        self.starts.knows(node, start)
    }

    /// Records a process start of a known peer.
    ///
    /// # Errors
    /// The peer was rolled back, or the folder cannot be written.
    pub fn meet(&self, node: u64, start: &Start) -> Result<Result<(), PeerRejection>, StoreError> {
        let identity = self.identity.get();
        Ok(if self.starts.meet(node, start, &identity.peer_folders)? { Ok(()) } else { Err(PeerRejection::RolledBack) })
    }

    /// Checks the folder id of `node` against the recorded one. Returns `None` if none is recorded.
    ///
    /// # Errors
    /// A different folder id is recorded.
    pub fn knows(&self, node: u64, folder_id: u64) -> Result<Option<()>, PeerRejection> {
        match self.identity.get().peer_folders.get(&node) {
            None => Ok(None),
            Some(known) if *known == folder_id => Ok(Some(())),
            Some(_) => Err(PeerRejection::OtherFolder),
        }
    }

    /// Records the folder id of `node`, and removes the peers for which `gone` is true.
    ///
    /// # Errors
    /// A different folder id is recorded, or the folder cannot be written.
    pub fn remember(
        &self,
        node: u64,
        folder_id: u64,
        gone: impl Fn(u64) -> bool,
    ) -> Result<Result<(), PeerRejection>, StoreError> {
        self.identity.update(|Identity { peer_folders, .. }| {
            match peer_folders.get(&node) {
                Some(known) if *known == folder_id => return Ok(()),
                Some(_) => return Err(PeerRejection::OtherFolder),
                None => {}
            }
            peer_folders.retain(|node, _| !gone(*node));
            if peer_folders.len() >= MAX_PEERS {
                return Err(PeerRejection::TooMany);
            }
            peer_folders.insert(node, folder_id);
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::time::Duration;
    use std::{fs, thread};

    use super::*;

    fn identity() -> Identity {
        Identity::new("c".into(), "n1".into(), 1, "peers=n1=a:1".into())
    }

    #[test]
    fn changes_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(look(folder.path()).unwrap(), None);
        let file = IdentityFile::open(&folder.path().into(), identity()).unwrap();
        assert_eq!(file.remember(2, 7, |_| false).unwrap(), Ok(()));
        assert_eq!(file.remember(3, 9, |_| false).unwrap(), Ok(()));
        file.set_met(5).unwrap();
        let found = look(folder.path()).unwrap().unwrap();
        assert_eq!((found.met, found.fence_offset, found.peer_folders.clone()), (true, 5, [(2, 7), (3, 9)].into()));
        let file = IdentityFile::open(&folder.path().into(), found).unwrap();
        assert_eq!(file.knows(2, 7), Ok(Some(())));
        assert_eq!(file.knows(2, 8), Err(PeerRejection::OtherFolder));
        assert_eq!(file.remember(2, 8, |_| false).unwrap(), Err(PeerRejection::OtherFolder));
        assert_eq!(file.remember(4, 1, |node| node == 3).unwrap(), Ok(()));
        assert_eq!(look(folder.path()).unwrap().unwrap().peer_folders, [(2, 7), (4, 1)].into());
    }

    #[test]
    fn a_reader_does_not_wait_for_a_change_and_sees_it_only_once_it_is_stored() {
        let folder = tempfile::tempdir().unwrap();
        let file = Arc::new(IdentityFile::open(&folder.path().into(), identity()).unwrap());
        file.remember(2, 7, |_| false).unwrap().unwrap();

        let read_during_change = |_| {
            let (sender, receiver) = mpsc::channel();
            let file = Arc::clone(&file);
            thread::spawn(move || sender.send(file.knows(2, 7)));
            assert_eq!(receiver.recv_timeout(Duration::from_secs(10)), Ok(Ok(Some(()))));
            true
        };
        file.remember(3, 9, read_during_change).unwrap().unwrap();
        assert_eq!(file.knows(2, 7), Ok(None));

        fs::create_dir(folder.path().join("identity.new")).unwrap();
        assert!(file.remember(4, 1, |_| true).is_err());
        assert_eq!((file.knows(3, 9), file.knows(4, 1)), (Ok(Some(())), Ok(None)));
    }

    #[test]
    fn foreign_folder_and_corrupt_identity_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("photo.jpg"), "x").unwrap();
        assert!(matches!(look(folder.path()), Err(StoreError::Foreign(_))));
        assert!(matches!(look(&folder.path().join("photo.jpg")), Err(StoreError::Foreign(_))));
        fs::remove_file(folder.path().join("photo.jpg")).unwrap();
        fs::create_dir(folder.path().join("lost+found")).unwrap();
        IdentityFile::open(&folder.path().into(), identity()).unwrap();
        let path = folder.path().join(FILE);
        let text = fs::read_to_string(&path).unwrap().replace("\"id\": 1", "\"id\": 2");
        fs::write(&path, text).unwrap();
        assert!(matches!(look(folder.path()), Err(StoreError::Damaged(_))));
    }
}
