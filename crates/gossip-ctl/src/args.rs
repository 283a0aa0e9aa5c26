//! The command line of `gossipctl`.

mod certs;
mod job;
mod lease;
mod lock;
mod quota;
mod run;
#[cfg(test)]
mod tests;
mod work;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use gossip_client::{Consistency, ShardStatus};
use gossip_common::{DEFAULT_ENDPOINT, ELECTION_TIMEOUT_MS};

use super::parse::{self, Limit, Retention, ShardArg};
pub use certs::{CertsCommand, CertsDir, IssueArgs};
use job::WORK_HELP;
pub use job::{CsvOptions, JobInput, Preview, Quoting, Selection, Wait};
pub use lease::{Held, LeaseCommand, NewLease};
use lock::LOCK_HELP;
pub use lock::Lock;
pub use quota::{QuotaCommand, SetQuota};
pub use run::{Create, PoolItems};
pub use work::{Children, Results, Work};

// clap wraps this text to the terminal. So a paragraph is one line, and an indented line must fit in 80 columns.
const AFTER_HELP: &str = "\
Keys are given as text, or as hexadecimal digits after 0x. They are compared as bytes, so 9 is after 10. \
A range START..END excludes END; both are optional. Times are written as 500ms, 30s, 5m, 1h.

Exit codes:
  0    done
  1    refused: nothing was changed (see docs/reference/errors.md)
  2    unknown: it may have taken effect; repeat it with the printed --op-id
  3    no response from any node; for `status` and `members`, from at least one
  4    `check` found the machines too slow
  5    `wait`, `work`: the run failed or was cancelled, failed items remain, or
       the worker was drained. `run results`: results are missing
  6    `work`: too many items in a row failed on this machine
  7    `digest`: the nodes' states differ
  8    `digest`: not all nodes could be compared
  9    `wait`: the run had not ended by --deadline
  251  `lock`: the cluster refused the request or did not respond
  252  `lock`: the lock is held
  253  `lock`: the lock was lost. Otherwise `lock` exits as its command did
  254  the command line or the input is invalid
  255  gossipctl itself failed, or cannot read or write a file
  129, 130, 131, 143  `work` was stopped by SIGHUP, SIGINT, SIGQUIT, SIGTERM

Examples:
  export GOSSIP_ENDPOINTS=127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003
  gossipctl status
  find photos -type f | gossipctl run create thumbs --lines -
  gossipctl work thumbs -j 8 -- convert {} {}.png
  gossipctl wait thumbs
  gossipctl lock nightly-report -- ./report.sh

With your own shards and leases:
  gossipctl run create crawl
  gossipctl shard register crawl a:..m b:m.. --start
  gossipctl claim crawl --worker host-a --lease 30s
  gossipctl checkpoint crawl a --worker host-a --fence 1 --key dog
  gossipctl --json shard list crawl --status active";

