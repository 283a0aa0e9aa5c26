//! The rules of the quiet phase, for both tiers. After the load, nothing moves, no work is in flight, and each node's
//! resources are within bounds that follow from its state.
//!
//! The rules compare counts, so they need no idle machine. A tier samples its nodes until two consecutive samples meet
//! them, or until its tries are used up.

use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::judge::Validity;

/// Shorter runs have no quiet phase, because it would take much of their time.
pub const MIN_TIME_LIMIT_S: u64 = 20;
/// The time between two samples.
pub const INTERVAL: Duration = Duration::from_secs(3);
/// Enough for a node to close the connections of clients that have gone, and then to update its gauges.
pub const TRIES: u32 = 12;

/// The gauge that a tier adds to a node's own metrics.
pub const OPEN_FILES: &str = "open_files";

/// How much each value may change between two samples. The leader still logs an entry when a lock or a lease expires.
const CHANGES: [(&str, f64); 2] = [("gossip_raft_term", 0.0), ("gossip_raft_commit_index", 3.0)];

/// The files of the store, the listeners and the runtime.
const OWN_FILES: f64 = 32.0;
/// The connections to one peer, in each direction.
const PEER_CONNECTIONS: f64 = 4.0;
/// The manual's allowance for the data folder: this many times the state, the log, and a fixed part.
const STATE_COPIES: f64 = 5.0;
const FIXED_STORE_BYTES: f64 = (100 << 20) as f64;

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
        all.extend(found.iter().map(|violation| format!("{}: {violation}", samples.node)));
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

fn of_node(samples: &Samples<'_>, peers: usize, clients: usize) -> Result<Vec<String>> {
    let now = |name| total(samples.after, name);
    let mut found = Vec::new();
    for (name, allowed) in CHANGES {
        let before = total(samples.before, name)?;
        let after = now(name)?;
        if (after - before).abs() > allowed {
            found.push(format!("{name} went from {before} to {after} without load"));
        }
    }
    let peer_connections = PEER_CONNECTIONS * peers as f64;
    let store_bytes = STATE_COPIES * now("gossip_state_bytes")? + now("gossip_raft_log_bytes")? + FIXED_STORE_BYTES;
    for (name, bound) in [
        ("gossip_requests_in_flight", 0.0),
        ("gossip_requests_bytes", 0.0),
        ("gossip_waiters", 0.0),
        ("gossip_connections", peer_connections + clients as f64),
        (OPEN_FILES, OWN_FILES + peer_connections + now("gossip_connections")?),
        ("gossip_store_bytes", store_bytes),
    ] {
        let value = now(name)?;
        if value > bound {
            found.push(format!("{name} is {value} without load (bound {bound})"));
        }
    }
    Ok(found)
}

/// The sum of a metric over its labels. A gauge that has fallen below zero has lost count, so its sign is ignored.
fn total(sample: &str, name: &str) -> Result<f64> {
    let lines = sample.lines().filter(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{'])));
    let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).filter(|value| !value.is_nan());
    values.map(f64::abs).reduce(|sum, value| sum + value).with_context(|| format!("{name} is missing"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT_REST: &str = "# TYPE gossip_raft_term gauge\ngossip_raft_term 2\ngossip_raft_commit_index 70\n\
        gossip_state_bytes 1000000\ngossip_raft_log_bytes 500\ngossip_store_bytes 105000000\n\
        gossip_requests_in_flight 0\ngossip_waiters 0\ngossip_requests_bytes{kind=\"arriving\"} 0\n\
        gossip_requests_bytes{kind=\"reads\"} 0\ngossip_connections{tls=\"no\"} 5\nopen_files 37\n";

    fn after(old: &str, new: &str) -> Result<Vec<String>> {
        violations(&[Samples { node: "n1", before: AT_REST, after: &AT_REST.replace(old, new) }], 5)
    }

    #[test]
    fn each_rule_names_its_metric() {
        assert_eq!(after("index 70", "index 71").unwrap(), [""; 0]);
        for (old, new, metric) in [
            ("term 2", "term 3", "gossip_raft_term"),
            ("index 70", "index 80", "gossip_raft_commit_index"),
            ("flight 0", "flight 1", "gossip_requests_in_flight"),
            ("waiters 0", "waiters -1", "gossip_waiters"),
            ("reads\"} 0", "reads\"} 4096", "gossip_requests_bytes"),
            ("} 5", "} 6", "gossip_connections"),
            ("files 37", "files 38", OPEN_FILES),
            ("state_bytes 1000000", "state_bytes 1000", "gossip_store_bytes"),
        ] {
            let found = after(old, new).unwrap();
            assert!(matches!(&found[..], [only] if only.starts_with(&format!("n1: {metric} "))), "{found:?}");
        }
    }

    #[test]
    fn a_missing_metric_is_no_pass() {
        for line in ["", "gossip_waiters_total 0", "gossip_waiters NaN", "gossip_waiters"] {
            let error = after("gossip_waiters 0", line).unwrap_err();
            assert_eq!(format!("{error:#}"), "the metrics of n1: gossip_waiters is missing");
        }
    }
}
