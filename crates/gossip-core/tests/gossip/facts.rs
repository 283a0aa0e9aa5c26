//! Dissemination of metadata, and its cost, under restarts, partitions and message loss.

use std::time::Duration;

use crate::net::{self, Net, Plan};
use gossip_core::gossip::keys::{LEADER, LeaderHint};
use gossip_core::gossip::membership::Status;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn fact_reaches_every_node_and_last_value_wins() {
    let mut net = Net::joined(5, Plan::default());
    for value in 0..100 {
        net.publish(3, "applied", &value.to_string());
    }
    net.run(5 * SECOND);
    assert_eq!(net.informed(&[1, 2, 3, 4, 5], 3, "applied", "99"), 5);
    let view = net.node(1).view();
    for id in 2..=5 {
        assert_eq!(net.node(id).view().members[&3].facts, view.members[&3].facts);
        assert_eq!(net.node(id).view().members[&3].address, net::address(3));
    }
}

#[test]
fn every_node_finds_the_leader_with_the_highest_term() {
    let mut net = Net::joined(3, Plan::default());
    net.publish(1, LEADER, &LeaderHint { term: 4, leader: 1 }.to_string());
    net.publish(2, LEADER, &LeaderHint { term: 5, leader: 2 }.to_string());
    net.run(5 * SECOND);
    for id in 1..=3 {
        let leader = |least_term| net.node(id).view().leader(least_term);
        assert_eq!(leader(0), Some(LeaderHint { term: 5, leader: 2 }));
        assert_eq!(leader(5), Some(LeaderHint { term: 5, leader: 2 }));
        assert_eq!(leader(6), None, "a hint for term 5 must not satisfy a request for term 6");
    }
    net.publish(2, LEADER, "");
    net.run(5 * SECOND);
    assert_eq!(net.node(3).view().leader(0), Some(LeaderHint { term: 4, leader: 1 }), "withdrawn");
}

/// Peers keep publishing the old leader until they learn of a new one, but no client is redirected to it.
#[test]
fn crashed_leader_is_not_returned_as_a_hint() {
    let mut net = Net::joined(3, Plan::default());
    for id in 1..=3 {
        net.publish(id, LEADER, &LeaderHint { term: 4, leader: 3 }.to_string());
    }
    net.run(5 * SECOND);
    assert_eq!(net.node(1).view().leader(0), Some(LeaderHint { term: 4, leader: 3 }));
    net.crash(3);
    net.run(4 * SECOND);
    assert_eq!(net.status(1, 3), Some(Status::Suspect));
    assert_eq!(net.node(1).view().leader(0), None, "suspected");
    net.run(60 * SECOND);
    assert_eq!(net.status(1, 3), Some(Status::Dead));
    assert_eq!(net.node(1).view().leader(0), None, "dead");
}

/// Overwritten values use neither bandwidth nor memory.
#[test]
fn cost_does_not_grow_with_past_updates() {
    let quiet_bytes = |updates: u32| {
        let mut net = Net::joined(5, Plan::default());
        for value in 0..updates {
            net.publish(2, "applied", &format!("{value:010}"));
        }
        net.run(30 * SECOND);
        assert_eq!(net.informed(&[1, 2, 3, 4, 5], 2, "applied", &format!("{:010}", updates - 1)), 5);
        // A restarted node receives only the latest value.
        net.reset_counters();
        net.start(5, 2, &[1]);
        net.run(5 * SECOND);
        assert_eq!(net.informed(&[5], 2, "applied", &format!("{:010}", updates - 1)), 1);
        assert_eq!(net.node(5).facts().of(2).count(), 1);
        (net.messages, net.largest)
    };
    let (few, few_largest) = quiet_bytes(1);
    let (many, many_largest) = quiet_bytes(20_000);
    // A larger counter takes two more bytes in each of the five entries of a digest.
    assert!(many_largest <= few_largest + 16, "{few_largest} then {many_largest} bytes");
    assert!(many <= few + few / 4, "{few} then {many} messages");
}

#[test]
fn republishing_the_same_value_emits_no_event() {
    let mut net = Net::joined(3, Plan::default());
    net.publish(1, "role", "leader");
    net.run(5 * SECOND);
    net.reset_counters();
    net.publish(1, "role", "leader");
    net.run(5 * SECOND);
    assert!(net.events.is_empty(), "{:?}", net.events);
}

