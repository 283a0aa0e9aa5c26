//! A cluster on distant or narrow links is slow, but keeps its leader and sends each entry once.

use std::time::Duration;

use gossip_core::consensus::{Cause, Change, Config, Input};

use crate::net::{Net, Reply};
use crate::{NO_WAIT, SECOND};

fn assert_serves(net: &mut Net, leader: u64) {
    let write = net.submit(leader, 1, NO_WAIT);
    let read = net.read(leader);
    net.run(Duration::from_millis(2 * net.latency + 50));
    assert!(matches!(net.replies.get(&write), Some(Reply::Applied(_))), "{:?}", net.replies.get(&write));
    assert!(matches!(net.replies.get(&read), Some(Reply::Read(_))), "{:?}", net.replies.get(&read));
}

fn ramp(net: &mut Net, round_trip: u64) {
    while net.latency != round_trip / 2 {
        net.latency = if net.latency < round_trip / 2 { net.latency + 10 } else { net.latency - 10 };
        net.run(SECOND / 20);
    }
}

/// Returns the leader, and the time until it was ready.
fn elect(net: &mut Net) -> (u64, Duration) {
    let start = net.now;
    while net.leader().is_none() && net.now - start < SECOND * 60 {
        net.run(SECOND / 10);
    }
    (net.leader().expect("a leader within a minute"), net.now - start)
}

#[test]
#[ignore = "slow"]
fn distant_nodes_elect_a_leader_and_keep_it() {
    for (nodes, round_trip) in [(3, 150), (3, 400), (3, 1_000), (5, 150), (5, 400), (5, 1_000)] {
        let mut failovers = Vec::new();
        for seed in 0..20 {
            let mut net = Net::new(nodes, seed, Config::default());
            net.latency = round_trip / 2;
            let (first, _) = elect(&mut net);
            net.run(SECOND * 3);
            net.crash(first);
            let (second, took) = elect(&mut net);
            failovers.push(took);
            for _ in 0..5 {
                assert_serves(&mut net, second);
            }
        }
        failovers.sort();
        let usual = SECOND + Duration::from_millis(8 * round_trip);
        assert!(failovers[10] <= usual, "{nodes} nodes, {round_trip} ms: {failovers:?}");
    }
}

#[test]
fn a_latency_peak_causes_no_election_and_does_not_delay_a_later_failover() {
    for nodes in [3, 5] {
        let (mut net, leader) = Net::settled(nodes, 1);
        for round_trip in [300, 1_000, 300, 0] {
            ramp(&mut net, round_trip);
            for _ in 0..3 {
                assert_serves(&mut net, leader);
            }
        }
        assert_eq!(net.leaders.len(), 1);
        net.crash(leader);
        let (next, took) = elect(&mut net);
        assert!(took < SECOND, "{took:?}");
        assert_eq!(net.group(next).change_cause(), Cause::SilentLeader);
    }
}

#[test]
fn a_leader_resumes_its_term_after_a_sudden_rise_of_the_latency() {
    for (nodes, round_trip) in [(3, 300), (3, 600), (3, 1_000), (5, 1_000)] {
        // In an idle cluster all logs are equal, so every node could win an election.
        for (seed, is_idle) in (0..10).zip([false, true].into_iter().cycle()) {
            let (mut net, leader) = Net::settled(nodes, seed);
            net.latency = round_trip / 2;
            if !is_idle {
                // Timestamps after the mark of a comparison must not be above those of the resumed leader.
                net.input(leader, Input::Compare);
                net.run(SECOND / 10);
                net.submit(leader, 1, NO_WAIT);
            }

            net.run(Duration::from_millis(2 * round_trip + 100));
            assert_serves(&mut net, leader);
            net.run(SECOND * 5);
            assert_eq!((net.leaders.len(), net.leader(), &net.fatal[..]), (1, Some(leader), &[][..]), "seed {seed}");
        }
    }
}

#[test]
fn a_leader_does_not_resume_after_a_restart() {
    let (mut net, leader) = Net::settled(3, 1);
    net.delayed.extend((1..=3).map(|from| ((from, leader), Vec::new())));
    net.paused.extend((1..=3).filter(|id| *id != leader));
    net.run(SECOND / 2);
    net.crash(leader);
    net.start(leader);

    for response in std::mem::take(&mut net.delayed).into_values().flatten() {
        net.input(leader, Input::Message(Box::new(response)));
        assert_eq!(net.group(leader).leading_term(), None);
    }
}

