//! The syntax of `lein run test`, so that a reproduction line of the Jepsen tier also runs locally.

use clap::Args;
use gossip_check::report::stderr;
use gossip_testkit::schedule::node_name;

/// The value of `--nodes`.
#[derive(Clone, Debug)]
pub(super) enum Nodes {
    Count(usize),
    Names(Vec<String>),
}

impl Nodes {
    pub(super) fn parse(text: &str) -> Result<Nodes, String> {
        if let Ok(count) = text.parse() {
            return Ok(Nodes::Count(count));
        }
        let names: Vec<String> = text.split(',').map(|name| name.trim().to_owned()).collect();
        // A mistyped number must not become the name of a single node.
        let is_name = |name: &String| name.starts_with(char::is_alphabetic) || name.parse::<std::net::IpAddr>().is_ok();
        if !names.iter().all(is_name) {
            return Err("must be a number, or names such as n1,n2,n3".into());
        }
        Ok(Nodes::Names(names))
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Nodes::Count(count) => *count,
            Nodes::Names(names) => names.len(),
        }
    }

    /// The names by which a stored schedule refers to the nodes.
    pub(super) fn names(&self) -> Vec<String> {
        match self {
            // `Spec::check` rejects a larger cluster.
            Nodes::Count(count) => (0..*count).take(5).map(node_name).collect(),
            Nodes::Names(names) => names.clone(),
        }
    }
}

/// The value of `--concurrency`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Concurrency {
    Total(usize),
    PerNode(usize),
}

impl Concurrency {
    pub(super) fn parse(text: &str) -> Result<Concurrency, &'static str> {
        let parsed = match text.strip_suffix('n') {
            Some(number) => number.parse().map(Concurrency::PerNode),
            None => text.parse().map(Concurrency::Total),
        };
        parsed.map_err(|_| "must be a whole number, such as 10 or 2n")
    }

    pub(super) fn workers(self, nodes: usize) -> usize {
        match self {
            Concurrency::Total(workers) => workers,
            Concurrency::PerNode(workers) => workers.saturating_mul(nodes),
        }
    }
}

/// The options of a reproduction line that only Jepsen has.
#[derive(Args, Clone, Debug)]
pub(super) struct RemoteArgs {
    #[arg(long, hide = true)]
    shared: Option<String>,
    #[arg(long, hide = true)]
    username: Option<String>,
    #[arg(long, hide = true)]
    ssh_private_key: Option<String>,
    #[arg(long, hide = true)]
    system_clock: bool,
    #[arg(long, hide = true)]
    ops_per_shard: Option<String>,
    #[arg(long, hide = true)]
    contended_shards: Option<String>,
}

impl RemoteArgs {
    pub(super) fn warn_if_given(&self) {
        let flags = [
            ("--shared", self.shared.is_some()),
            ("--username", self.username.is_some()),
            ("--ssh-private-key", self.ssh_private_key.is_some()),
            ("--system-clock", self.system_clock),
            ("--ops-per-shard", self.ops_per_shard.is_some()),
            ("--contended-shards", self.contended_shards.is_some()),
        ];
        for (flag, _) in flags.into_iter().filter(|(_, is_given)| *is_given) {
            stderr::line(format_args!("gossip-verify: ignoring {flag}, which applies only to Jepsen"));
        }
    }
}
