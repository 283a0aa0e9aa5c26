//! Storage errors.

use std::path::{Path, PathBuf};

use gossip_core::record::Damaged;

/// Why the store cannot be used. Each of these errors is fatal.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process has locked the folder.
    #[error("data folder {0} is in use by another process")]
    InUse(PathBuf),
    /// The folder belongs to another node, has an unknown format, or is not accessible.
    #[error("{0}")]
    Foreign(String),
    /// Stored data is corrupt or missing.
    #[error("the store is damaged: {0}")]
    Damaged(String),
    /// An earlier process recorded a failed sync.
    #[error(
        "a sync has failed in data folder {0} ({1}), so its data may not be on disk. Check the disk, and keep the folder until \
         `gossipctl replace` has succeeded and the node has rejoined on a new one. If this is the cluster's only node, reboot, \
         delete the file `failed` in the folder, and start the node"
    )]
    Unsynced(PathBuf, String),
    /// Not enough free space.
    #[error("disk full: {free} bytes free for {}, {needed} are needed and {reserve} kept in reserve", folder.display())]
    Full {
        /// The data folder.
        folder: PathBuf,
        /// Free bytes.
        free: u64,
        /// The size of the write.
        needed: u64,
        /// The bytes that must stay free.
        reserve: u64,
    },
    /// A system call failed.
    #[error("{what}: {source}")]
    Io {
        /// The operation.
        what: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// sled reported an error.
    #[error("the database failed: {}", one_line(.0))]
    Database(#[from] sled::Error),
}

impl From<Damaged> for StoreError {
    fn from(damaged: Damaged) -> Self {
        StoreError::Damaged(damaged.0)
    }
}

/// sled's corruption errors contain line breaks and an empty backtrace.
pub(crate) fn one_line(error: &sled::Error) -> String {
    let words: Vec<String> = error.to_string().split_whitespace().map(str::to_owned).collect();
    words.join(" ").trim_end_matches("backtrace ()").trim_end().to_owned()
}

/// Adds the operation and the path to an I/O error.
pub(crate) fn cannot(verb: &str, path: &Path) -> impl FnOnce(std::io::Error) -> StoreError {
    move |source| StoreError::Io { what: format!("cannot {verb} {}", path.display()), source }
}
