//! The command line of `gossipctl`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use gossip_client::ShardStatus;

use super::parse;

/// Where `gossip-worker dev` and the first node of every example serve.
pub const DEFAULT_ENDPOINT: &str = "127.0.0.1:7001";

/// How long followers wait for a silent leader, if the flags do not say.
pub(crate) const ELECTION_TIMEOUT_MS: u64 = 200;

const AFTER_HELP: &str = "\
Keys are given as text, or as hexadecimal digits after 0x. Ranges are START..END without END; either may be missing.
Times are written as 500ms, 30s, 5m, 1h.

Exit codes:
  0    done
  1    refused: nothing was and will be changed (the reason is in docs/errors.md)
  2    unknown: it may have taken place; run the same again with the --op-id that is printed
  3    no answer: no node could be reached, or none answered a read
  4    `check` found the machines too slow
  254  the command line is wrong
  255  gossipctl itself failed, for example writing its output
  129, 130, 131, 143  `work` was stopped by SIGHUP, SIGINT, SIGQUIT, SIGTERM

Examples:
  export GOSSIP_ENDPOINTS=127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003
  gossipctl status
  gossipctl run create crawl
  gossipctl shard register crawl a:..m b:m.. --start
  gossipctl claim crawl --worker host-a --lease 30s
  gossipctl checkpoint crawl a --worker host-a --fence 1 --key dog
  gossipctl --json shard list crawl --status active
  gossipctl work crawl -- ./scan.sh";

const WORK_HELP: &str = "\
The command finds in its environment:
  GOSSIP_RUN, GOSSIP_SHARD, GOSSIP_WORKER, GOSSIP_FENCE
  GOSSIP_START, GOSSIP_END   the shard's range, without END; empty: no bound
  GOSSIP_CURSOR              the last key that is processed already; empty: none
Keys are in hexadecimal. GOSSIP_START_TEXT, GOSSIP_END_TEXT and GOSSIP_CURSOR_TEXT have them as text, where they are text.

It saves how far it is with lines to file descriptor 3:
  echo \"checkpoint KEY\" >&3           KEY is text
  echo \"checkpoint-hex DIGITS\" >&3    DIGITS are hexadecimal, as in GOSSIP_START

Exit code 0 completes the shard. 75 gives it back. Anything else parks it, with the last line of stderr as the reason.
The command and all that it started are ended before another worker can get the shard.
Signals are passed on; the shard is then given back, and gossipctl ends with 128 and the signal's number.

A worker in three lines, for keys that are the names of files:
  ls corpus | gossipctl todo | while IFS= read -r file; do
    grep -H AKIA \"corpus/$file\"; echo \"checkpoint $file\" >&3
  done";

