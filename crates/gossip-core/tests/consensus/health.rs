//! A node is ready only while it takes part in commits and keeps up.

use std::time::Duration;

use gossip_core::consensus::{Change, Config, Input, Recovered, Role};
use raft::eraftpb::{Message, MessageType};

use crate::net::Net;
use crate::{NO_WAIT, SECOND};

const STEP: Duration = Duration::from_millis(50);

/// A cluster of three healthy nodes, its leader, and a follower.
fn cluster(seed: u64) -> (Net, u64, u64) {
    let mut net = Net::new(3, seed, Config::default());
    let leader = net.await_leader();
    net.run(SECOND * 2);
    let follower = leader % 3 + 1;
    assert_eq!((state(&net, follower), net.group(follower).healthy_voters()), ((true, Some(3)), None));
    (net, leader, follower)
}

/// Whether the follower is ready, and the leader's count of healthy voters.
fn state(net: &Net, follower: u64) -> (bool, Option<usize>) {
    (net.group(follower).status().ready, net.leader().and_then(|leader| net.group(leader).healthy_voters()))
}

#[test]
fn a_follower_whose_messages_are_lost_is_not_ready_under_any_leader() {
    let (mut net, leader, mute) = cluster(1);
    net.cut.extend((1..=3).map(|other| (mute, other)));
    net.run(SECOND * 2);
    assert_eq!(state(&net, mute), (false, Some(2)), "even in an idle cluster");
    let other = 6 - leader - mute;
    net.change(leader, Change::TransferLeader { to: Some(format!("n{other}")) });
    for _ in 0..2_000 {
        net.run(Duration::from_millis(1));
        assert!(!net.group(mute).status().ready);
    }
    assert_eq!((net.group(mute).leader(), state(&net, mute)), (Some(other), (false, Some(2))));
    net.cut.clear();
    net.run(STEP * 3);
    assert_eq!(state(&net, mute), (true, Some(3)));
}

#[test]
fn a_follower_that_responds_but_lacks_one_entry_for_seconds_is_not_ready() {
    let (mut net, leader, slow) = cluster(2);
    net.slow_disks.insert(slow, 4_000);
    net.submit(leader, 1, NO_WAIT);
    net.run(SECOND * 2);
    assert_eq!(state(&net, slow), (false, Some(2)));
    net.slow_disks.clear();
    net.run(SECOND * 3);
    assert_eq!(state(&net, slow), (true, Some(3)));
}

#[test]
fn a_slightly_slow_follower_and_equally_slow_disks_stay_healthy() {
    for (all, one) in [(0, 700), (2_000, 2_000)] {
        let (mut net, leader, follower) = cluster(3);
        net.slow_disks = (1..=3).map(|id| (id, if id == follower { one } else { all })).collect();
        for n in 1..=200 {
            net.submit(leader, n, NO_WAIT);
            net.run(STEP);
            assert_eq!(state(&net, follower), (true, Some(3)), "{all} ms and {one} ms, command {n}");
        }
    }
}

/// Entries after a change of the members wait for a further sync before they are applied.
#[test]
fn a_follower_that_has_stored_old_entries_is_ready_only_once_it_has_applied_them() {
    let (mut net, leader, follower) = cluster(4);
    net.slow_disks.insert(follower, 3_000);
    net.change(leader, Change::AddNode { name: "n4".into(), address: "n4:1".into() });
    net.run(SECOND * 3 - STEP);
    net.submit(leader, 1, NO_WAIT);
    net.run(SECOND);
    assert_eq!(net.group(follower).members().nodes.len(), 3, "the change waits for the newest write");
    assert_eq!(state(&net, follower), (false, Some(3)));

    net.run(SECOND * 3);
    assert_eq!(state(&net, follower), (true, Some(3)));
}

/// It learns of these commits late, so it cannot tell their age.
#[test]
fn a_follower_that_catches_up_is_ready_only_once_it_has_applied_what_it_missed() {
    // With small messages, the follower has a recent entry of this term before it has the change.
    let mut net = Net::new(3, 4, Config { max_message_bytes: 64, ..Config::default() });
    let leader = net.await_leader();
    let follower = leader % 3 + 1;
    net.run(SECOND * 2);
    net.isolate(follower);
    for n in 1..5 {
        net.submit(leader, n, NO_WAIT);
    }
    net.change(leader, Change::AddNode { name: "n4".into(), address: "n4:1".into() });
    net.run(SECOND * 4);
    let missed = net.group(leader).status().applied;

    // Because of the change, the missed entries are stored some time before they are applied.
    net.slow_disks.insert(follower, 600);
    net.cut.clear();
    for n in 5..100 {
        net.submit(leader, n, NO_WAIT);
        net.run(STEP);
        let status = net.group(follower).status();
        assert!(status.applied >= missed || !status.ready, "{status:?}");
    }
    assert!(net.group(follower).status().ready);
}

/// Until then, neither node knows what earlier leaders have acknowledged.
#[test]
fn a_follower_is_ready_only_once_it_has_applied_an_entry_of_its_new_leader() {
    let (mut net, leader) = Net::settled(5, 6);
    let successor = leader % 5 + 1;
    let follower = successor % 5 + 1;
    let others = (1..=5).filter(|id| ![successor, follower].contains(id));
    net.delayed_data.extend(others.map(|to| ((successor, to), Vec::new())));
    net.change(leader, Change::TransferLeader { to: Some(format!("n{successor}")) });
    net.run(SECOND / 2);
    assert_eq!((net.group(follower).leader(), state(&net, follower)), (Some(successor), (false, None)));

    net.delayed_data.clear();
    net.run(SECOND * 2);
    assert_eq!(state(&net, follower), (true, Some(5)));
}

