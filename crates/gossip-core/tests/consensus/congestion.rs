//! A leader whose links are congested is replaced. Other slow links cause few elections or none.

use std::time::Duration;

use gossip_core::consensus::Input;

use crate::net::{Net, Reply};
use crate::{NO_WAIT, SECOND};

const STEP: Duration = Duration::from_millis(50);

fn throttle(net: &mut Net, from: u64) {
    net.delayed.extend(net.hosts.keys().map(|to| ((from, *to), Vec::new())));
}

/// Delivers up to this many messages of each throttled link.
fn deliver(net: &mut Net, count: usize) {
    let due: Vec<_> = net.delayed.values_mut().flat_map(|queue| queue.drain(..count.min(queue.len()))).collect();
    for message in due {
        net.input(message.to, Input::Message(Box::new(message)));
    }
}

fn heal(net: &mut Net) {
    deliver(net, usize::MAX);
    net.delayed.clear();
}

fn last_leader(net: &Net) -> u64 {
    *net.leaders.last_key_value().expect("a leader").1
}

/// Submits a command at each step, and returns the longest time in which none was applied within a second.
/// A throttled link delivers one message in each step, which is about a third of what the leader sends.
fn longest_outage(net: &mut Net, length: Duration) -> Duration {
    let (end, mut last, mut longest) = (net.now + length, net.now, Duration::ZERO);
    let mut pending = Vec::new();
    while net.now < end {
        pending.push((net.submit(last_leader(net), 1, NO_WAIT), net.now));
        deliver(net, 1);
        net.run(STEP);
        pending.retain(|(_, sent)| net.now - *sent <= SECOND);
        if pending.iter().any(|(token, _)| matches!(net.replies.get(token), Some(Reply::Applied(_)))) {
            last = net.now;
        }
        pending.retain(|(token, _)| !net.replies.contains_key(token));
        longest = longest.max(net.now - last);
    }
    longest
}

#[test]
#[ignore = "slow"]
fn each_congested_leader_is_replaced_quickly() {
    for (nodes, seed) in [3, 5].into_iter().flat_map(|nodes| (0..10).map(move |seed| (nodes, seed))) {
        let (mut net, _) = Net::settled(nodes, seed);
        for round in 0..4 {
            let old = net.await_leader();
            throttle(&mut net, old);
            let outage = longest_outage(&mut net, SECOND * 4);
            assert!(outage < SECOND * 2, "{outage:?} with {nodes} nodes, seed {seed}, round {round}");
            assert!(net.leader().is_some_and(|leader| leader != old));
            heal(&mut net);
            net.run(SECOND * 3 / 2);
        }
    }
}

#[test]
fn one_congested_follower_causes_no_election_and_catches_up() {
    let (mut net, leader) = Net::settled(3, 1);
    let (follower, terms) = (leader % 3 + 1, net.leaders.len());
    net.delayed.insert((leader, follower), Vec::new());
    assert!(longest_outage(&mut net, SECOND * 10) <= STEP);
    assert!(!net.group(follower).status().ready);
    heal(&mut net);
    net.run(SECOND);
    assert!(net.group(follower).status().ready);
    assert_eq!(net.leaders.len(), terms);
}

#[test]
fn a_leader_is_replaced_if_its_links_become_congested_one_after_another() {
    for (seed, pause) in (0..12).map(|seed| (seed, SECOND / 2 * seed as u32)) {
        let (mut net, old) = Net::settled(3, seed);
        let (first, second) = (old % 3 + 1, (old + 1) % 3 + 1);
        net.delayed.insert((old, first), Vec::new());
        longest_outage(&mut net, pause);
        net.delayed.insert((old, second), Vec::new());
        let outage = longest_outage(&mut net, SECOND * 4);
        assert!(outage < SECOND * 2 && last_leader(&net) != old, "{outage:?}, {pause:?} apart");
    }
}

#[test]
fn a_leader_with_a_short_queue_stays() {
    let (mut net, leader) = Net::settled(3, 2);
    let terms = net.leaders.len();
    for _ in 0..10 {
        throttle(&mut net, leader);
        longest_outage(&mut net, STEP * 16);
        heal(&mut net);
        longest_outage(&mut net, SECOND);
    }
    assert_eq!(net.leaders.len(), terms);
}

#[test]
#[ignore = "slow"]
fn elections_become_rare_if_every_leader_is_congested() {
    let (mut net, _) = Net::settled(3, 3);
    let mut elections_within = |seconds: u32| {
        let (terms, end) = (net.leaders.len(), net.now + SECOND * seconds);
        while net.now < end {
            let leader = last_leader(&net);
            if !net.delayed.contains_key(&(leader, leader)) {
                heal(&mut net);
                throttle(&mut net, leader);
            }
            longest_outage(&mut net, STEP);
        }
        net.leaders.len() - terms
    };
    assert!(elections_within(180) > 5);
    assert!(elections_within(180) <= 2);
}
