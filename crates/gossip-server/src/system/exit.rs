//! The errors that end the process.

use gossip_storage::StoreError;

/// Why a node failed to start, or stopped unexpectedly.
#[derive(Debug, thiserror::Error)]
pub enum Exit {
    /// A flag, the port or the data directory is unusable. Nothing was changed.
    #[error("{0}")]
    Config(String),
    /// The node cannot continue.
    #[error("{0}")]
    Fatal(String),
    /// `export` wrote a backup, but could not save all entries.
    #[error("{0}")]
    Incomplete(String),
}

impl Exit {
    /// The process's exit code.
    pub fn code(&self) -> u8 {
        match self {
            Exit::Config(_) => 2,
            Exit::Fatal(_) => 3,
            Exit::Incomplete(_) => 4,
        }
    }
}

impl From<StoreError> for Exit {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::InUse(_) | StoreError::Foreign(_) => Exit::Config(error.to_string()),
            _ => Exit::Fatal(error.to_string()),
        }
    }
}
