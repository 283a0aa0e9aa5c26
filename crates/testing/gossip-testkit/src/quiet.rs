//! The rules of the quiet phase, for both tiers. After the load, nothing moves, no work is in flight, and each node's
//! resources are within bounds that follow from its state.
//!
//! The rules compare counts, so they need no idle machine. A tier samples its nodes until two consecutive samples meet
//! them, or until its tries are used up.

#[cfg(test)]
mod table;

use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::judge::Validity;
use strum::VariantArray;

/// Shorter runs have no quiet phase, because it would take much of their time.
pub const MIN_TIME_LIMIT_S: u64 = 20;
/// The time between two samples.
pub const INTERVAL: Duration = Duration::from_secs(3);
/// Enough for a node to close the connections of clients that have gone, and then to update its gauges.
pub const TRIES: u32 = 12;

/// The gauge that a tier adds to a node's own metrics.
pub const OPEN_FILES: &str = "open_files";

/// A value that the quiet phase limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum Rule {
    Term,
    CommitIndex,
    RequestsInFlight,
    RequestBytes,
    Waiters,
    Connections,
    OpenFiles,
    StoreBytes,
    /// Only the local tier checks it, after the nodes have stopped.
    DatabaseBytes,
}

/// A part of a rule's bound.
#[derive(Clone, Copy, Debug, VariantArray)]
enum Allowance {
    /// The log entries between two samples. The leader still logs one when a lock or a lease expires.
    ExpiryEntries,
    /// The files of the store, the listeners and the runtime.
    OwnFiles,
    /// The connections to one peer, in each direction.
    PeerConnections,
    /// The manual allows the data folder this many times the state, the log, and a fixed part.
    StateCopies,
    /// That fixed part.
    FixedStoreBytes,
    /// A database holds the current snapshot and the next one, and may hold an incomplete one.
    StoredSnapshots,
    /// The database's other records, and a snapshot that no node has logged.
    OtherDatabaseBytes,
}

impl Allowance {
    fn amount(self) -> f64 {
        f64::from(match self {
            Allowance::ExpiryEntries | Allowance::StoredSnapshots => 3,
            Allowance::OwnFiles => 32,
            Allowance::PeerConnections => 4,
            Allowance::StateCopies => 5,
            Allowance::FixedStoreBytes => 100 << 20,
            Allowance::OtherDatabaseBytes => 64 << 10,
        })
    }
}

/// Two consecutive samples of one node, in Prometheus's text format.
#[derive(Clone, Copy, Debug)]
pub struct Samples<'a> {
    /// The node's name.
    pub node: &'a str,
    /// The earlier sample.
    pub before: &'a str,
    /// The later sample.
    pub after: &'a str,
}

/// The rules that these nodes break. Up to `clients` idle clients may still be connected to each.
///
/// # Errors
/// A sample lacks a metric.
pub fn violations(nodes: &[Samples<'_>], clients: usize) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for samples in nodes {
        let found =
            of_node(samples, nodes.len() - 1, clients).with_context(|| format!("the metrics of {}", samples.node))?;
        all.extend(found.iter().map(|(_, message)| format!("{}: {message}", samples.node)));
    }
    Ok(all)
}

/// The verdict and its explanation, from the result of [`violations`].
pub fn verdict(found: Result<Vec<String>>) -> (Validity, String) {
    match found {
        Ok(found) if found.is_empty() => (Validity::True, "every node is at rest, and within its bounds".into()),
        Ok(found) => (Validity::False, found.join("; ")),
        Err(error) => (Validity::Unknown, format!("{error:#}")),
    }
}

fn of_node(samples: &Samples<'_>, peers: usize, clients: usize) -> Result<Vec<(Rule, String)>> {
    let now = |name| total(samples.after, name);
    let mut found = Vec::new();
    for (rule, name, allowed) in [
        (Rule::Term, "gossip_raft_term", 0.0),
        (Rule::CommitIndex, "gossip_raft_commit_index", Allowance::ExpiryEntries.amount()),
    ] {
        let before = total(samples.before, name)?;
        let after = now(name)?;
        if (after - before).abs() > allowed {
            found.push((rule, format!("{name} went from {before} to {after} without load")));
        }
    }

    let peer_connections = Allowance::PeerConnections.amount() * peers as f64;
    let state_copies = Allowance::StateCopies.amount() * now("gossip_state_bytes")?;
    let store_bytes = state_copies + now("gossip_raft_log_bytes")? + Allowance::FixedStoreBytes.amount();
    let open_files = Allowance::OwnFiles.amount() + peer_connections + now("gossip_connections")?;
    for (rule, name, bound) in [
        (Rule::RequestsInFlight, "gossip_requests_in_flight", 0.0),
        (Rule::RequestBytes, "gossip_requests_bytes", 0.0),
        (Rule::Waiters, "gossip_waiters", 0.0),
        (Rule::Connections, "gossip_connections", peer_connections + clients as f64),
        (Rule::OpenFiles, OPEN_FILES, open_files),
        (Rule::StoreBytes, "gossip_store_bytes", store_bytes),
    ] {
        let value = now(name)?;
        if value > bound {
            found.push((rule, format!("{name} is {value} without load (bound {bound})")));
        }
    }
    Ok(found)
}

/// The violation, if a stopped node's database holds more than a few snapshots' worth of `bytes`.
pub fn of_database(bytes: u64, largest_snapshot: u64) -> Option<(Rule, String)> {
    let snapshots = Allowance::StoredSnapshots.amount() * largest_snapshot as f64;
    let bound = snapshots + Allowance::OtherDatabaseBytes.amount();
    (bytes as f64 > bound).then(|| (Rule::DatabaseBytes, format!("its database holds {bytes} bytes (bound {bound})")))
}

/// The sum of a metric over its labels. A gauge that has fallen below zero has lost count, so its sign is ignored.
fn total(sample: &str, name: &str) -> Result<f64> {
    let lines = sample.lines().filter(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{'])));
    let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).filter(|value| !value.is_nan());
    values.map(f64::abs).reduce(|sum, value| sum + value).with_context(|| format!("{name} is missing"))
}
