//! The server's use of [`gossip_storage`]: the threads that write, and the size of the data folder.

pub(crate) mod encoder;
mod size;
pub mod thread;

pub use gossip_storage::{
    Disk, Identity, IdentityFile, Opened, PeerRejection, Snapshots, StoreError, check_usable, clear, is_opening, look,
};
pub use size::{Space, watch_space};
