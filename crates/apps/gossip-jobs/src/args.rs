//! The command line of `gossipctl`: the subcommands of this crate, and those of `gossip-ctl`, in the order of `--help`.

mod job;
mod lock;
mod run;
#[cfg(test)]
mod tests;
mod work;

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use gossip_ctl::Global;
use gossip_ctl::args::{LeaseCommand, NodeCommand, RunCall, ShardCommand, TenantCommand};

use job::WORK_HELP;
pub use job::{CsvOptions, JobInput, Preview, Quoting, Selection, Wait};
use lock::LOCK_HELP;
pub use lock::Lock;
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
  5    `wait`, `watch`, `work`: the run failed or was cancelled, failed items
       remain, the worker was drained, or another command has finished items.
       `run results`: results are missing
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

#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Node(NodeCommand),
    /// Create, inspect and end runs
    #[command(subcommand)]
    Run(RunCommand),
    #[command(flatten)]
    Tenant(TenantCommand),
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
