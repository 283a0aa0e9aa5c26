//! Code that the server and `gossipctl` share. It depends on neither Raft nor sled.

pub mod atomic_file;
pub mod backup;
pub mod condition;
pub mod data_folder;
pub mod format;
pub mod job;
pub mod logs;
pub mod memory;
pub mod names;
pub mod replacement;
pub mod roles;
pub mod signals;
pub mod write;

/// The address of `gossip-worker dev`, and the default for `gossipctl --endpoints`.
pub const DEFAULT_ENDPOINT: &str = "127.0.0.1:7001";

/// The default for `--election-timeout-ms`.
pub const ELECTION_TIMEOUT_MS: u64 = 200;