/// Looks at a gossip-rs cluster and works with it by hand.
#[derive(Debug, Parser)]
#[command(name = "gossipctl", version, after_help = AFTER_HELP, max_term_width = 110)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Args, Debug)]
pub struct Global {
    /// Nodes of the cluster; one that is up is enough
    #[arg(
        long,
        env = "GOSSIP_ENDPOINTS",
        value_name = "HOST:PORT,…",
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT,
        global = true
    )]
    pub endpoints: Vec<String>,
    /// Whose runs
    #[arg(long, env = "GOSSIP_TENANT", default_value = "default", global = true)]
    pub tenant: String,
    /// How long to try, waits in line not counted
    #[arg(long, env = "GOSSIP_TIMEOUT", value_name = "TIME", value_parser = parse::some_time, default_value = "10s", global = true)]
    pub timeout: Duration,
    /// Speak TLS with nodes of this CA
    #[arg(long, env = "GOSSIP_TLS_CA", value_name = "FILE", global = true)]
    pub tls_ca: Option<PathBuf>,
    /// Who you are: a certificate in PEM, as `certs client` makes it
    #[arg(long, env = "GOSSIP_TLS_CERT", value_name = "FILE", global = true)]
    pub tls_cert: Option<PathBuf>,
    /// The key of --tls-cert
    #[arg(long, env = "GOSSIP_TLS_KEY", value_name = "FILE", global = true)]
    pub tls_key: Option<PathBuf>,
    /// Who you are, instead of a certificate: a file with a token (JWT)
    #[arg(long, env = "GOSSIP_TOKEN_FILE", value_name = "FILE", global = true)]
    pub token_file: Option<PathBuf>,
    /// Ask only this node, once, and do not follow its hints
    #[arg(long, value_name = "HOST:PORT", global = true)]
    pub node: Option<String>,
    /// Read the asked node's own state at once, however old
    #[arg(long, global = true)]
    pub stale: bool,
    /// Read once the node has applied this log entry: the `index` of an answer
    #[arg(long, value_name = "INDEX", conflicts_with = "stale", global = true)]
    pub at_least: Option<u64>,
    /// Print JSON, errors too
    #[arg(long, global = true)]
    pub json: bool,
    /// The op id of a mutation, to be given again to learn what became of it [default: a new one]
    #[arg(long, value_name = "32 HEX DIGITS", value_parser = parse::op_id, global = true)]
    pub op_id: Option<u128>,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// How each endpoint's node stands
    Status,
    /// The cluster as each endpoint's node sees it: who answers, and what each says of itself
    Members,
    #[command(flatten)]
    Cluster(ClusterCommand),
    /// Put load on the cluster for a minute, and say whether its machines are fast enough
    Check(Check),
    /// Write a backup of the whole cluster, for `gossip-worker restore`
    Backup {
        /// Replaced in one step once the new one is whole; `-` is stdout
        file: PathBuf,
    },
    /// Make certificates for a cluster that speaks TLS, and explain them
    #[command(subcommand)]
    Certs(CertsCommand),
    /// Runs
    #[command(subcommand)]
    Run(RunCommand),
    /// The tenants that have runs
    Tenants,
    /// Shards of a run
    #[command(subcommand)]
    Shard(ShardCommand),
    #[command(flatten)]
    Lease(LeaseCommand),
    /// Tell each change of a run until it has ended
    Watch { run: String },
    /// Run a command on one free shard after the other, until the run has ended
    #[command(after_help = WORK_HELP)]
    Work(Work),
    /// For a command of `work`: print the keys on stdin, one a line, that its shard still has to process, in order
    Todo,
}

/// A measurement.
#[derive(Args, Debug)]
pub struct Check {
    /// How long
    #[arg(long, value_name = "TIME", value_parser = parse::some_time, default_value = "60s")]
    pub r#for: Duration,
    /// The election time-out that the nodes were started with
    #[arg(long, env = "GOSSIP_ELECTION_TIMEOUT_MS", value_name = "MS", default_value_t = ELECTION_TIMEOUT_MS)]
    pub election_timeout_ms: u64,
}

/// A command as a worker.
#[derive(Args, Debug)]
pub struct Work {
    pub run: String,
    /// Who works [default: this machine's name and the process's number]
    #[arg(long, env = "GOSSIP_WORKER")]
    pub worker: Option<String>,
    /// The lease's length; it is renewed while the command runs
    #[arg(long, value_name = "TIME", value_parser = parse::long_lease, default_value = "30s")]
    pub lease: Duration,
    /// What to run for each shard
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}

/// Certificates, in files.
#[derive(Debug, Subcommand)]
pub enum CertsCommand {
    /// Make a CA for ten years: ca.crt is for everybody, ca.key for you alone
    Init {
        #[command(flatten)]
        place: Place,
    },
    /// Make or renew the certificates of nodes: NAME.crt and NAME.key
    Node {
        /// As in their --id; `*` fits every node
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        life: Life,
    },
    /// Make or renew a client's certificate, for example worker-search.crt and worker-search.key
    Client {
        /// operator, or with a tenant operator/T, worker/T, reader/T; `*` is every tenant
        #[arg(required = true, value_name = "ROLE")]
        roles: Vec<String>,
        #[command(flatten)]
        life: Life,
    },
    /// Say whose certificates these are, what they allow, and until when
    Show {
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
}

#[derive(Args, Debug)]
pub struct Place {
    /// Where ca.crt and ca.key are, and where new files go
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub dir: PathBuf,
}

#[derive(Args, Debug)]
pub struct Life {
    #[command(flatten)]
    pub place: Place,
    /// How long they are valid
    #[arg(long, value_name = "DAYS", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    pub days: u32,
}

/// Mutations of the members.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Hand the leadership over
    Transfer {
        /// The voter that should lead [default: the one that is furthest ahead]
        to: Option<String>,
    },
    /// Add a node; it becomes a voter by itself once it has caught up
    Add {
        /// Its name, as in its --id
        name: String,
        /// Where the other nodes will reach it
        #[arg(value_name = "HOST:PORT")]
        address: String,
    },
    /// Remove a node
    Remove {
        /// Its name
        name: String,
    },
    /// Let a node that lost its data come back under its name and address
    Replace {
        /// Its name
        name: String,
    },
}