/// Cuts off a node that cannot campaign, which is how other nodes forget their leader. Then reconnects it.
fn assert_forgets_leader_while_cut_off(net: &mut Net, id: u64, role: Role) {
    let (leader, timeout) = (net.leader(), Config::default().election_timeout());
    net.isolate(id);
    net.run(timeout / 2);
    assert_eq!(net.group(id).leader(), leader);
    net.run(timeout * 2);
    let status = net.group(id).status();
    assert_eq!((status.role, status.leader, status.ready), (role, None, false));
    net.cut.clear();
    net.run(SECOND);
    assert_eq!(net.group(id).leader(), leader);
}

#[test]
fn a_learner_that_is_cut_off_is_not_ready_and_has_no_leader() {
    let (mut net, leader, _) = cluster(4);
    net.change(leader, Change::AddNode { name: "n4".into(), address: "x:1".into() });
    net.run(SECOND);
    net.add_host(4, Recovered::default());
    let is_ready = (0..5_000).any(|_| {
        net.run(Duration::from_millis(1));
        net.group(4).status().ready
    });
    assert!(is_ready);
    assert_forgets_leader_while_cut_off(&mut net, 4, Role::Learner);
}

#[test]
fn a_voter_with_an_unapplied_membership_change_forgets_a_silent_leader() {
    let (mut net, leader, follower) = cluster(8);
    net.slow_disks.insert(follower, 60_000);
    net.change(leader, Change::AddNode { name: "n4".into(), address: "x:1".into() });
    net.run(SECOND);
    assert_forgets_leader_while_cut_off(&mut net, follower, Role::Follower);
}

/// Delivers the oldest messages of a delayed link, up to and including one of this type.
fn deliver_through(net: &mut Net, link: (u64, u64), kind: MessageType) {
    let queue = net.delayed.get_mut(&link).expect("a delayed link");
    let end = queue.iter().position(|message| message.get_msg_type() == kind).expect("such a message");
    let messages: Vec<_> = queue.drain(..=end).collect();
    net.inputs(link.1, messages.into_iter().map(|message| Input::Message(Box::new(message))));
}

/// A congested link never falls silent, but its messages get older. TCP also delivers old messages after a partition.
#[test]
fn old_messages_do_not_make_a_follower_ready() {
    for silence in [Duration::ZERO, SECOND, SECOND * 3] {
        let (mut net, leader, follower) = cluster(6);
        let link = (leader, follower);
        net.delayed.insert(link, Vec::new());
        net.run(STEP * 2);
        net.submit(leader, 1, NO_WAIT);
        let start = net.now;
        net.run(silence);
        for _ in 0..25 {
            net.run(STEP * 3);
            deliver_through(&mut net, link, MessageType::MsgHeartbeat);
            // Each of these messages was sent in the first second.
            let status = net.group(follower).status();
            assert_eq!(status.leader, Some(leader));
            assert!(!status.ready || net.now - start < SECOND * 5 / 2, "{:?} after {silence:?}", net.now - start);
        }
        net.delayed.clear();
        net.run(STEP * 4);
        assert_eq!(state(&net, follower), (true, Some(3)));
    }
}

#[test]
fn old_messages_do_not_make_a_former_leader_ready() {
    let (mut net, old, _) = cluster(6);
    let others = [old % 3 + 1, (old + 1) % 3 + 1];
    net.cut.extend(others.map(|other| (old, other)));
    net.delayed.extend(others.map(|other| ((other, old), Vec::new())));
    net.run(SECOND * 3);
    let leader = net.leader().unwrap();
    for _ in 0..3 {
        deliver_through(&mut net, (leader, old), MessageType::MsgHeartbeat);
        assert_eq!((net.group(old).leader(), net.group(old).status().ready), (Some(leader), false));
        net.run(STEP);
    }
    net.cut.clear();
    net.delayed.clear();
    net.run(SECOND);
    assert_eq!(state(&net, old), (true, Some(3)));
}

#[test]
fn old_responses_do_not_keep_a_replaced_leader_ready() {
    let (mut net, old, follower) = cluster(9);
    net.delayed.insert((follower, old), Vec::new());
    net.run(STEP);
    let response = net.delayed[&(follower, old)][0].clone();
    net.isolate(old);
    let receive_for = |net: &mut Net, steps| {
        for _ in 0..steps {
            net.run(STEP);
            net.input(old, Input::Message(Box::new(response.clone())));
        }
    };
    receive_for(&mut net, 40);
    assert!(net.group(old).status().ready, "a leader has longer than a follower");
    receive_for(&mut net, 20);
    let status = net.group(old).status();
    assert_eq!((status.role, status.ready), (Role::Leader, false));
    assert!(net.leader().is_some_and(|new| new != old));
}

#[test]
fn a_follower_is_ready_after_its_clock_starts_again() {
    let (mut net, leader, follower) = cluster(10);
    let term = net.group(leader).status().term;
    let msg_type = MessageType::MsgHeartbeatResponse;
    let before_reboot =
        Message { msg_type, to: leader, from: follower, term, commit_term: 86_400_000, ..Message::default() };
    net.input(leader, Input::Message(Box::new(before_reboot)));
    net.run(SECOND * 2);
    assert_eq!(state(&net, follower), (true, Some(3)));
}

#[test]
fn all_nodes_are_ready_right_after_a_handover() {
    let (mut net, leader, follower) = cluster(7);
    net.change(leader, Change::TransferLeader { to: Some(format!("n{follower}")) });
    net.run(STEP * 4);
    assert_eq!(net.leader(), Some(follower));
    assert!((1..=3).all(|id| net.group(id).status().ready));
}
