//! Broadcast, sets and counters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::time::Time;
use serde_json::{Value, json};

use crate::net::Net;

const SECOND: Duration = Duration::from_secs(1);

/// Runs Maelstrom's workload, half broadcasts and half reads on random nodes,
/// followed by ten idle seconds and a read on each node.
fn broadcasts(net: &mut Net, rate: u64, seconds: u64) -> Figures {
    broadcasts_under(net, rate, seconds, |_, _| {})
}

/// Like [`broadcasts`], but calls `fault` before each operation, with the operation's number.
fn broadcasts_under(net: &mut Net, rate: u64, seconds: u64, mut fault: impl FnMut(&mut Net, u64)) -> Figures {
    for node in 0..net.nodes.len() {
        net.call(node, json!({ "type": "topology", "topology": {} }));
    }
    net.operations = 0;
    let nodes = net.nodes.len() as u64;
    let mut figures = Figures::default();
    for op in 0..rate * seconds {
        fault(net, op);
        let node = net.draw(nodes) as usize;
        if net.draw(2) == 0 {
            net.request(node, json!({ "type": "broadcast", "message": op }));
            figures.known.insert(op, net.now);
        } else {
            figures.reads.push((net.now, node, read(net, node, "messages")));
        }
        let gap = net.draw(2_000_000 / rate);
        net.run(Duration::from_micros(gap));
    }
    net.run(10 * SECOND);
    for node in 0..nodes as usize {
        figures.reads.push((net.now, node, read(net, node, "messages")));
    }
    figures
}

fn read(net: &mut Net, node: usize, field: &str) -> BTreeSet<u64> {
    let reply = net.call(node, json!({ "type": "read" })).expect("a response");
    let list = reply[field].as_array().expect("a list");
    let set: BTreeSet<u64> = list.iter().map(|v| v.as_u64().expect("a number")).collect();
    assert_eq!(set.len(), list.len(), "duplicate value");
    set
}

#[derive(Default)]
struct Figures {
    /// When each value was broadcast.
    known: BTreeMap<u64, Time>,
    reads: Vec<(Time, usize, BTreeSet<u64>)>,
}

impl Figures {
    /// Median and maximum of the stable latency in milliseconds, as Jepsen's set checker defines it: from when a value
    /// was known until the last read that misses it. Time before `since` does not count.
    fn stable(&self, since: Time) -> (u64, u64) {
        let latency = |(value, at): (&u64, &Time)| {
            let mut later = self.reads.iter().rev().take_while(|(time, ..)| time > at);
            let last_miss = later.find(|(_, _, seen)| !seen.contains(value));
            last_miss.map_or(0, |(time, ..)| (*time - since.max(*at)).as_millis() as u64)
        };
        let mut all: Vec<u64> = self.known.iter().map(latency).collect();
        all.sort_unstable();
        (all[all.len() / 2], all[all.len() - 1])
    }

    /// Whether each node's last read returned exactly the values that were broadcast.
    fn is_complete(&self, nodes: usize) -> bool {
        self.reads.iter().rev().take(nodes).all(|(_, _, seen)| seen.iter().eq(self.known.keys()))
    }
}

/// Runs the workload of Gossip Glomers challenges 3d and 3e, and checks it against their published bounds.
fn check_bounds(mut net: Net, messages_below: f64, median_below: u64, max_below: u64) -> Result<(), String> {
    let figures = broadcasts(&mut net, 100, 10);
    let (median, max) = figures.stable(Time::ZERO);
    let (messages, complete) = (net.messages_per_operation(), figures.is_complete(net.nodes.len()));
    if complete && messages < messages_below && median < median_below && max < max_below {
        return Ok(());
    }
    Err(format!("complete: {complete}, {messages} messages per operation, median {median} ms, max {max} ms"))
}

#[test]
#[ignore = "slow"]
fn broadcast_meets_the_bounds_of_3d() {
    assert_eq!(check_bounds(Net::new(25, 1, 300, 100), 30.0, 400, 600), Ok(()));
}

#[test]
fn broadcast_meets_the_bounds_of_3e() {
    assert_eq!(check_bounds(Net::new(25, 2, 1300, 100), 20.0, 1000, 2000), Ok(()));
}

/// Isolates `side` for 20 s, so that the sides declare each other dead.
/// Returns the longest stable latency after the heal.
fn slowest_after_a_partition(mut net: Net, side: &[usize]) -> u64 {
    let mut healed = Time::ZERO;
    let figures = broadcasts_under(&mut net, 20, 30, |net, op| match op {
        40 => net.split(side),
        440 => {
            net.cut.clear();
            healed = net.now;
        }
        _ => {}
    });
    assert!(figures.is_complete(net.nodes.len()), "side {side:?}");
    figures.stable(healed).1
}

