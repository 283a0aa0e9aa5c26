//! The subcommands that administer a cluster, in groups that a command line can include.

mod certs;
mod lease;
mod quota;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use gossip_client::ShardStatus;
use gossip_common::ELECTION_TIMEOUT_MS;

use super::parse::{self, Limit, Retention, ShardArg};
pub use certs::{CertsCommand, CertsDir, IssueArgs};
pub use lease::{Held, LeaseCommand, NewLease};
pub use quota::{QuotaCommand, SetQuota};

/// The commands that set up, inspect and change the nodes.
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Found a one-node cluster, whose node serves nothing until then
    Init,
    /// Show each endpoint's role and progress
    Status,
    /// Show each endpoint's view of the cluster
    Members,
    #[command(flatten)]
    Cluster(ClusterCommand),
    /// Check that all nodes have the same state
    Digest,
    /// Test under load whether the machines are fast enough
    Check(Check),
    /// Back up the cluster, for `gossip-worker restore`
    Backup {
        /// The file to write, or `-` for stdout. An existing file is replaced only when the backup is complete
        file: PathBuf,
    },
    /// Create and inspect TLS certificates
    #[command(subcommand)]
    Certs(CertsCommand),
}

/// The commands about tenants and their quotas.
#[derive(Debug, Subcommand)]
pub enum TenantCommand {
    /// List the tenants that have runs
    Tenants,
    /// Show how much of each quota is used, or change quotas
    Quota {
        #[command(subcommand)]
        command: Option<QuotaCommand>,
    },
}

#[derive(Args, Debug)]
pub struct Check {
    /// How long to apply load
    #[arg(long, value_name = "TIME", value_parser = parse::some_time, default_value = "60s")]
    pub r#for: Duration,
    /// The election timeout that the nodes were started with
    #[arg(long, env = "GOSSIP_ELECTION_TIMEOUT_MS", value_name = "MS", default_value_t = ELECTION_TIMEOUT_MS)]
    pub election_timeout_ms: u64,
}

/// Membership changes.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Transfer leadership
    Transfer {
        /// The voter that should lead [default: the most up-to-date one]
        to: Option<String>,
    },
    /// Add a node, which becomes a voter once it catches up
    Add {
        /// The node's name, as in its --id
        name: String,
        /// The address at which the other nodes reach it
        #[arg(value_name = "HOST:PORT")]
        address: String,
    },
    /// Remove a node
    Remove {
        /// The node's name
        name: String,
    },
    /// Let a node that lost its data rejoin
    Replace {
        /// The node's name
        name: String,
    },
}

/// The commands that send a single request.
#[derive(Debug, Subcommand)]
pub enum RunCall {
    /// Start a run, so that workers can acquire its shards
    Start { run: String },
    /// Limit how many commands or leases a run has at once
    Limit {
        run: String,
        /// A number; 0 pauses the run, and `none` removes the limit
        #[arg(value_parser = parse::limit)]
        limit: Limit,
    },
    /// Delete a run automatically once it has ended
    Retain {
        run: String,
        /// How long to keep the run after it has ended, such as 7d, or `forever`
        #[arg(value_name = "TIME", value_parser = parse::retention)]
        retention: Retention,
    },
    /// End a run as done; refused while a shard is active or parked
    Complete { run: String },
    /// End a run as failed and fence its workers
    Fail {
        run: String,
        #[arg(long, default_value = "")]
        reason: String,
    },
    /// End a run as cancelled and fence its workers
    Cancel {
        run: String,
        #[arg(long, default_value = "")]
        reason: String,
    },
    /// Delete an ended run and its shards
    Delete { run: String },
}

#[derive(Debug, Subcommand)]
pub enum ShardCommand {
    /// List a run's shards
    List {
        run: String,
        /// List only shards with this status
        #[arg(long)]
        status: Option<Status>,
    },
    /// Show a shard
    Get { run: String, shard: String },
    /// Add root shards to an open run, all or none
    Register {
        run: String,
        /// For example `a:..m b:m..`; write NAME=START..END if the name has a colon or a key has `=`
        #[arg(required = true, value_name = "NAME:START..END", value_parser = parse::shard)]
        shards: Vec<ShardArg>,
        /// Start the run in the same step
        #[arg(long)]
        start: bool,
    },
}

/// A shard's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Status {
    Active,
    Parked,
    Done,
    Split,
    Cancelled,
}

impl From<Status> for ShardStatus {
    fn from(status: Status) -> Self {
        match status {
            Status::Active => ShardStatus::Active,
            Status::Parked => ShardStatus::Parked,
            Status::Done => ShardStatus::Done,
            Status::Split => ShardStatus::Split,
            Status::Cancelled => ShardStatus::Cancelled,
        }
    }
}