/// Inspect and manage a gossip-rs cluster.
#[derive(Debug, Parser)]
#[command(name = "gossipctl", version, after_help = AFTER_HELP, max_term_width = 110)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Nodes to contact; one reachable node is enough
    #[arg(
        long,
        env = "GOSSIP_ENDPOINTS",
        value_name = "HOST:PORT,…",
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT,
        global = true
    )]
    pub endpoints: Vec<String>,
    /// The namespace for runs
    #[arg(long, env = "GOSSIP_TENANT", default_value = "default", global = true)]
    pub tenant: String,
    /// How long to retry a request, not counting --wait
    #[arg(long, env = "GOSSIP_TIMEOUT", value_name = "TIME", value_parser = parse::some_time, default_value = "10s", global = true)]
    pub timeout: Duration,
    /// Use TLS, and trust nodes signed by this CA
    #[arg(long, env = "GOSSIP_TLS_CA", value_name = "FILE", global = true)]
    pub tls_ca: Option<PathBuf>,
    /// Your certificate (PEM), from `certs client`
    #[arg(long, env = "GOSSIP_TLS_CERT", value_name = "FILE", global = true)]
    pub tls_cert: Option<PathBuf>,
    /// The key of --tls-cert
    #[arg(long, env = "GOSSIP_TLS_KEY", value_name = "FILE", global = true)]
    pub tls_key: Option<PathBuf>,
    /// Authenticate with this token (JWT) instead of a certificate
    #[arg(long, env = "GOSSIP_TOKEN_FILE", value_name = "FILE", global = true)]
    pub token_file: Option<PathBuf>,
    /// Ask only this node, without retries or redirects
    #[arg(long, value_name = "HOST:PORT", global = true)]
    pub node: Option<String>,
    /// Read the node's local state, which may be out of date
    #[arg(long, global = true)]
    pub stale: bool,
    /// Read the node's local state once it has applied this entry (`index` in --json)
    #[arg(long, value_name = "INDEX", global = true)]
    pub at_least: Option<u64>,
    /// Print results and errors as JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// Reuse an op id to retry a mutation safely [default: random]
    #[arg(long, value_name = "32 HEX DIGITS", value_parser = parse::op_id, global = true)]
    pub op_id: Option<u128>,
}

impl Global {
    pub fn consistency(&self) -> Consistency {
        if self.stale || self.at_least.is_some() { Consistency::Stale } else { Consistency::Linearizable }
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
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
    /// Create, inspect and end runs
    #[command(subcommand)]
    Run(RunCommand),
    /// List the tenants that have runs
    Tenants,
    /// Show how much of each quota is used, or change quotas
    Quota {
        #[command(subcommand)]
        command: Option<QuotaCommand>,
    },
    /// Run a command while holding a lock
    #[command(after_help = LOCK_HELP)]
    Lock(Lock),
    /// List the locks that are held
    Locks,
    /// Register and inspect shards
    #[command(subcommand)]
    Shard(ShardCommand),
    #[command(flatten)]
    Lease(LeaseCommand),
    /// Print a run's changes until it ends
    Watch { run: String },
    /// Run a command for each item of a job or a pool, or for each shard of any other run
    #[command(after_help = WORK_HELP)]
    Work {
        #[command(flatten)]
        args: Work,
        #[command(flatten)]
        preview: Preview,
    },
    /// Show a run's progress until it ends; exit 0 only if everything is done or skipped
    Wait(Wait),
    /// Inside `work`: print the keys from stdin that the shard still needs, sorted
    Todo,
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

#[derive(Debug, Subcommand)]
pub enum RunCommand {
    /// Create a run, or create and start a job or a pool
    Create(Create),
    /// Add items to a pool, all or none
    Add(PoolItems),
    /// Remove items from a pool, all or none. Their commands are stopped, and then their cursors are deleted
    Remove(PoolItems),
    /// List the tenant's runs
    List,
    /// Show a run
    Get { run: String },
    #[command(flatten)]
    Call(RunCall),
    #[command(flatten)]
    Job(JobCommand),
    /// Print the output that `work --results` has stored: each item once, in input order
    Results(Results),
    /// Print a run's changes until it ends
    Watch { run: String },
}

/// The commands that count items in a job, and shards in any other run.
#[derive(Debug, Subcommand)]
pub enum JobCommand {
    /// Show how much of a run is done, or the workers of a pool
    Progress { run: String },
    /// List the items that were set aside, the parked shards, or a pool's failing and unowned items
    Failed {
        run: String,
        /// List the skipped items or shards instead
        #[arg(long)]
        skipped: bool,
    },
    /// Let workers try failed items again
    Retry(Selection),
    /// Give up on failed items, so that the run can end as done
    Skip(Selection),
    /// Forget the progress of a job, so that all of its items run again
    Reset {
        run: String,
        /// Keep the items done that have an intact result in this folder
        #[arg(long, value_name = "DIR")]
        keep_results: Option<PathBuf>,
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
