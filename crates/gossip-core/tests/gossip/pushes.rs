//! Pushes of new metadata entries, ahead of anti-entropy.

use std::time::Duration;

use gossip_core::gossip::{Config, Event};

use crate::net::{Net, Plan};

const SECOND: Duration = Duration::from_secs(1);
/// Longer than one message takes.
const HOP: Duration = Duration::from_millis(3);
const INTERVAL: Duration = Duration::from_millis(300);

/// A cluster that has finished joining, and then neither probes nor exchanges digests.
fn quiet(nodes: u64, tune: fn(&mut Config)) -> (Net, Vec<u64>) {
    let all: Vec<u64> = (1..=nodes).collect();
    let mut net = Net::new(Plan { tune, ..Plan::default() });
    all.iter().for_each(|id| net.start(*id, 1, &all));
    net.run(30 * SECOND);
    assert!(net.agreed(&all) && !net.has_pending_claims());
    net.reset_counters();
    (net, all)
}

fn only_pushes(config: &mut Config) {
    config.sync_interval = 1_000_000 * SECOND;
    config.membership.probe_interval = 1_000_000 * SECOND;
}

#[test]
fn entries_published_together_reach_each_peer_in_one_message() {
    let (mut net, all) = quiet(5, only_pushes);
    net.publish(2, "role", "leader");
    net.publish(2, "leader", "2@7");
    net.run(HOP);
    assert_eq!((net.informed(&all, 2, "role", "leader"), net.informed(&all, 2, "leader", "2@7")), (5, 5));
    net.run(10 * SECOND);
    assert_eq!(net.messages, 4);
}

#[test]
fn a_node_pushes_at_most_once_per_interval() {
    let (mut net, all) = quiet(5, only_pushes);
    for value in 0..50 {
        net.publish(2, "applied", &value.to_string());
        net.run(INTERVAL / 50);
        assert_eq!(net.informed(&[1], 2, "applied", "0"), 1);
    }
    net.run(HOP);
    assert_eq!((net.informed(&all, 2, "applied", "49"), net.messages), (5, 8));
}

#[test]
fn the_push_after_a_lost_one_repairs_the_gap() {
    let (mut net, all) = quiet(3, only_pushes);
    net.cut.insert((1, 2));
    net.publish(1, "role", "leader");
    net.run(SECOND);
    assert_eq!(net.informed(&all, 1, "role", "leader"), 2);
    net.cut.clear();
    net.publish(1, "applied", "7");
    net.run(3 * HOP);
    assert_eq!((net.informed(&all, 1, "role", "leader"), net.informed(&all, 1, "applied", "7")), (3, 3));
    net.run(10 * SECOND);
    assert_eq!(net.messages, 2 + 2 + 2, "two pushes to two peers, one request and its response");
}

#[test]
fn only_clusters_up_to_the_limit_push() {
    for (nodes, messages) in [(32, 31), (33, 0)] {
        let (mut net, _) = quiet(nodes, only_pushes);
        net.publish(1, "role", "leader");
        net.run(SECOND);
        assert_eq!(net.messages, messages, "n = {nodes}");
    }
}

#[test]
fn a_node_that_does_not_push_accepts_pushes() {
    let (mut net, all) = quiet(3, |config| {
        only_pushes(config);
        if config.id != 1 {
            config.push_up_to = 0;
        }
    });
    net.publish(1, "role", "leader");
    net.publish(2, "role", "follower");
    net.run(HOP);
    assert_eq!((net.informed(&all, 1, "role", "leader"), net.informed(&all, 2, "role", "follower")), (3, 1));
    let changed = Event::FactChanged { owner: 1, key: "role".into() };
    assert_eq!(net.events.iter().filter(|(_, _, event)| *event == changed).count(), 3);
}