/// Mutations of one shard.
#[derive(Debug, Subcommand)]
pub enum LeaseCommand {
    /// Take one shard's lease
    Acquire {
        run: String,
        shard: String,
        #[command(flatten)]
        lease: NewLease,
    },
    /// Take the lease of the next free shard
    Claim {
        run: String,
        #[command(flatten)]
        lease: NewLease,
    },
    /// Move a lease's deadline
    Renew {
        #[command(flatten)]
        held: Held,
        /// From now
        #[arg(long, value_name = "TIME", value_parser = parse::duration, default_value = "30s")]
        lease: Duration,
    },
    /// Move the cursor forward
    Checkpoint {
        #[command(flatten)]
        held: Held,
        /// The last key that is fully processed
        #[arg(long, value_parser = parse::key)]
        key: Key,
        /// What the next holder needs to go on
        #[arg(long, value_parser = parse::key)]
        token: Option<Key>,
    },
    /// Give a lease back
    Release {
        #[command(flatten)]
        held: Held,
    },
    /// End a shard as done
    Complete {
        #[command(flatten)]
        held: Held,
        /// A last move of the cursor
        #[arg(long, value_parser = parse::key)]
        key: Option<Key>,
    },
    /// Set a shard aside until it is unparked
    Park {
        #[command(flatten)]
        held: Held,
        /// For people
        #[arg(long, default_value = "")]
        reason: String,
    },
    /// Make a parked shard active again
    Unpark { run: String, shard: String },
    /// Replace a shard by children
    SplitReplace {
        #[command(flatten)]
        held: Held,
        /// The first key of each child but the first
        #[arg(required = true, value_parser = parse::key)]
        cuts: Vec<Key>,
    },
    /// Give the right part of a shard to a new one; the lease goes on over the left part
    SplitResidual {
        #[command(flatten)]
        held: Held,
        /// The first key of the new shard
        #[arg(value_parser = parse::key)]
        at: Key,
    },
}

#[derive(Debug, Subcommand)]
pub enum RunCommand {
    #[command(flatten)]
    Call(RunCall),
    /// Tell each change of a run until it has ended
    Watch { run: String },
}

/// All that is one call.
#[derive(Debug, Subcommand)]
pub enum RunCall {
    /// Make a run, open for shards
    Create {
        run: String,
        /// Kept with it, for people and programs
        #[arg(long, default_value = "")]
        metadata: String,
    },
    /// The tenant's runs
    List,
    /// A run as it stands
    Get { run: String },
    /// Let an open run's shards be acquired
    Start { run: String },
    /// How much of a run is done
    Progress { run: String },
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
    /// Remove an ended run and all that is known of it
    Delete { run: String },
}

#[derive(Debug, Subcommand)]
pub enum ShardCommand {
    /// A run's shards
    List {
        run: String,
        /// Only those
        #[arg(long)]
        status: Option<Status>,
    },
    /// A shard as it stands
    Get { run: String, shard: String },
    /// Add root shards to an open run, all or none
    Register {
        run: String,
        /// For example `a:..m b:m..`; write NAME=START..END if the name has a colon
        #[arg(required = true, value_name = "NAME:START..END", value_parser = parse::shard)]
        shards: Vec<gossip_client::ShardSpec>,
        /// Start the run in the same step
        #[arg(long)]
        start: bool,
    },
}

/// A lease to take.
#[derive(Args, Debug)]
pub struct NewLease {
    /// Who takes it
    #[arg(long, env = "GOSSIP_WORKER")]
    pub worker: String,
    /// For how long
    #[arg(long, value_name = "TIME", value_parser = parse::duration, default_value = "30s")]
    pub lease: Duration,
    /// How long to wait in line
    #[arg(long, value_name = "TIME", value_parser = parse::duration, default_value = "0s")]
    pub wait: Duration,
}

/// A lease that is held.
#[derive(Args, Debug)]
pub struct Held {
    pub run: String,
    pub shard: String,
    /// Who holds it
    #[arg(long, env = "GOSSIP_WORKER")]
    pub worker: String,
    /// The fence of the grant
    #[arg(long)]
    pub fence: u64,
}

/// Bytes of a key; clap would take a bare `Vec` for a list of arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key(pub Vec<u8>);

/// Where a shard is in its life.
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
