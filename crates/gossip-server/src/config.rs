//! The flags and environment variables. They are validated before anything is written.

mod near_miss;
mod subcommands;
pub mod tuning;
mod unused;

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Parser, ValueEnum};
use gossip_common::ELECTION_TIMEOUT_MS;
use gossip_core::consensus::{Config, Member, Members};
use gossip_core::coordination::Invalid;
use gossip_core::coordination::limits::Quotas;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;

use crate::auth::{Auth, AuthArgs};
pub use crate::config::subcommands::{Command, Restore};
use crate::config::tuning::Tuning;
pub use crate::config::unused::UnusedVariables;
pub use crate::network::address::{check_address, check_node_name, same_address};
use crate::network::address::{host_names, is_loopback, items, listen_address, reachable};

const EXAMPLES: &str = "Examples:
  # A single node with a temporary data folder, for experiments
  gossip-worker dev

  # Three nodes on one machine
  P=n1=127.0.0.1:7001,n2=127.0.0.1:7002,n3=127.0.0.1:7003
  gossip-worker --id n1 --listen 127.0.0.1:7001 --peers $P --data gossip/n1 &
  gossip-worker --id n2 --listen 127.0.0.1:7002 --peers $P --data gossip/n2 &
  gossip-worker --id n3 --listen 127.0.0.1:7003 --peers $P --data gossip/n3 &

  # A fourth one, after `gossipctl add n4 127.0.0.1:7004`
  gossip-worker --id n4 --listen 127.0.0.1:7004 --data gossip/n4 \\
    --join 127.0.0.1:7001,127.0.0.1:7002

Exit codes: 0 stopped by a signal, or removed from the cluster; 2 a flag, a port or the data folder is invalid (nothing \
was changed), or this node lost its data and the cluster rejects it; 3 a disk error or another fatal error; 4 `export` \
wrote the backup, but entries may be lost.";

const IN_FLIGHT_MIB: u32 = 64;
const COMPARE_INTERVAL_S: u64 = 300;

/// One node of a gossip-rs cluster: assigns shards to workers under fenced leases.
#[derive(Debug, Parser)]
#[command(name = "gossip-worker", version, after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Option<Command>,
    #[command(flatten)]
    pub node: NodeArgs,
}

/// How logs are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable lines
    #[default]
    Text,
    /// One JSON object per line
    Json,
}

