//! Selects connections by the process that opened them.

use std::net::SocketAddr;

use procfs::process::{FDTarget, Process};

/// Some of the connections to a link.
#[derive(Clone, Copy, Debug, Default)]
pub enum Callers {
    /// No connection.
    #[default]
    None,
    /// Every connection.
    All,
    /// Those of the process with this id.
    Process(u32),
}

impl Callers {
    pub(super) fn includes(self, from: SocketAddr, to: SocketAddr) -> bool {
        match self {
            Callers::None => false,
            Callers::All => true,
            Callers::Process(pid) => owns(pid, from, to).unwrap_or(false),
        }
    }
}

/// `None` if the process or the socket is gone.
fn owns(pid: u32, from: SocketAddr, to: SocketAddr) -> Option<bool> {
    let sockets = procfs::net::tcp().ok()?;
    let socket = sockets.iter().find(|socket| socket.local_address == from && socket.remote_address == to)?;
    let files = Process::new(pid.cast_signed()).ok()?.fd().ok()?;
    Some(files.flatten().any(|file| file.target == FDTarget::Socket(socket.inode)))
}
