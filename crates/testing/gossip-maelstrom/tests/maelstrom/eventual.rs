//! Broadcast, sets and counters.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::time::Time;
use serde_json::{Value, json};

use crate::net::{Net, number};

const SECOND: Duration = Duration::from_secs(1);

/// Runs Maelstrom's workload, half broadcasts and half reads on random nodes, followed by ten idle seconds.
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
            figures.known.insert(op, (net.now, node));
        } else {
            figures.reads.push((net.now, node, read(net, node, "messages")));
        }
        let gap = net.draw(2_000_000 / rate);
        net.run(Duration::from_micros(gap));
    }
    net.run(10 * SECOND);
    for node in 0..nodes as usize {
        let last = read(net, node, "messages");
        assert_eq!(last, figures.known.keys().copied().collect(), "final values of node {node}");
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
    /// When and on which node each value was broadcast.
    known: BTreeMap<u64, (Time, usize)>,
    reads: Vec<(Time, usize, BTreeSet<u64>)>,
}

impl Figures {
    /// Median and maximum of the stable latency in milliseconds, as Jepsen's set checker defines it: from when a value
    /// was known until the last read that misses it.
    fn stable(&self) -> (u64, u64) {
        self.stable_of(|_| true, |_| true)
    }

    /// Like [`Self::stable`], for a subset of values and nodes.
    fn stable_of(&self, values: impl Fn(u64) -> bool, nodes: impl Fn(usize) -> bool) -> (u64, u64) {
        let latency = |(value, (at, _)): (&u64, &(Time, usize))| {
            let reads = self.reads.iter().filter(|(_, node, _)| nodes(*node));
            let missing = reads.filter(|(time, _, seen)| time > at && !seen.contains(value));
            missing.map(|(time, ..)| (*time - *at).as_millis() as u64).max().unwrap_or(0)
        };
        let of = self.known.iter().filter(|(value, (_, node))| values(**value) && nodes(*node));
        let mut all: Vec<u64> = of.map(latency).collect();
        all.sort_unstable();
        (all[all.len() / 2], all[all.len() - 1])
    }
}

/// Runs the workload of Gossip Glomers challenges 3d and 3e with three seeds, and checks message counts and stable latencies.
fn keeps_within(batch_ms: u64, most: f64, median_below: u64, max_below: u64) {
    for seed in 1..=3 {
        let mut net = Net::new(25, seed, batch_ms, 100);
        let (median, max) = broadcasts(&mut net, 100, 20).stable();
        let messages = net.messages_per_operation();
        assert!(messages <= most, "seed {seed}: {messages} messages per operation");
        assert!(median < median_below && max < max_below, "seed {seed}: median {median} ms, max {max} ms");
    }
}

#[test]
fn broadcast_meets_the_figures_of_3d() {
    keeps_within(300, 2.0, 400, 600);
}

#[test]
fn broadcast_meets_the_figures_of_3e() {
    keeps_within(1300, 1.0, 1000, 2000);
}

/// The latest hub according to the nodes' logs. Within one epoch the lower index wins.
fn hub(net: &Net) -> usize {
    let role = |line: &String| {
        let (node, epoch) = line.split_once(" is the hub of epoch ")?;
        Some((epoch.parse::<u64>().ok()?, Reverse(number(node)?)))
    };
    net.log.iter().filter_map(role).max().expect("a hub").1.0
}

/// Isolates the hub for about six of twenty seconds. Returns the longest stable latency among the other nodes in that
/// period, and the messages per operation of the whole run. The workload itself asserts that nothing is lost.
fn without_hub(batch_ms: u64, seed: u64) -> (u64, f64) {
    const CUT: std::ops::Range<u64> = 800..1400;
    let mut net = Net::new(25, seed, batch_ms, 100);
    let mut gone = None;
    let figures = broadcasts_under(&mut net, 100, 20, |net, op| match op {
        op if op == CUT.start => {
            let hub = hub(net);
            gone = Some(hub);
            net.split(&[hub]);
        }
        op if op == CUT.end => {
            assert_ne!(Some(hub(net)), gone, "seed {seed}: no node took over");
            net.cut.clear();
        }
        _ => {}
    });
    let gone = gone.expect("a cut");
    let (_, longest) = figures.stable_of(|value| CUT.contains(&value), |node| node != gone);
    (longest, net.messages_per_operation())
}

#[test]
fn isolating_the_hub_costs_one_failover_and_few_messages() {
    for (batch_ms, time, count) in [(300, 2500, 2.0), (1300, 4500, 1.2)] {
        for seed in 1..=3 {
            let (longest, messages) = without_hub(batch_ms, seed);
            assert!(longest < time, "batch {batch_ms} ms, seed {seed}: {longest} ms");
            // A low latency would mean that the isolated node was not the hub.
            assert!(longest > 1000, "batch {batch_ms} ms, seed {seed}: {longest} ms");
            assert!(messages <= count, "batch {batch_ms} ms, seed {seed}: {messages} messages per operation");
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
fn counters_add_up_after_a_partition_with_few_messages() {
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
    let messages = net.messages_per_operation();
    assert!(messages < 0.5, "{messages} messages per operation");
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