/// The flags of a node.
#[derive(Args, Clone, Debug)]
pub struct NodeArgs {
    /// This node's name, unique in the cluster, for example n1
    #[arg(long, env = "GOSSIP_ID", value_name = "NAME")]
    pub id: Option<String>,
    /// The address to listen on, for clients and peers
    #[arg(long, env = "GOSSIP_LISTEN", value_name = "ADDR:PORT", value_parser = listen_address)]
    pub listen: Option<SocketAddr>,
    /// All founders and their current addresses. Use the same list on each, and never change the names
    #[arg(long, env = "GOSSIP_PEERS", value_name = "NAME=HOST:PORT,…")]
    pub peers: Option<String>,
    /// Join a running cluster through these nodes. A founder without data does so once it is replaced
    #[arg(long, env = "GOSSIP_JOIN", value_name = "HOST:PORT,…")]
    pub join: Option<String>,
    /// The address at which nodes and clients reach this node, if it differs from its --peers entry or --listen
    #[arg(long, env = "GOSSIP_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// This node's data folder, created if it is missing
    #[arg(long, env = "GOSSIP_DATA", value_name = "DIR")]
    pub data: Option<PathBuf>,
    #[command(flatten)]
    pub auth: AuthArgs,
    /// Forward writes to the leader without being asked, for stock gRPC channels and load balancers
    #[arg(long, env = "GOSSIP_FORWARD_WRITES")]
    pub forward_writes: bool,
    /// Serve Prometheus metrics here, at /metrics
    #[arg(long, env = "GOSSIP_METRICS_LISTEN", value_name = "ADDR:PORT", value_parser = listen_address)]
    pub metrics_listen: Option<SocketAddr>,
    /// Serve the status page, /metrics, /ready and /live here
    #[arg(long, env = "GOSSIP_HTTP_LISTEN", value_name = "ADDR:PORT", value_parser = listen_address)]
    pub http_listen: Option<SocketAddr>,
    /// More host names for the status page and the metrics without TLS, besides localhost, --id and the node's address
    #[arg(long, env = "GOSSIP_HTTP_HOSTS", value_name = "NAME,…")]
    pub http_hosts: Option<String>,
    /// How logs are written
    #[arg(long, env = "GOSSIP_LOG_FORMAT", value_enum, default_value_t)]
    pub log_format: LogFormat,
    /// A tracing filter, for example info,gossip_worker=debug
    #[arg(long, env = "GOSSIP_LOG", value_name = "FILTER", default_value = "info")]
    pub log: String,
    /// A follower starts an election after one to two times this long without a message from the leader. It grows by
    /// itself on a slow network
    #[arg(long, env = "GOSSIP_ELECTION_TIMEOUT_MS", default_value_t = ELECTION_TIMEOUT_MS, value_parser = clap::value_parser!(u64).range(50..=60_000))]
    pub election_timeout_ms: u64,
    /// Take a snapshot after this many log entries
    #[arg(long, env = "GOSSIP_SNAPSHOT_ENTRIES", default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(100..=10_000_000))]
    pub snapshot_entries: u64,
    /// Take a snapshot after this many MiB of log entries. At most a sixteenth of the memory
    #[arg(long, env = "GOSSIP_SNAPSHOT_MIB", default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=65_536))]
    pub snapshot_mib: u64,
    /// The size of each memory budget: arriving requests, mutations and reads. At most a sixteenth of the memory
    #[arg(long, env = "GOSSIP_IN_FLIGHT_MIB", default_value_t = IN_FLIGHT_MIB, value_parser = clap::value_parser!(u32).range(16..=2_047))]
    pub in_flight_mib: u32,
    /// The memory that this node may use. The default byte quota fits a majority of nodes [default: the limit of the
    /// machine or the cgroup]
    #[arg(long, env = "GOSSIP_MEMORY_MIB", value_parser = clap::value_parser!(u64).range(128..=1 << 30))]
    pub memory_mib: Option<u64>,
    /// The number of threads for connections and consensus [default: a quarter of the cores, from 1 to 4]
    #[arg(long, env = "GOSSIP_THREADS", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub threads: Option<u16>,
    /// While this node leads, compare the members' states after this many seconds, and after a member starts
    #[arg(long, env = "GOSSIP_COMPARE_INTERVAL_S", default_value_t = COMPARE_INTERVAL_S, value_parser = clap::value_parser!(u64).range(2..))]
    pub compare_interval_s: u64,
    /// Keep the cluster from rising above this level, so that you can roll back
    #[arg(long, env = "GOSSIP_HOLD_LEVEL", value_name = "LEVEL")]
    pub hold_level: Option<u32>,
    /// The shard quota per tenant, including finished shards. Set when the cluster is created; must match on all
    /// founders
    #[arg(long, env = "GOSSIP_SHARDS_PER_TENANT", default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub shards_per_tenant: u64,
    /// The run quota per tenant, including ended runs. Set when the cluster is created; must match on all founders
    #[arg(long, env = "GOSSIP_RUNS_PER_TENANT", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub runs_per_tenant: u64,
    /// Enable the flags for fault injection
    #[arg(long, env = "GOSSIP_UNSAFE_TESTING")]
    pub unsafe_testing: bool,
    /// Skew the clocks as this file specifies (needs --unsafe-testing)
    #[arg(long, env = "GOSSIP_CLOCK_CONTROL", value_name = "FILE", hide = true)]
    pub clock_control: Option<PathBuf>,
    /// Hold exchanges at the points that a test arms in this folder (needs --unsafe-testing)
    #[arg(long, env = "GOSSIP_FAULT_POINTS", value_name = "DIR", hide = true)]
    pub fault_points: Option<PathBuf>,
    /// Connect to these peers through a test's proxy (needs --unsafe-testing)
    #[arg(long, env = "GOSSIP_PEER_VIA", value_name = "NAME=HOST:PORT,…", hide = true)]
    pub peer_via: Option<String>,
    /// Override internal sizes and limits (needs --unsafe-testing)
    #[arg(long, env = "GOSSIP_TUNING", value_name = "NAME=NUMBER,…", hide = true)]
    pub tuning: Option<Tuning>,
    /// Enable this planted bug (needs --unsafe-testing)
    #[cfg(feature = "mutants")]
    #[arg(long, env = "GOSSIP_MUTANT", value_name = "NAME", value_parser = mutant_names(), hide = true)]
    pub mutant: Option<String>,
}

/// How the node finds its cluster. At least one field is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The initial members, from `--peers`.
    pub founders: Option<Members>,
    /// The addresses from `--join`.
    pub seeds: Vec<String>,
}

/// Where the status page is served.
#[derive(Clone, Debug)]
pub enum HttpListen {
    /// An address that the node binds when it starts.
    Address(SocketAddr),
    /// A socket that is already listening.
    Socket(Arc<TcpListener>),
}

