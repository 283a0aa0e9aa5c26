//! Tests of the broadcast protocol's delivery, latency and message counts, in virtual time.

#[cfg(feature = "mutants")]
mod mutants;
mod net;

use std::time::Duration;

use gossip_core::mutants::Planted;
use gossip_maelstrom::broadcast::{Config, History, Input, Message, Origin, Run, Solicit, Versions, View};
use net::Net;

const SECOND: Duration = Duration::from_secs(1);

fn batch(millis: u64) -> Config {
    Config { batch: Duration::from_millis(millis), ..Config::default() }
}

/// Runs 25 nodes with 100 ms latency at 50 payloads per second for 20 s. Returns messages per operation, and the median
/// and maximum latency. Operations include one read per publication.
fn efficient(millis: u64, seed: u64) -> (f64, u64, u64) {
    let mut net = Net::new(25, seed, History::All, batch(millis));
    net.load(0, 50, 20);
    net.run(10 * SECOND);
    assert_eq!(net.missing(), 0);
    let latencies = net.latencies();
    (net.messages as f64 / 2000.0, latencies[latencies.len() / 2], latencies[latencies.len() - 1])
}

#[test]
fn short_window_meets_the_latency_bound_with_two_messages_per_operation() {
    for seed in 1..=5 {
        let (messages, median, max) = efficient(300, seed);
        assert!(messages <= 1.8, "seed {seed}: {messages} messages per operation");
        assert!(median < 400 && max < 600, "seed {seed}: median {median} ms, max {max} ms");
    }
}

#[test]
fn long_window_costs_less_than_one_message_per_operation() {
    for seed in 1..=5 {
        let (messages, median, max) = efficient(1300, seed);
        assert!(messages <= 0.9, "seed {seed}: {messages} messages per operation");
        assert!(median < 1000 && max < 2000, "seed {seed}: median {median} ms, max {max} ms");
    }
}

/// Isolates the hub under load. Returns the longest time, in milliseconds, for a later payload of another node to reach
/// all remaining nodes.
fn fail_over(millis: u64, seed: u64) -> u64 {
    let mut net = Net::new(25, seed, History::All, batch(millis));
    net.load(0, 50, 5);
    let hub = net.nodes[0].view().hub;
    net.split(&[hub]);
    net.load(1000, 50, 10);
    net.run(3 * SECOND);
    let others: Vec<usize> = (0..25).filter(|n| *n != hub as usize).collect();
    let hubs: Vec<u32> = others.iter().map(|n| net.nodes[*n].view().hub).collect();
    assert!(hubs.iter().all(|h| *h == hubs[0] && *h != hub), "seed {seed}: hubs {hubs:?}");
    let mut longest = 0;
    for (payload, at) in net.published.range(1000..) {
        let at_hub = net.have[hub as usize].get(payload) == Some(at);
        let last = others.iter().map(|n| net.have[*n].get(payload)).min_by_key(|t| t.is_some()).flatten();
        assert!(at_hub || last.is_some(), "seed {seed}: {payload} did not arrive");
        if !at_hub {
            let last = others.iter().filter_map(|n| net.have[*n].get(payload)).max().expect("a node");
            longest = longest.max((*last - *at).as_millis() as u64);
        }
    }
    net.cut.clear();
    net.run(8 * SECOND);
    assert_eq!(net.missing(), 0, "seed {seed}");
    longest
}

#[test]
fn isolating_the_hub_costs_one_failover() {
    for seed in 1..=10 {
        for (batch, bound) in [(300, 2500), (1300, 4500)] {
            let longest = fail_over(batch, seed);
            assert!(longest < bound, "seed {seed}: {longest} ms with a batch of {batch} ms");
        }
    }
}

#[test]
fn both_sides_of_a_partition_make_progress_and_merge_after_healing() {
    for seed in 1..=20 {
        let mut net = Net::new(25, seed, History::All, batch(300));
        net.load(0, 50, 3);
        let side: Vec<u32> = (0..25).filter(|_| net.draw(2) == 0).collect();
        net.split(&side);
        net.load(1000, 50, 10);
        net.run(2 * SECOND);
        let lacking = |net: &Net, node: usize, of: &[u32]| {
            of.iter().any(|o| net.nodes[*o as usize].versions() != net.nodes[node].versions())
        };
        for node in 0..25u32 {
            let same: Vec<u32> = (0..25).filter(|n| side.contains(n) == side.contains(&node)).collect();
            assert!(
                !lacking(&net, node as usize, &same),
                "seed {seed}: node {node} lags behind its side of the partition"
            );
        }
        net.cut.clear();
        net.run(8 * SECOND);
        assert_eq!(net.missing(), 0, "seed {seed}");
    }
}

