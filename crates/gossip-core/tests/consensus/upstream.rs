//! Situations in which raft-rs or etcd's Raft library have had bugs. `README.md` in this folder lists them.

use std::time::Duration;

use gossip_core::consensus::{Config, Input, Role};
use raft::eraftpb::{Message, MessageType};

use crate::net::{Net, Reply};
use crate::{NO_WAIT, SECOND, items};

/// Regression test for etcd-io/etcd#14370.
#[test]
fn a_single_voter_responds_only_when_the_entry_is_durable() {
    let mut net = Net::new(1, 1, Config::default());
    net.await_leader();
    net.slow_disks.insert(1, 1_000);
    let write = net.submit(1, 5, NO_WAIT);
    net.run(SECOND / 2);
    assert_eq!(net.replies.get(&write), None);
    net.run(SECOND);
    assert_eq!(net.replies[&write], Reply::Applied(Ok(1)));
}

/// etcd-io/etcd#12680: raft drops the request, so it must be retried.
#[test]
fn a_read_before_the_first_commit_of_a_term_is_served_after_it() {
    let mut net = Net::new(3, 1, Config::default());
    let old = net.await_leader();
    let write = net.submit(old, 5, NO_WAIT);
    net.run_until("the write", |net| net.replies.contains_key(&write));
    net.crash(old);
    net.slow_disks.extend((1..=3).map(|id| (id, 50)));
    let elected = |net: &Net| (1..=3).find(|id| *id != old && net.group(*id).status().role == Role::Leader);
    net.run_until("an election", |net| elected(net).is_some());
    assert_eq!(net.leader(), None, "the new leader has already committed an entry");
    let read = net.read(elected(&net).unwrap());
    net.run(SECOND);
    assert!(matches!(&net.replies[&read], Reply::Read(items) if items.len() == 1), "{:?}", net.replies[&read]);
}

/// tikv/raft-rs#555: raft would go back into the compacted part of the log, and wait for a snapshot to arrive.
#[test]
fn replication_continues_after_a_stale_rejection() {
    let mut net = Net::new(3, 1, Config { snapshot_entries: 8, keep_entries: 2, ..Config::default() });
    let leader = net.await_leader();
    let follower = leader % 3 + 1;
    for command in 1..=30 {
        net.submit(leader, command, NO_WAIT);
        net.run(Duration::from_millis(20));
    }
    let status = net.group(leader).status();
    net.input(leader, Input::Unreachable(follower));
    let rejection = Message {
        msg_type: MessageType::MsgAppendResponse,
        from: follower,
        to: leader,
        term: status.term,
        index: status.last_index,
        reject: true,
        reject_hint: 1,
        ..Message::default()
    };
    net.input(leader, Input::Message(Box::new(rejection)));
    net.submit(leader, 31, NO_WAIT);
    net.run(SECOND);
    assert_eq!(items(&net, follower), (1..=31).collect::<Vec<_>>());
    assert!(net.fatal.is_empty() && net.bad.is_empty(), "{:?} {:?}", net.fatal, net.bad);
}

/// Raft asserts that a new leader's log is durable.
#[test]
fn a_single_voter_waits_for_its_disk_before_it_campaigns() {
    let mut net = Net::new(1, 1, Config::default());
    net.await_leader();
    net.slow_disks.insert(1, 1_000);
    net.submit(1, 5, NO_WAIT);
    // A late message from a node that led before it was removed.
    let term = net.group(1).status().term + 1;
    let heartbeat = Message { msg_type: MessageType::MsgHeartbeat, from: 2, to: 1, term, ..Message::default() };
    net.input(1, Input::Message(Box::new(heartbeat)));
    assert_eq!(net.group(1).status().role, Role::Follower);
    net.await_leader();
    assert_eq!(items(&net, 1), [5]);
}