/// The validated flags.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The node's name.
    pub id: String,
    /// The gRPC listening address.
    pub listen: SocketAddr,
    /// The address at which other nodes and clients reach this node.
    pub address: String,
    /// Whether `address` comes from `--advertise`.
    pub advertised: bool,
    /// How the node finds its cluster.
    pub cluster: Cluster,
    /// The data folder.
    pub data: PathBuf,
    /// The folder in `GOSSIP_DATA`, if `--data` names another.
    pub overridden_data: Option<PathBuf>,
    /// Whether this is `gossip-worker dev`, which founds its cluster without `gossipctl init`.
    pub is_dev: bool,
    /// The time between two comparisons of the members' states.
    pub compare_interval: Duration,
    /// The value of `--hold-level`, which may exceed the levels of this build.
    pub hold_level: Option<Level>,
    /// TLS and authentication.
    pub auth: Auth,
    /// Whether a write without the header `gossip-forward` is forwarded.
    pub forward_writes: bool,
    /// Where to serve metrics.
    pub metrics_listen: Option<SocketAddr>,
    /// Where to serve the status page.
    pub http: Option<HttpListen>,
    /// The names by which an HTTP request without TLS may address this node.
    pub host_names: Vec<String>,
    /// The consensus settings, without the random seed.
    pub group: Config,
    /// The quotas of a new cluster.
    pub quotas: Quotas,
    /// The memory that this node may use, if known.
    pub memory_bytes: Option<u64>,
    /// The size of each memory budget: arriving requests, mutations and reads.
    pub in_flight_bytes: u32,
    /// The file that skews the clocks in tests.
    pub clock_control: Option<PathBuf>,
    /// The folder through which a test arms fault points.
    pub fault_points: Option<PathBuf>,
    /// The addresses of fault-injecting proxies, by peer name.
    pub detours: BTreeMap<String, String>,
    /// The number of threads for connections and consensus.
    pub threads: usize,
    /// Internal sizes and limits.
    pub tuning: Tuning,
    /// The planted bug.
    pub planted: Planted,
}

/// Rejects a path with quotes or spaces around it. An environment file keeps quotes that a shell would remove, and the
/// node would then start empty in a new folder.
fn check_folder(data: &Path) -> Result<(), Invalid> {
    let text = data.to_string_lossy();
    let is_stray = |c: char| c.is_whitespace() || matches!(c, '"' | '\'');
    if text.starts_with(is_stray) || text.ends_with(is_stray) {
        return Err(Invalid::new("--data", format!("{text:?} has quotes or spaces around it: remove them")));
    }
    Ok(())
}

/// Parses a list of `NAME=HOST:PORT`.
fn named_addresses(field: &str, text: &str) -> Result<BTreeMap<String, String>, Invalid> {
    let mut pairs = BTreeMap::<String, String>::new();
    for item in items(text) {
        let Some((name, address)) = item.split_once('=') else {
            return Err(Invalid::new(field, format!("{item:?} must be NAME=HOST:PORT")));
        };
        check_node_name(field, name)?;
        check_address(field, address)?;
        if pairs.values().any(|other| same_address(other, address)) {
            return Err(Invalid::new(field, format!("two nodes at {address}")));
        }
        if pairs.insert(name.to_owned(), address.to_owned()).is_some() {
            return Err(Invalid::new(field, format!("{name} is listed twice")));
        }
    }
    Ok(pairs)
}

/// The founding members, with ids assigned in name order, and the member named `id`.
///
/// # Errors
/// Returns the flag that is invalid.
pub fn founders(id: &str, peers: &str) -> Result<(Members, Member), Invalid> {
    let peers = named_addresses("--peers", peers)?;
    if !matches!(peers.len(), 1 | 3 | 5) {
        return Err(Invalid::new("--peers", format!("a cluster has 1, 3 or 5 founders, not {}", peers.len())));
    }

    let member = |(id, (name, address))| Member { id, name, address, voter: true };
    let nodes: Vec<Member> = (1..).zip(peers).map(member).collect();
    let own = nodes.iter().find(|member| member.name == id).cloned();
    let own = own.ok_or_else(|| Invalid::new("--id", format!("{id} is not among --peers")))?;
    Ok((Members { next_id: nodes.len() as u64 + 1, nodes }, own))
}