#[test]
fn payloads_reach_all_nodes_despite_cut_links() {
    for seed in 1..=20 {
        let mut net = Net::new(25, seed, History::All, batch(300));
        net.load(0, 50, 3);
        for a in 0..25 {
            for b in 0..25 {
                // Cuts about a sixth of the directed links, so some links work one way only.
                if a != b && net.draw(6) == 0 {
                    net.cut.insert((a, b));
                }
            }
        }
        net.load(1000, 50, 10);
        net.run(15 * SECOND);
        assert_eq!(net.missing(), 0, "seed {seed}: with the links still cut");
    }
}

#[test]
fn overlapping_majorities_send_at_a_bounded_rate_and_converge_after_healing() {
    for seed in 1..=10 {
        let mut net = Net::new(5, seed, History::All, batch(300));
        net.load(0, 20, 3);
        // Each node reaches only its two neighbors on a ring.
        for a in 0..5u32 {
            for b in [(a + 2) % 5, (a + 3) % 5] {
                net.cut.insert((a, b));
            }
        }
        let before = net.messages;
        net.load(1000, 20, 20);
        let each_second = (net.messages - before) / 20;
        assert!(each_second < 60, "seed {seed}: {each_second} messages per second");
        net.cut.clear();
        net.run(8 * SECOND);
        assert_eq!(net.missing(), 0, "seed {seed}");
    }
}

/// Repeatedly partitions and reconnects a network under load, like Maelstrom's nemesis. Returns the longest time for which a
/// payload was missing on a node outside partitions, excluding the time to reconnect.
fn slowest_after_heals(nodes: u32, latency: u64, rate: u64, config: &Config, seed: u64) -> Duration {
    let mut net = Net::new(nodes, seed, History::All, config.clone());
    net.latency = (latency, 0);
    let mut whole = Vec::new();
    for round in 0..3 {
        let side: Vec<u32> = (0..nodes).filter(|_| net.draw(2) == 0).collect();
        let hub = net.nodes[0].view().hub;
        match net.draw(3) {
            0 => net.split(&side),
            1 => net.split(&[hub]),
            // Each node reaches only a majority around itself on a ring.
            _ => {
                let is_far = |(a, b): &(u32, u32)| a.abs_diff(*b).min(nodes - a.abs_diff(*b)) > nodes / 4;
                net.cut.extend((0..nodes).flat_map(|a| (0..nodes).map(move |b| (a, b))).filter(is_far));
            }
        }
        let seconds = 1 + net.draw(10);
        net.load(10_000 * round, rate, seconds);
        net.cut.clear();
        let healed = net.now;
        // As in Maelstrom, there is no load after the last partition ends.
        let seconds = 1 + net.draw(12);
        if round < 2 {
            net.load(10_000 * round + 5000, rate, seconds)
        } else {
            net.run(30 * SECOND)
        }
        whole.push((healed + config.reconnect_time(), net.now));
    }
    assert_eq!(net.missing(), 0, "seed {seed}");
    let mut slowest = Duration::ZERO;
    for (payload, published) in &net.published {
        let arrived = net.have.iter().map(|have| have[payload]).max().expect("a node");
        for (from, to) in whole.iter().map(|&(from, to)| (from.max(*published), to.min(arrived))) {
            if from < to {
                slowest = slowest.max(to - from);
            }
        }
    }
    slowest
}

/// Checks the bound of the Maelstrom report. The rate is low, so that later payloads cannot mask one that was not
/// forwarded.
#[test]
fn after_a_heal_every_payload_arrives_within_log_n_windows() {
    for (nodes, latency, rate, millis, seeds) in
        [(5, 0, 2, 300, 70..=135), (5, 0, 20, 300, 1..=5), (25, 100, 5, 300, 1..=2), (25, 100, 5, 1300, 1..=2)]
    {
        let bound = Duration::from_millis(millis * 4 / 5 + latency) * u32::next_power_of_two(nodes).ilog2();
        for seed in seeds {
            let slowest = slowest_after_heals(nodes, latency, rate, &batch(millis), seed);
            assert!(slowest <= bound, "{nodes} nodes, rate {rate}, batch {millis} ms, seed {seed}: {slowest:?}");
        }
    }
}

/// The number of missing payloads ten seconds after a workload with message loss and reordering.
fn lost_under_loss(seed: u64, planted: Planted) -> usize {
    let mut net = Net::with_bug(10, seed, History::All, batch(300), planted);
    (net.latency, net.loss) = ((5, 200), 20);
    net.load(0, 50, 20);
    net.loss = 0;
    net.run(10 * SECOND);
    net.missing()
}

