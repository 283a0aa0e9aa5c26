//! The rows for the rules of the quiet phase. They edit the gauges of a real node, which is one of three.

use gossip_check::table::Table;

use super::*;

const AT_REST: &str = include_str!("at-rest.txt");

/// The sample in which the line of this metric has another value.
fn edited(metric: &str, value: &str) -> String {
    let line = AT_REST.lines().find(|line| line.starts_with(metric)).unwrap();
    AT_REST.replace(line, &format!("{metric} {value}"))
}

/// The rules that the node breaks if a metric changes to a given value. There may be 23 clients.
fn with(metric: &str) -> impl Fn(u64) -> Vec<Rule> {
    move |value| {
        let samples = Samples { node: "n1", before: AT_REST, after: &edited(metric, &value.to_string()) };
        of_node(&samples, 2, 23).unwrap().into_iter().map(|(rule, _)| rule).collect()
    }
}

#[test]
fn each_rule_fails_just_beyond_its_bound() {
    let mut table = Table::new(Rule::VARIANTS).requiring(Allowance::VARIANTS);

    for (rule, metric, sizes) in [
        (Rule::Term, "gossip_raft_term", [7, 8]),
        (Rule::RequestsInFlight, "gossip_requests_in_flight", [0, 1]),
        (Rule::RequestBytes, r#"gossip_requests_bytes{kind="reads"}"#, [0, 1]),
        (Rule::Waiters, "gossip_waiters", [0, 1]),
    ] {
        table.limit(rule, rule, sizes, with(metric));
    }

    for (allowance, rule, metric, sizes) in [
        (Allowance::ExpiryEntries, Rule::CommitIndex, "gossip_raft_commit_index", [1_296, 1_297]),
        (Allowance::PeerConnections, Rule::Connections, r#"gossip_connections{tls="no"}"#, [31, 32]),
        (Allowance::OwnFiles, Rule::OpenFiles, OPEN_FILES, [49, 50]),
        (Allowance::StateCopies, Rule::StoreBytes, "gossip_store_bytes", [109_716_177, 109_716_178]),
        (Allowance::FixedStoreBytes, Rule::StoreBytes, "gossip_store_bytes", [109_716_177, 109_716_178]),
    ] {
        table.limit(allowance, rule, sizes, with(metric));
    }

    for (allowance, snapshot, sizes) in [
        (Allowance::OtherDatabaseBytes, 0, [65_536, 65_537]),
        (Allowance::StoredSnapshots, 1_000_000, [3_065_536, 3_065_537]),
    ] {
        let broken = |bytes| Vec::from_iter(of_database(bytes, snapshot).map(|(rule, _)| rule));
        table.limit(allowance, Rule::DatabaseBytes, sizes, broken);
    }

    table.finish().unwrap();
}

#[test]
fn a_negative_or_missing_metric_is_no_pass() {
    let check = |after: &str| verdict(violations(&[Samples { node: "n1", before: AT_REST, after }], 23));
    let negative = check(&edited("gossip_waiters", "-1"));
    assert_eq!(negative, (Validity::False, "n1: gossip_waiters is 1 without load (bound 0)".into()));

    for line in ["", "gossip_waiters_total 0", "gossip_waiters NaN", "gossip_waiters"] {
        let missing = check(&AT_REST.replace("gossip_waiters 0", line));
        assert_eq!(missing, (Validity::Unknown, "the metrics of n1: gossip_waiters is missing".into()));
    }
}