/// The report's bound: 2 s to reconnect, and then ceil(log2 n) rounds.
#[test]
#[ignore = "slow"]
fn values_arrive_within_log_n_rounds_after_a_partition() {
    for (nodes, latency, side, rounds) in [(5, 0, &[0][..], 3), (5, 0, &[1, 2], 3), (25, 100, &[3], 5)] {
        let slowest = slowest_after_a_partition(Net::new(nodes, 1, 300, latency), side);
        assert!(slowest <= 2000 + rounds * (500 + latency), "{nodes} nodes, side {side:?}: {slowest} ms");
    }
}

#[test]
fn values_fill_many_entries_and_are_refused_beyond_the_limits() {
    let mut net = Net::new(2, 1, 300, 1);
    let mut add = |element: &str| net.call(0, json!({ "type": "add", "element": element })).expect("a response");
    assert_eq!(add(&"x".repeat(1023))["code"], 14, "with its quotes, it exceeds one entry");
    // Two of these values fill an entry.
    let values: Vec<String> = (0..129).map(|number| format!("{number:0500}")).collect();
    for value in &values[..128] {
        assert_eq!(add(value)["type"], "add_ok");
    }
    assert_eq!(add(&values[0])["type"], "add_ok", "a repeated value takes no space");
    let refused = add(&values[128]);
    assert!(refused["code"] == 14 && refused["text"].to_string().contains("64 keys"), "{refused}");
    net.run(SECOND);
    assert_eq!(net.call(1, json!({ "type": "read" })).expect("a response")["value"], json!(values[..128]));
}

#[cfg(feature = "mutants")]
mod mutants {
    use gossip_core::mutants::Mutant;

    use super::*;

    #[test]
    fn without_relaying_values_do_not_cross_a_cut_link() {
        for (planted, complete) in [(Default::default(), true), (Mutant::GossipOwnFactsOnly.into(), false)] {
            let mut net = Net::with_bug(5, 1, 300, 0, planted);
            net.cut.extend([(0, 1), (1, 0)]);
            assert_eq!(broadcasts(&mut net, 10, 10).is_complete(5), complete);
        }
    }
}

#[test]
fn set_converges_after_a_partition() {
    let mut net = Net::new(5, 1, 300, 10);
    net.split(&[0, 1]);
    for element in 0..100 {
        net.call(element % 5, json!({ "type": "add", "element": element })).expect("a response");
        net.run(SECOND / 20);
    }
    net.run(SECOND);
    let apart = (read(&mut net, 0, "value"), read(&mut net, 4, "value"));
    assert_eq!((apart.0.len(), apart.1.len()), (40, 60));
    net.cut.clear();
    net.run(10 * SECOND);
    assert!((0..5).all(|node| read(&mut net, node, "value").len() == 100));
}

fn counter(net: &mut Net, node: usize) -> Value {
    net.call(node, json!({ "type": "read" })).expect("a response")["value"].clone()
}

#[test]
fn counters_add_up_after_a_partition() {
    let mut net = Net::new(3, 1, 300, 0);
    let mut sum = 0;
    for op in 0..2000 {
        match op {
            500 => net.split(&[1]),
            1500 => net.cut.clear(),
            _ => {}
        }
        let node = net.draw(3) as usize;
        if net.draw(2) == 0 {
            let delta = net.draw(10) as i64 - 5;
            sum += delta;
            net.request(node, json!({ "type": "add", "delta": delta }));
        } else {
            net.request(node, json!({ "type": "read" }));
        }
        net.run(SECOND / 100);
    }
    net.run(10 * SECOND);
    assert!((0..3).all(|node| counter(&mut net, node) == json!(sum)));
}

#[test]
fn overflowing_add_is_rejected_and_keeps_the_value() {
    let mut net = Net::new(1, 1, 300, 0);
    net.call(0, json!({ "type": "add", "delta": i64::MAX }));
    let reply = net.call(0, json!({ "type": "add", "delta": 1 })).expect("a response");
    assert_eq!((&reply["type"], &reply["code"]), (&json!("error"), &json!(14)));
    assert_eq!(counter(&mut net, 0), json!(i64::MAX));
}

#[test]
fn counter_starts_at_zero() {
    let mut net = Net::new(2, 1, 300, 1);
    assert_eq!(counter(&mut net, 1), json!(0));
    net.call(0, json!({ "type": "add", "delta": 7 }));
    net.run(SECOND / 2);
    assert_eq!(counter(&mut net, 1), json!(7));
}