#[test]
fn loss_and_reordering_lose_nothing() {
    for seed in 1..=20 {
        assert_eq!(lost_under_loss(seed, Planted::NONE), 0, "seed {seed}");
    }
}

/// The delivery time, in milliseconds, of a final payload on five nodes, when all messages are lost for half a second.
fn repair(seed: u64, planted: Planted) -> u64 {
    let mut net = Net::with_bug(5, seed, History::All, batch(300), planted);
    net.load(0, 20, 3);
    net.run(3 * SECOND);
    net.publish(1, 1000);
    net.loss = 100;
    net.run(SECOND / 2);
    net.loss = 0;
    net.run(60 * SECOND);
    assert_eq!(net.missing(), 0, "seed {seed}");
    *net.latencies().last().expect("a payload")
}

#[test]
fn unacknowledged_payloads_are_retransmitted() {
    for seed in 1..=20 {
        let took = repair(seed, Planted::NONE);
        assert!(took < 5000, "seed {seed}: {took} ms");
    }
}

/// The number of payloads missing on the remaining nodes, ten seconds after the hub was isolated.
fn missing_without_hub(seed: u64, planted: Planted) -> usize {
    let mut net = Net::with_bug(10, seed, History::All, batch(300), planted);
    net.load(0, 50, 3);
    let hub = net.nodes[0].view().hub;
    net.split(&[hub]);
    for payload in 1000..1010 {
        net.publish((hub + 1 + payload as u32 % 9) % 10, payload);
    }
    net.run(10 * SECOND);
    let others = (0..10).filter(|n| *n != hub as usize);
    others.map(|n| (1000..1010).filter(|payload| !net.have[n].contains_key(payload)).count()).sum()
}

#[test]
fn remaining_nodes_replace_an_unreachable_hub() {
    for seed in 1..=20 {
        assert_eq!(missing_without_hub(seed, Planted::NONE), 0, "seed {seed}");
    }
}

#[test]
fn runs_with_overflowing_versions_or_the_receivers_origin_are_ignored() {
    for history in [History::All, History::Newest] {
        for (node, first) in [(1, u64::MAX), (1, u64::MAX - 1), (0, 1), (0, u64::MAX - 5)] {
            let mut net = Net::new(3, 1, history, batch(300));
            let run = Run { origin: Origin { node, incarnation: 1 }, first, payloads: vec![7, 8] };
            let versions = Versions::default();
            let view = View::default();
            let ask = Solicit::None;
            let message =
                Message { incarnation: 1, view, hears_hub: false, parent: false, ask, versions, runs: vec![run] };
            net.input(0, Input::Message { from: 1, message });
            assert!(net.have[0].is_empty(), "{history:?} {node} {first}");
            net.publish(0, 100);
            net.run(5 * SECOND);
            assert_eq!(net.missing(), 0, "{history:?} {node} {first}");
        }
    }
}

#[test]
fn restarted_node_receives_all_payloads_again() {
    for seed in 1..=10 {
        let mut net = Net::new(5, seed, History::All, batch(300));
        net.load(0, 20, 3);
        net.run(3 * SECOND);
        for node in 0..5 {
            net.restart(node);
            net.load(1000 * (u64::from(node) + 1), 20, 3);
            net.run(12 * SECOND);
            assert_eq!(net.missing(), 0, "seed {seed}: after node {node} was restarted");
        }
    }
}

#[test]
fn idle_cluster_sends_only_digests() {
    let mut net = Net::new(25, 1, History::All, batch(300));
    net.run(60 * SECOND);
    assert_eq!(net.messages, 0);
    net.load(0, 50, 5);
    net.run(10 * SECOND);
    let before = net.messages;
    net.run(100 * SECOND);
    let digests = net.messages - before;
    assert!((200..300).contains(&digests), "{digests} messages in 100 s; one digest per node every 10 s would be 250");
}

#[test]
fn newest_history_keeps_one_payload_per_origin() {
    let mut net = Net::new(3, 1, History::Newest, batch(300));
    for total in 1..=100 {
        net.publish(0, total);
        net.run(Duration::from_millis(10));
    }
    net.run(3 * SECOND);
    for node in 1..3 {
        assert_eq!(net.have[node].last_key_value().map(|(total, _)| *total), Some(100));
        assert!(net.have[node].len() < 30, "{} of 100 totals were sent", net.have[node].len());
    }
}