#[test]
fn a_transfer_succeeds_between_distant_nodes() {
    let (mut net, old) = Net::settled(5, 2);
    let next = old % 5 + 1;
    ramp(&mut net, 1_000);
    let token = net.change(old, Change::TransferLeader { to: Some(format!("n{next}")) });
    net.run(SECOND * 4);
    assert_eq!(net.replies[&token], Reply::Changed(next));
    assert_serves(&mut net, next);
    assert_eq!([old, next].map(|id| net.group(id).change_cause()), [Cause::Requested; 2]);
}

#[test]
fn a_leader_whose_heartbeats_arrive_but_whose_entries_do_not_is_replaced() {
    for nodes in [3, 5] {
        let (mut net, old, next) = replace_slow_leader(nodes, 3);
        assert_serves(&mut net, next);
        assert_eq!([old, next].map(|id| net.group(id).change_cause()), [Cause::SlowReplication; 2]);
    }
}

/// Lets the first leader lose its entries until it is replaced. Returns that node and its successor.
fn replace_slow_leader(nodes: u64, seed: u64) -> (Net, u64, u64) {
    let (mut net, slow) = Net::settled(nodes, seed);
    net.delayed_data.extend((1..=nodes).map(|to| ((slow, to), Vec::new())));
    net.submit(slow, 1, NO_WAIT);
    net.run(SECOND * 3 / 2);

    let successor = net.leader().expect("a leader");
    assert_ne!(successor, slow);
    (net, slow, successor)
}

#[test]
fn a_leader_does_not_hand_over_to_the_slow_one_that_it_has_replaced() {
    for (nodes, seed) in [3, 5].into_iter().flat_map(|nodes| (0..8).map(move |seed| (nodes, seed))) {
        for is_removal in [false, true] {
            let (mut net, slow, successor) = replace_slow_leader(nodes, seed);
            let name = format!("n{successor}");
            let change = if is_removal { Change::RemoveNode { name } } else { Change::TransferLeader { to: None } };
            net.change(successor, change);
            net.run(SECOND / 5);

            let third = net.leader().filter(|id| ![slow, successor].contains(id));
            assert!(third.is_some(), "{nodes} nodes, seed {seed}: the leaders were {:?}", net.leaders);
            assert_serves(&mut net, third.unwrap());
        }
    }
}

#[test]
fn a_replaced_leader_is_chosen_again_much_later_or_if_the_others_are_unhealthy() {
    for (lag, seconds_later) in [(SECOND * 2, 0), (SECOND / 5, 10)] {
        let (mut net, slow, successor) = replace_slow_leader(3, 3);
        net.delayed_data.clear();
        net.run(SECOND * seconds_later);

        let behind = (1..=3).find(|id| ![slow, successor].contains(id)).unwrap();
        net.delayed_data.insert((successor, behind), Vec::new());
        net.submit(successor, 1, NO_WAIT);
        net.run(lag);

        net.change(successor, Change::TransferLeader { to: None });
        net.run(SECOND / 5);
        assert_eq!(net.leader(), Some(slow), "a lag of {lag:?}, {seconds_later} s later");
    }
}

#[test]
fn an_entry_in_transit_is_not_sent_again_but_a_lost_one_is() {
    for is_probe in [false, true] {
        let (mut net, leader) = Net::settled(3, 4);
        let follower = leader % 3 + 1;
        net.delayed_data.insert((leader, follower), Vec::new());
        if is_probe {
            net.input(leader, Input::Unreachable(follower));
        }
        net.submit(leader, 1, NO_WAIT);
        for _ in 0..500 {
            net.read(leader);
            net.run(SECOND / 250);
        }
        let lost = net.delayed_data.remove(&(leader, follower)).unwrap();
        assert_eq!(lost.iter().map(|message| message.entries.len()).sum::<usize>(), 1);
        assert!(lost.len() < 110, "{} appends would fill the queue", lost.len());
        net.run(SECOND / 5);
        assert_eq!(net.group(follower).machine().items.len(), 1);
    }
}
