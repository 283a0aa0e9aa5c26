//! How followers learn the commit index.

use std::time::Duration;

use gossip_core::consensus::{Config, Input};
use raft::eraftpb::MessageType;

use crate::net::{Net, Reply};
use crate::{NO_WAIT, SECOND};

/// Enough for a commit or a read.
const MOMENT: Duration = Duration::from_millis(15);

/// A cluster whose next heartbeat is almost half a second away, its leader, and a follower.
fn between_heartbeats() -> (Net, u64, u64) {
    let config = Config { tick: SECOND / 4, ..Config::default() };
    let mut net = Net::new(3, 1, config);
    let leader = net.await_leader();
    net.run(SECOND);
    net.sent.clear();
    net.run_until("a heartbeat", |net| net.sent.contains(&MessageType::MsgHeartbeatResponse));
    net.run(MOMENT);
    net.sent.clear();
    (net, leader, leader % 3 + 1)
}

fn commit(net: &mut Net, leader: u64) -> u64 {
    let write = net.submit(leader, 7, NO_WAIT);
    net.run(MOMENT);
    assert_eq!(net.replies[&write], Reply::Applied(Ok(1)));
    net.group(leader).status().applied
}

#[test]
fn a_lone_commit_takes_four_messages_and_a_heartbeat_announces_it() {
    let (mut net, leader, follower) = between_heartbeats();
    let index = commit(&mut net, leader);
    assert_eq!(net.sent, [[MessageType::MsgAppend; 2], [MessageType::MsgAppendResponse; 2]].concat());
    assert_eq!(net.group(follower).status().applied, index - 1);

    net.run(SECOND / 2);
    assert_eq!(net.group(follower).status().applied, index);
}

#[test]
fn a_follower_requests_the_commit_index_once_and_only_for_an_entry_that_it_has() {
    let (mut net, leader, follower) = between_heartbeats();
    let index = commit(&mut net, leader);
    for awaited in [u64::MAX, index - 1, index, index] {
        net.input(follower, Input::AwaitEntry(awaited));
    }
    net.run(MOMENT);
    assert_eq!(net.group(follower).status().applied, index);
    assert_eq!(net.sent.iter().filter(|kind| **kind == MessageType::MsgReadIndex).count(), 1);
}

#[test]
fn a_read_that_is_confirmed_before_its_entry_arrives_needs_no_heartbeat() {
    let (mut net, leader, follower) = between_heartbeats();
    net.delayed_data.insert((leader, follower), Vec::new());
    commit(&mut net, leader);
    let read = net.read(follower);
    net.run(MOMENT);
    assert!(!net.replies.contains_key(&read));

    let append = net.delayed_data.remove(&(leader, follower)).unwrap().remove(0);
    net.input(follower, Input::Message(Box::new(append)));
    net.run(MOMENT);
    assert!(matches!(&net.replies[&read], Reply::Read(items) if items.len() == 1));
}
