//! Regression bounds for the gossip figures of `make bench`: up to 100 nodes, and round counts for 1000. Runs are
//! deterministic, so each bound is at most 1.5 times the measured value in `docs/reference/performance.md`.

use std::time::Duration;

use crate::measure::{changes, cost, quantile, rounds, times};

/// The interval between a node's anti-entropy exchanges.
const EXCHANGE: Duration = Duration::from_millis(500);

fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Invariant G2: the expected round count of push-pull on a complete graph.
/// A mean outside the tolerance indicates biased peer selection.
fn assert_rounds(nodes: u64, samples: usize, mean: f64, p99: u32) {
    let taken = rounds(nodes, samples, 3);
    let measured = taken.iter().sum::<u32>() as f64 / taken.len() as f64;
    assert!((measured - mean).abs() < 0.2, "n = {nodes}: mean {measured}, expected {mean}");
    assert!(quantile(&taken, 0.99) <= p99, "n = {nodes}: p99 {} rounds", quantile(&taken, 0.99));
}

#[test]
#[ignore = "slow"]
fn fact_spreads_within_the_push_pull_bound() {
    assert_rounds(5, 4000, 2.36, 4);
    assert_rounds(25, 2000, 4.77, 6);
    assert_rounds(100, 400, 6.52, 8);
}

#[test]
#[ignore = "slow"]
fn fact_spreads_to_1000_nodes_within_the_push_pull_bound() {
    assert_rounds(1000, 50, 9.11, 10);
}

/// With default settings, dissemination takes one push in small clusters, and a few exchanges in large ones.
#[test]
#[ignore = "slow"]
fn fact_spreads_within_the_time_bound() {
    for (nodes, samples, p50, p99) in [(5, 400, 50, 50), (25, 400, 50, 50), (100, 200, 8000, 11_000)] {
        let taken = times(nodes, samples, 3);
        let [half, most] = [0.5, 0.99].map(|share| quantile(&taken, share));
        assert!(half <= millis(p50), "n = {nodes}: median {half:?}");
        assert!(most <= millis(p99), "n = {nodes}: p99 {most:?}");
    }
}

/// A node sends a ping and an ack each second, and exchanges at most three messages each half second.
/// Digests grow with the cluster. In small clusters, each new entry also costs one message per peer.
#[test]
#[ignore = "slow"]
fn only_digests_and_pushes_grow_with_cluster_size() {
    for (nodes, quiet_bytes, busy_messages, busy_bytes) in [
        (2, 55.0, 8.5, 100.0),
        (3, 75.0, 8.5, 140.0),
        (5, 110.0, 9.5, 230.0),
        (25, 470.0, 30.0, 1100.0),
        (100, 700.0, 6.4, 2000.0),
    ] {
        let quiet = cost(nodes, false, 60);
        let busy = cost(nodes, true, 60);
        assert!(quiet.messages_per_second < 5.0, "n = {nodes}: {quiet:?}");
        assert!(quiet.bytes_per_second < quiet_bytes, "n = {nodes}: {quiet:?}");
        assert!(busy.messages_per_second < busy_messages, "n = {nodes}: {busy:?}");
        assert!(busy.bytes_per_second < busy_bytes, "n = {nodes}: {busy:?}");
    }
}

#[test]
#[ignore = "slow"]
fn membership_changes_spread_within_the_time_bound() {
    // Upper bounds in ms for join, leave, first suspicion and death known to all; then the lower bound for the first
    // death.
    for (nodes, repeats, join, leave, suspected, dead, sure) in [
        (5, 10, 300, 200, 5500, 13_000, 5000),
        (25, 10, 600, 450, 6800, 17_000, 6900),
        (100, 5, 850, 900, 6700, 22_000, 10_000),
    ] {
        for loss in [0.0, 0.1] {
            let times = changes(nodes, loss, repeats, 5);
            let most = |of: &[Duration]| quantile(of, 1.0);
            let world = format!("n = {nodes}, loss {loss}");
            // A node that lost the announcement catches up in the next exchange.
            let missed = if loss > 0.0 { EXCHANGE } else { Duration::ZERO };
            assert!(most(&times.join) <= millis(join) + missed, "{world}: {:?}", times.join);
            assert!(most(&times.leave) <= millis(leave), "{world}: {:?}", times.leave);
            assert!(most(&times.suspected) <= millis(suspected), "{world}: {:?}", times.suspected);
            assert!(most(&times.dead_all) <= millis(dead), "{world}: {:?}", times.dead_all);
            assert!(quantile(&times.dead_first, 0.0) >= millis(sure), "{world}: {:?}", times.dead_first);
            assert_eq!(times.false_deaths, 0, "{world}");
        }
    }
}