impl NodeArgs {
    /// The flags for a single-node cluster.
    pub fn alone(name: &str, listen: SocketAddr, data: &Path) -> Self {
        let Quotas { shards_per_tenant, runs_per_tenant } = Quotas::default();
        let defaults = Config::default();

        NodeArgs {
            id: Some(name.into()),
            listen: Some(listen),
            peers: Some(format!("{name}={}", reachable(listen))),
            join: None,
            advertise: None,
            data: Some(data.into()),
            auth: AuthArgs::default(),
            forward_writes: false,
            metrics_listen: None,
            http_listen: None,
            http_hosts: None,
            log_format: LogFormat::Text,
            log: "info".into(),
            election_timeout_ms: ELECTION_TIMEOUT_MS,
            snapshot_entries: defaults.snapshot_entries,
            snapshot_mib: defaults.snapshot_bytes >> 20,
            in_flight_mib: IN_FLIGHT_MIB,
            memory_mib: None,
            threads: None,
            compare_interval_s: COMPARE_INTERVAL_S,
            hold_level: None,
            shards_per_tenant,
            runs_per_tenant,
            unsafe_testing: false,
            clock_control: None,
            fault_points: None,
            peer_via: None,
            tuning: None,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// The error that lists the missing required flags.
    fn missing(&self) -> Invalid {
        let needed =
            [("--id", self.id.is_none()), ("--listen", self.listen.is_none()), ("--data", self.data.is_none())];
        let flags: Vec<_> = needed.into_iter().filter_map(|(flag, missing)| missing.then_some(flag)).collect();
        let verb = if flags.len() == 1 { "is" } else { "are" };
        Invalid::new(flags.join(", "), format!("{verb} missing (see --help)"))
    }

    /// Validates the flags.
    ///
    /// # Errors
    /// Returns the flag that is invalid.
    pub fn settings(self) -> Result<Settings, Invalid> {
        let (Some(id), Some(listen), Some(data)) = (&self.id, self.listen, &self.data) else {
            return Err(self.missing());
        };
        let id = id.clone();
        let data = data.clone();

        check_node_name("--id", &id)?;
        check_folder(&data)?;
        if let Some(address) = &self.advertise {
            check_address("--advertise", address.trim())?;
        }
        self.check_testing_flags()?;
        let (cluster, address) = self.cluster_and_address(&id, listen)?;

        #[cfg(feature = "mutants")]
        let planted = planted(self.mutant.as_deref(), self.unsafe_testing)?;
        #[cfg(not(feature = "mutants"))]
        let planted = Planted::NONE;
        let auth = self.auth.clone().build(&id, planted)?;
        if !auth.may_listen_beyond_loopback() {
            self.require_loopback()?;
        }
        let host_names = self.own_host_names(&id, &address)?;

        let tuning = self.tuning.unwrap_or_default();
        let memory_bytes = self.memory_mib.map(|mib| mib << 20).or_else(crate::system::memory_limit::detect);
        // On a small node, the log and the requests must leave most of the memory to the state.
        let largest_mib = memory_bytes.map_or(u64::MAX, |bytes| (bytes >> 24).max(16));
        let snapshot_bytes = self.snapshot_mib.min(largest_mib) << 20;
        let in_flight_bytes = self.in_flight_mib.min(u32::try_from(largest_mib).unwrap_or(u32::MAX)) << 20;
        let group = self.consensus_config(snapshot_bytes, in_flight_bytes, &tuning);

        Ok(Settings {
            id,
            listen,
            address,
            advertised: self.advertise.is_some(),
            cluster,
            data,
            overridden_data: None,
            is_dev: false,
            compare_interval: Duration::from_secs(self.compare_interval_s),
            hold_level: self.hold_level.map(Level),
            auth,
            forward_writes: self.forward_writes,
            metrics_listen: self.metrics_listen,
            http: self.http_listen.map(HttpListen::Address),
            host_names,
            group,
            quotas: Quotas { shards_per_tenant: self.shards_per_tenant, runs_per_tenant: self.runs_per_tenant },
            memory_bytes,
            in_flight_bytes,
            clock_control: self.clock_control,
            fault_points: self.fault_points,
            threads: self.threads.map_or_else(crate::system::runtime::default_threads, usize::from),
            tuning,
            detours: self.peer_via.map(|via| named_addresses("--peer-via", &via)).transpose()?.unwrap_or_default(),
            planted,
        })
    }

    fn require_loopback(&self) -> Result<(), Invalid> {
        let listeners =
            [("--listen", self.listen), ("--http-listen", self.http_listen), ("--metrics-listen", self.metrics_listen)];
        let remedy = "give the node certificates (--tls-cert), or pass --insecure to give every caller full access";
        for (flag, address) in listeners {
            if let Some(address) = address.filter(|address| !is_loopback(*address)) {
                return Err(Invalid::new(flag, format!("other machines can reach {address}: {remedy}")));
            }
        }
        Ok(())
    }

    fn own_host_names(&self, id: &str, address: &str) -> Result<Vec<String>, Invalid> {
        let mut names = host_names("--http-hosts", self.http_hosts.as_deref().unwrap_or_default())?;
        names.push(id.to_owned());
        names.extend(address.rsplit_once(':').map(|(host, _)| host.to_owned()));
        Ok(names)
    }

    fn check_testing_flags(&self) -> Result<(), Invalid> {
        let testing = [
            ("--clock-control", self.clock_control.is_some()),
            ("--fault-points", self.fault_points.is_some()),
            ("--peer-via", self.peer_via.is_some()),
            ("--tuning", self.tuning.is_some()),
        ];
        if let Some((flag, _)) = testing.iter().find(|(_, given)| *given && !self.unsafe_testing) {
            return Err(Invalid::new(*flag, "is for tests only: it needs --unsafe-testing"));
        }
        Ok(())
    }

    /// How the node finds its cluster, and the address at which others reach the node.
    fn cluster_and_address(&self, id: &str, listen: SocketAddr) -> Result<(Cluster, String), Invalid> {
        let mut address =
            self.advertise.as_ref().map_or_else(|| listen.to_string(), |address| address.trim().to_owned());
        let mut cluster = Cluster::default();
        if let Some(peers) = &self.peers {
            let (members, own) = founders(id, peers)?;
            if self.advertise.is_none() {
                address = own.address;
            }
            cluster.founders = Some(members);
        }

        if let Some(join) = &self.join {
            cluster.seeds = items(join).map(str::to_owned).collect();
            if cluster.seeds.is_empty() {
                return Err(Invalid::new("--join", "contains no address"));
            }
            cluster.seeds.iter().try_for_each(|seed| check_address("--join", seed))?;
            // With such an address the node would join, but no peer could connect to it.
            if address == listen.to_string() && (listen.ip().is_unspecified() || listen.port() == 0) {
                return Err(Invalid::new("--advertise", format!("is missing: other nodes cannot connect to {listen}")));
            }
        }

        if cluster == Cluster::default() {
            return Err(Invalid::new("--peers", "give --peers to create a cluster, or --join to join one"));
        }
        Ok((cluster, address))
    }

    fn consensus_config(&self, snapshot_bytes: u64, in_flight_bytes: u32, tuning: &Tuning) -> Config {
        let defaults = Config::default();
        let election_timeout = Duration::from_millis(self.election_timeout_ms);
        // A longer timeout does not make heartbeats rarer, because other nodes may have a shorter one.
        let tick = defaults.tick.min(election_timeout / defaults.election_ticks as u32);

        Config {
            tick,
            election_ticks: election_timeout.as_micros().div_ceil(tick.as_micros()) as usize,
            snapshot_entries: self.snapshot_entries,
            driver_encodes: true,
            snapshot_bytes,
            keep_entries: defaults.keep_entries.min(self.snapshot_entries / 2),
            keep_bytes: snapshot_bytes / 4,
            catch_up_bytes: 4 * snapshot_bytes,
            // The driver enforces these limits for each tenant. The core's would reject every tenant's requests.
            max_in_flight: usize::MAX,
            max_waiters: usize::MAX,
            max_uncommitted_bytes: 2 * u64::from(in_flight_bytes),
            // The read timeout is long enough for an election, and short enough that a client with a one-second
            // timeout receives the error reason.
            read_timeout: 4 * election_timeout,
            raise_to: self.hold_level.map_or(Level::NEWEST, |level| Level(level).min(Level::NEWEST)),
            max_message_bytes: tuning.message_bytes,
            max_inflight_messages: tuning.inflight_messages,
            ..defaults
        }
    }
}

#[cfg(feature = "mutants")]
fn mutant_names() -> clap::builder::PossibleValuesParser {
    gossip_core::mutants::Mutant::ALL.iter().map(|bug| bug.name()).collect::<Vec<_>>().into()
}

#[cfg(feature = "mutants")]
fn planted(name: Option<&str>, testing: bool) -> Result<Planted, Invalid> {
    match name {
        None => Ok(Planted::NONE),
        Some(_) if !testing => Err(Invalid::new("--mutant", "is for tests only: it needs --unsafe-testing")),
        Some(name) => {
            Planted::named(name).ok_or_else(|| Invalid::new("--mutant", format!("unknown planted bug {name:?}")))
        }
    }
}

#[cfg(test)]
mod tests;