/// The new process's metadata wins even if it starts with the same or a lower incarnation,
/// as after the wall clock is set back.
#[test]
fn restart_overrides_old_facts_even_with_a_lower_incarnation() {
    for incarnation in [1_000, 999, 3] {
        let mut net = Net::joined(5, Plan::default());
        net.start(4, 999, &[1]);
        for value in 0..50 {
            net.publish(4, "applied", &value.to_string());
        }
        net.publish(4, "gone", "from the old process");
        net.run(5 * SECOND);
        net.crash(4);
        net.run(SECOND);
        net.start(4, incarnation, &[1]);
        net.run(10 * SECOND);
        for id in 1..=5 {
            assert_eq!(
                net.node(id).facts().of(4).count(),
                0,
                "incarnation {incarnation}, node {id}: the old metadata must be removed"
            );
        }
        net.publish(4, "applied", "new");
        net.run(10 * SECOND);
        assert_eq!(net.informed(&[1, 2, 3, 4, 5], 4, "applied", "new"), 5, "incarnation {incarnation}");
        for id in 1..=5 {
            assert_eq!(net.node(id).facts().get(4, "gone"), None, "incarnation {incarnation}, node {id}");
        }
    }
}

#[test]
fn restarts_above_the_same_incarnation_stay_distinct() {
    for seed in 0..20 {
        restarts_stay_distinct(Plan { seed, ..Plan::default() }).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

/// A node restarts twice with a lower incarnation than it first had, as when the wall clock was set back.
/// After each restart it can reach only peers that have seen just the first process:
/// three peers, and then a fourth that is partitioned from them.
pub(crate) fn restarts_stay_distinct(plan: Plan) -> Result<(), String> {
    let apart = |net: &mut Net, side: &[u64], others: &[u64]| {
        net.cut = side.iter().flat_map(|a| others.iter().flat_map(|b| [(*a, *b), (*b, *a)])).collect();
    };
    let mut net = Net::joined(5, plan);
    let received = |net: &Net, receivers: &[u64], value, when| {
        let received = net.informed(receivers, 4, "role", value);
        if received == receivers.len() {
            Ok(())
        } else {
            Err(format!("{received} of {receivers:?} received {value}, {when}"))
        }
    };
    let live = |net: &mut Net, incarnation, seed_node, value, receivers: &[u64]| {
        net.crash(4);
        net.start(4, incarnation, &[seed_node]);
        net.publish(4, "role", value);
        net.run(10 * SECOND);
        received(net, receivers, value, "before healing")
    };
    live(&mut net, 999, 1, "first", &[1, 2, 3, 5])?;
    apart(&mut net, &[5], &[1, 2, 3, 4]);
    live(&mut net, 3, 1, "second", &[1, 2, 3])?;
    apart(&mut net, &[4, 5], &[1, 2, 3]);
    live(&mut net, 4, 5, "third", &[5])?;
    net.cut.clear();
    net.run(30 * SECOND);
    received(&net, &[1, 2, 3], "third", "after healing")
}

#[test]
fn facts_converge_after_a_partition() {
    let mut net = Net::joined(5, Plan::default());
    for (a, b) in [1, 2].into_iter().flat_map(|a| [3, 4, 5].map(|b| (a, b))) {
        net.cut.extend([(a, b), (b, a)]);
    }
    net.run(120 * SECOND);
    assert!(!net.deaths().is_empty(), "a two-minute partition must be detected");
    net.publish(1, "side", "left");
    net.publish(5, "side", "right");
    net.run(10 * SECOND);
    assert_eq!(net.informed(&[1, 2, 3, 4, 5], 1, "side", "left"), 2);
    net.cut.clear();
    net.run(30 * SECOND);
    assert!(net.agreed(&[1, 2, 3, 4, 5]));
    assert_eq!(net.informed(&[1, 2, 3, 4, 5], 1, "side", "left"), 5);
    assert_eq!(net.informed(&[1, 2, 3, 4, 5], 5, "side", "right"), 5);
}

#[test]
fn facts_spread_with_30_percent_loss() {
    for seed in 0..20 {
        let mut net = Net::joined(10, Plan { seed, loss: 0.3, ..Plan::default() });
        net.publish(7, "applied", "1");
        net.run(15 * SECOND);
        let all: Vec<u64> = (1..=10).collect();
        assert_eq!(net.informed(&all, 7, "applied", "1"), 10, "seed {seed}");
    }
}

/// The metadata does not fit into one message, but every node's entries still arrive.
#[test]
fn message_size_limit_starves_no_owner() {
    let plan = Plan { tune: |config| (config.delta_bytes, config.push_up_to) = (100, 0), ..Plan::default() };
    let mut net = Net::joined(8, plan);
    let all: Vec<u64> = (1..=8).collect();
    for id in 1..=8 {
        for key in 0..10 {
            net.publish(id, &format!("key-{key}"), "a value of some length");
        }
    }
    net.run(60 * SECOND);
    for id in 1..=8 {
        assert_eq!(net.informed(&all, id, "key-9", "a value of some length"), 8, "owner {id}");
    }
}
