//! The subcommands and their flags.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use gossip_common::DEFAULT_ENDPOINT;

use crate::network::address::listen_address;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a single node without any set-up, and print example commands
    Dev {
        /// The address to listen on; port 0 picks a free one
        #[arg(long, env = "GOSSIP_LISTEN", default_value = DEFAULT_ENDPOINT, value_parser = listen_address)]
        listen: SocketAddr,
        /// The address of the status page; a free port is used if this one is taken
        #[arg(long, env = "GOSSIP_HTTP_LISTEN", default_value = "127.0.0.1:7080", value_parser = listen_address)]
        http_listen: SocketAddr,
        /// Keep the data in this folder, instead of a temporary one
        #[arg(long, value_name = "DIR")]
        data: Option<PathBuf>,
        /// Give every caller full access, and allow addresses beyond loopback [default: only this user and root]
        #[arg(long, env = "GOSSIP_INSECURE")]
        insecure: bool,
    },
    /// Write a backup from a stopped node's data folder
    Export {
        /// The node's data folder
        #[arg(long, env = "GOSSIP_DATA", value_name = "DIR")]
        data: PathBuf,
        /// The backup file to write, outside the data folder; - for stdout
        file: PathBuf,
        /// Has no effect: an export that may have lost entries always exits with 4
        #[arg(long, hide = true)]
        strict: bool,
    },
    /// Create a founder's data folder from a backup
    Restore(Restore),
}

/// The flags for restoring one initial member of a new cluster from a backup.
#[derive(Args, Clone, Debug)]
pub struct Restore {
    /// The backup, the same for each founder; - for stdin. Of several exports, the newest is restored
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// The founder's data folder, which must be missing or empty
    #[arg(long, env = "GOSSIP_DATA", value_name = "DIR")]
    pub data: PathBuf,
    /// The founder's name
    #[arg(long, env = "GOSSIP_ID", value_name = "NAME")]
    pub id: String,
    /// All founders of the new cluster: the same list that they will be started with
    #[arg(long, env = "GOSSIP_PEERS", value_name = "NAME=HOST:PORT,…")]
    pub peers: String,
    /// Ignored unless the clock is before 2025 or behind the backup; fences then continue N * 2^32 above the backup
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub times: Option<u64>,
}
