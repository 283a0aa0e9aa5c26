//! The cluster level (format version) is raised once every member supports a higher one,
//! and determines the stored formats.

use std::time::Duration;

use gossip_core::consensus::{Change, Config, Group, Input, Recovered};
use gossip_core::level::Level;
use gossip_core::mutants::Planted;

use crate::net::{List, Net, Reply};

const OLD: Level = Level(0);
const NEW: Level = Level::NEWEST;

/// A group that takes snapshots often.
fn net(nodes: u64) -> Net {
    Net::new(nodes, 5, Config { snapshot_entries: 8, keep_entries: 2, ..Config::default() })
}

/// Announces the highest cluster level that `node` supports to all nodes.
fn tell(net: &mut Net, node: u64, level: Level) {
    let others: Vec<u64> = net.hosts.keys().copied().filter(|other| *other != node).collect();
    others.into_iter().for_each(|other| net.input(other, Input::Level(node, level)));
}

fn levels(net: &Net) -> Vec<Level> {
    net.hosts.keys().map(|id| net.group(*id).level()).collect()
}

fn work(net: &mut Net, commands: i64) {
    for command in 1..=commands {
        let leader = net.leader().expect("a leader");
        let token = net.submit(leader, command, Duration::ZERO);
        net.run(Duration::from_millis(50));
        assert!(matches!(net.replies[&token], Reply::Applied(Ok(_))));
    }
}

/// The format byte of a node's snapshot.
fn form(net: &Net, id: u64) -> u8 {
    net.hosts[&id].disk.snapshot.as_ref().expect("a snapshot").data[0]
}

#[test]
fn the_level_rises_once_all_members_support_it_and_never_falls() {
    let mut net = net(3);
    net.run(Duration::from_secs(1));
    let follower = net.leader().expect("a leader") % 3 + 1;
    (1..=3).for_each(|id| tell(&mut net, id, if id == follower { OLD } else { NEW }));
    work(&mut net, 20);
    assert_eq!((levels(&net), form(&net, 1)), (vec![OLD; 3], 1), "one node does not support the new cluster level");

    tell(&mut net, follower, NEW);
    net.run(Duration::from_secs(1));
    assert_eq!(levels(&net), [NEW; 3]);
    work(&mut net, 20);
    assert_eq!(form(&net, 1), 2);

    tell(&mut net, follower, OLD);
    (1..=3).for_each(|id| net.crash(id));
    (1..=3).for_each(|id| net.start(id));
    net.run(Duration::from_secs(1));
    work(&mut net, 20);
    assert_eq!(levels(&net), [NEW; 3]);
    assert!(net.fatal.is_empty(), "{:?}", net.fatal);
}

#[test]
fn an_unreachable_member_or_a_silent_learner_holds_the_level() {
    let mut net = net(3);
    net.run(Duration::from_secs(1));
    net.isolate(3);
    net.run(Duration::from_secs(1));
    (1..=3).for_each(|id| tell(&mut net, id, NEW));
    net.run(Duration::from_secs(1));
    assert_eq!(levels(&net), [OLD; 3], "an unreachable node may return with an older build");

    let leader = net.leader().expect("a leader");
    net.change(leader, Change::AddNode { name: "n4".into(), address: "n4:1".into() });
    net.run(Duration::from_millis(200));
    net.cut.clear();
    net.run(Duration::from_secs(1));
    assert_eq!(levels(&net), [OLD; 3], "the new node has not announced its cluster level");

    net.add_host(4, Recovered::default());
    (1..=4).for_each(|id| tell(&mut net, id, NEW));
    net.run(Duration::from_secs(2));
    assert_eq!(levels(&net), [NEW; 4]);
}

#[test]
fn an_operator_can_hold_the_level_on_any_node() {
    let mut net = net(3);
    net.run(Duration::from_secs(1));
    (1..=3).for_each(|id| tell(&mut net, id, if id == 2 { OLD } else { NEW }));
    net.run(Duration::from_secs(2));
    assert_eq!(levels(&net), [OLD; 3]);
    let leader = net.leader().expect("a leader");
    assert_eq!(net.group(leader).levels().values().filter(|level| **level == NEW).count(), 2);
}

#[test]
fn a_node_does_not_start_on_data_of_an_unsupported_level() {
    let mut net = net(1);
    net.run(Duration::from_secs(1));
    work(&mut net, 20);
    assert_eq!(levels(&net), [NEW], "a single node raises the cluster level immediately");
    let disk = net.hosts[&1].disk.clone();
    let config = Config { knows: OLD, raise_to: OLD, ..Config::default() };
    let problem = Group::new(1, config, disk, List::default(), Planted::NONE, net.now).expect_err("it starts");
    let words = "it has level 5, and this build supports levels up to 0: start a newer build";
    assert!(problem.to_string().contains(words), "{problem}");
}
