//! Why the store cannot be used.

use std::path::PathBuf;

/// Below this many free bytes no more is written: a log torn by a full disk would cost the node.
pub(super) const RESERVE: u64 = 64 << 20;

/// Why the store cannot be used. All of them end the process.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process has the folder.
    #[error("data folder {0} is in use by another process")]
    InUse(PathBuf),
    /// The folder belongs to someone else, has another layout, or cannot be used at all.
    #[error("{0}")]
    Foreign(String),
    /// A record is not what was written.
    #[error("the store is damaged: {0}")]
    Damaged(String),
    /// A sync failed here before.
    #[error(
        "a sync has failed in data folder {0} ({1}): what it holds may not be on the disk. Look after the disk, remove this node from \
         the cluster, empty the folder, add it again"
    )]
    Unsynced(PathBuf, String),
    /// Too little room.
    #[error("disk full: {free} bytes free for {}, {needed} are needed and {RESERVE} kept in reserve", folder.display())]
    Full {
        /// Where.
        folder: PathBuf,
        /// Free bytes.
        free: u64,
        /// What the write takes.
        needed: u64,
    },
    /// The system refused.
    #[error("{what}: {source}")]
    Io {
        /// What was tried.
        what: String,
        /// The system's words.
        source: std::io::Error,
    },
    /// The database refused.
    #[error("the database failed: {}", one_line(.0))]
    Database(#[from] sled::Error),
}

/// Sled tells of damage with line breaks and a backtrace that is empty.
pub(super) fn one_line(error: &sled::Error) -> String {
    let words: Vec<String> = error.to_string().split_whitespace().map(str::to_owned).collect();
    words.join(" ").trim_end_matches("backtrace ()").trim_end().to_owned()
}

pub(super) fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> StoreError {
    let what = what.into();
    move |source| StoreError::Io { what, source }
}
