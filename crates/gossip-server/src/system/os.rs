//! The real operating system. `simulated_os.rs` has the same interface.

mod garbage;
mod port;
mod signals;
mod socket_owner;
pub(crate) mod thread;

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;
use std::sync::LazyLock;
use std::time::UNIX_EPOCH;

pub(crate) use garbage::discard;
use gossip_storage::DataDir;
pub(crate) use port::Port;
pub(crate) use signals::Signals;
pub(crate) use socket_owner::is_from_own_user_or_root;
pub(crate) use tokio::net::TcpListener;
use tonic::Status;

/// Whether something other than a listener reads the metrics.
pub(crate) const READS_METRICS: bool = false;

/// This process's id. A later process has a higher one, if the clocks agree.
pub(crate) fn process_id() -> u64 {
    static ID: LazyLock<u64> = LazyLock::new(|| {
        let began = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let random = RandomState::new().hash_one(began);
        began << 20 | random >> 44
    });
    *ID
}

/// A folder, with the file system that contains it.
pub(crate) fn folder(path: &Path) -> DataDir {
    path.into()
}

/// The total size of the readable files in `folder`.
pub(crate) fn folder_bytes(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => folder_bytes(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    });
    sizes.sum()
}

/// Registers a listening socket with the current runtime.
pub(crate) fn register(socket: std::net::TcpListener) -> io::Result<TcpListener> {
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket)
}

/// Each connection needs a file descriptor, and the soft limit is often 1,024. Returns the new limit.
pub(crate) fn raise_file_limit() -> usize {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return 1_024 };
    let files = match setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
        Ok(()) => hard,
        Err(error) => {
            tracing::info!(%error, soft, "cannot raise the limit on open files");
            soft
        }
    };
    usize::try_from(files).unwrap_or(usize::MAX)
}

/// Only the simulation records the mutations that a node receives.
pub(crate) fn record_request(_: &gossip_core::coordination::Command) {}

/// Only the simulation records the mutations that fail.
pub(crate) fn record_error(_op_id: &str, _: &Status) {}

/// Only the simulation compares the Raft messages with the data on disk. It uses this function and the next two.
pub(crate) fn record_message(_: &raft::eraftpb::Message) {}

pub(crate) fn record_recovery(_: &gossip_core::consensus::Recovered) {}

pub(crate) fn record_sync(_: &[gossip_core::consensus::Persist]) {}
