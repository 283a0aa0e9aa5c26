//! Membership changes and leadership transfers.

use std::time::Duration;

use gossip_core::consensus::{Change, Config, Input, Recovered, Refusal, Role};
use gossip_core::mutants::Planted;

use crate::net::{Net, Reply};
use crate::{NO_WAIT, SECOND, items, order_to_campaign};

#[test]
fn nodes_can_be_added_and_removed_including_the_leader() {
    let mut net = Net::new(3, 10, Config { snapshot_entries: 20, keep_entries: 5, ..Config::default() });
    let leader = net.await_leader();
    net.submit(leader, 1, NO_WAIT);
    for id in [4, 5] {
        let token = net.change(leader, Change::AddNode { name: format!("n{id}"), address: format!("x:{id}") });
        net.run(SECOND);
        assert_eq!(net.replies[&token], Reply::Changed(id));
        net.add_host(id, Recovered::default());
        net.run_until("the learner's promotion", |net| {
            net.group(leader).members().nodes.iter().any(|m| m.id == id && m.voter)
        });
        net.run(SECOND);
        assert_eq!(items(&net, id), [1]);
    }
    let token = net.change(leader, Change::RemoveNode { name: format!("n{leader}") });
    net.run(SECOND * 2);
    assert!(matches!(net.replies[&token], Reply::Refused(Refusal::NotLeader { leader: Some(_) })));
    let next = net.await_leader();
    let token = net.change(next, Change::RemoveNode { name: format!("n{leader}") });
    net.run(SECOND);
    assert_eq!(net.replies[&token], Reply::Changed(leader));
    let again = net.change(next, Change::RemoveNode { name: format!("n{leader}") });
    assert!(matches!(net.replies[&again], Reply::Refused(Refusal::BadChange { field: "node", .. })));
    let token = net.submit(next, 2, NO_WAIT);
    net.run(SECOND);
    assert_eq!(net.replies[&token], Reply::Applied(Ok(2)));
}

#[test]
fn two_members_cannot_share_an_address() {
    let mut net = Net::new(3, 10, Config::default());
    let leader = net.await_leader();
    net.run(SECOND);
    let add = |net: &mut Net, name: &str| {
        let token = net.change(leader, Change::AddNode { name: name.into(), address: "x:4".into() });
        net.run(SECOND);
        net.replies[&token].clone()
    };
    assert_eq!(add(&mut net, "n4"), Reply::Changed(4));
    let refused = Refusal::BadChange { field: "address", problem: "x:4 is already the address of n4".into() };
    assert_eq!(add(&mut net, "n5"), Reply::Refused(refused));
}

fn await_reply(net: &mut Net, leader: u64, change: Change) -> Reply {
    let token = net.change(leader, change);
    net.run_until("a response", |net| net.replies.contains_key(&token));
    net.replies[&token].clone()
}

fn removal(id: u64) -> Change {
    Change::RemoveNode { name: format!("n{id}") }
}

/// Removing a healthy node of three would leave two voters, of which one works. No membership change could be
/// committed after that. The cluster is idle, so nobody has noticed the hung disk.
#[test]
fn a_voter_that_the_majority_needs_is_not_removed() {
    for (is_dead, reason) in [(true, "does not respond"), (false, "does not keep up with the log")] {
        let (mut net, leader) = Net::settled(3, 10);
        let healthy = leader % 3 + 1;
        let faulty = (leader + 1) % 3 + 1;
        net.slow_disks.insert(faulty, 1_000_000);
        if is_dead {
            net.crash(faulty);
        }

        for needed in [healthy, leader] {
            let reply = await_reply(&mut net, leader, removal(needed));
            let Reply::Refused(Refusal::BadChange { field: "node", problem }) = reply else { panic!("{reply:?}") };
            assert!(problem.contains("only 1 of 2 voters would be healthy"), "{problem}");
            assert!(problem.ends_with(&format!("n{faulty} {reason}")), "{problem}");
        }
        let reply = await_reply(&mut net, leader, Change::TransferLeader { to: Some(format!("n{faulty}")) });
        assert_eq!(reply, Reply::Refused(Refusal::BadChange { field: "to", problem: format!("n{faulty} {reason}") }));

        assert_eq!(await_reply(&mut net, leader, removal(faulty)), Reply::Changed(faulty));
        assert_eq!(await_reply(&mut net, leader, removal(healthy)), Reply::Changed(healthy), "one voter is a majority");
    }
}

/// The new leader has only received messages from the old one so far.
#[test]
fn a_new_leader_removes_its_predecessor_on_fast_and_slow_disks() {
    for sync in [0, 300, 1_000] {
        let (mut net, old) = Net::settled(3, 10);
        net.slow_disks = (1..=3).map(|id| (id, sync)).collect();
        let reply = await_reply(&mut net, old, removal(old));
        let Reply::Refused(Refusal::NotLeader { leader: Some(successor) }) = reply else { panic!("{reply:?}") };

        // Raft allows no change until the new leader has applied the entries of its predecessor.
        let replies = std::iter::repeat_with(|| {
            net.run(Duration::from_millis(1));
            await_reply(&mut net, successor, removal(old))
        });
        let reply = replies.take(5_000).find(|reply| *reply != Reply::Refused(Refusal::ChangeInProgress));
        assert_eq!(reply, Some(Reply::Changed(old)), "syncs of {sync} ms");
    }
}

/// Submits 500 commands a second for this long.
fn load(net: &mut Net, leader: u64, time: Duration) {
    for _ in 0..time.as_millis() / 20 {
        for command in 0..10 {
            net.submit(leader, command, NO_WAIT);
        }
        net.run(Duration::from_millis(20));
    }
}

#[test]
fn a_learner_with_a_slow_disk_is_promoted_under_load() {
    let (mut net, leader) = Net::settled(3, 10);
    await_reply(&mut net, leader, Change::AddNode { name: "n4".into(), address: "x:4".into() });
    net.slow_disks.insert(4, 300);
    net.add_host(4, Recovered::default());
    load(&mut net, leader, SECOND * 2);
    assert_eq!(net.group(leader).healthy_voters(), Some(4));
}

#[test]
fn a_transfer_reaches_its_target_on_steadily_slow_disks() {
    // The leader's sync time comes first.
    for syncs in [[150; 3], [300; 3], [900; 3], [0, 400, 400]] {
        let (mut net, leader) = Net::settled(3, 10);
        let target = leader % 3 + 1;
        net.slow_disks = (0..).zip(syncs).map(|(n, sync)| ((leader - 1 + n) % 3 + 1, sync)).collect();
        let terms = net.leaders.len();

        load(&mut net, leader, SECOND / 5);
        let token = net.change(leader, Change::TransferLeader { to: Some(format!("n{target}")) });
        while !net.replies.contains_key(&token) {
            load(&mut net, leader, SECOND / 50);
        }
        assert_eq!((&net.replies[&token], net.leaders.len()), (&Reply::Changed(target), terms + 1), "{syncs:?}");
    }
}

#[test]
fn a_transfer_to_a_hung_disk_pauses_writes_only_briefly() {
    let (mut net, leader) = Net::settled(3, 10);
    let target = leader % 3 + 1;
    net.slow_disks.insert(target, 1_000_000);
    net.change(leader, Change::TransferLeader { to: Some(format!("n{target}")) });
    net.run(SECOND);
    let token = net.submit(leader, 1, NO_WAIT);
    net.run(SECOND / 10);
    assert_eq!(net.replies[&token], Reply::Applied(Ok(1)));
}

#[test]
fn a_transfer_to_a_node_that_has_just_stopped_is_refused_without_pausing_writes() {
    let (mut net, leader) = Net::settled(3, 10);
    let target = leader % 3 + 1;
    net.crash(target);
    let transfer = net.change(leader, Change::TransferLeader { to: Some(format!("n{target}")) });
    let write = net.submit(leader, 1, NO_WAIT);
    net.run(SECOND * 2);

    let refusal = Refusal::BadChange { field: "to", problem: format!("n{target} does not respond") };
    assert_eq!(net.replies[&transfer], Reply::Refused(refusal));
    assert_eq!(net.replies[&write], Reply::Applied(Ok(1)));
}

#[test]
fn a_successor_that_serves_clients_is_preferred() {
    for offset in [0, 1] {
        let (mut net, leader) = Net::settled(3, 10);
        let unready = (leader + offset) % 3 + 1;
        net.input(leader, Input::Unready([unready].into()));
        let reply = await_reply(&mut net, leader, Change::TransferLeader { to: None });
        assert_eq!(reply, Reply::Changed(6 - leader - unready));
    }
}

#[test]
fn every_majority_elects_a_leader_after_a_removal_and_a_crash() {
    crash_after_a_removal(Planted::NONE);
}

pub(crate) fn crash_after_a_removal(planted: Planted) {
    for (nodes, absent) in [(2, None), (4, Some(0)), (4, Some(1)), (4, Some(2))] {
        let mut net = Net::with_bug(nodes, 10, Config::default(), planted);
        let leader = net.await_leader();
        net.run(SECOND);
        let removed = leader % nodes + 1;
        let remaining: Vec<u64> = (1..=nodes).filter(|id| *id != removed).collect();
        net.slow_disks.extend(remaining.iter().map(|id| (*id, 50)));

        let token = net.change(leader, Change::RemoveNode { name: format!("n{removed}") });
        while !net.replies.contains_key(&token) {
            net.run(Duration::from_millis(1));
        }
        assert_eq!(net.replies[&token], Reply::Changed(removed));

        (1..=nodes).for_each(|id| net.crash(id));
        for (_, id) in remaining.iter().enumerate().filter(|(position, _)| Some(*position) != absent) {
            net.start(*id);
        }
        net.await_leader();
    }
}

#[test]
fn a_removed_node_keeps_voting_for_a_last_voter_that_has_lost_the_commit() {
    let (mut net, leader) = Net::settled(2, 10);
    let removed = leader % 2 + 1;
    net.slow_disks.insert(leader, 100);
    net.change(leader, Change::RemoveNode { name: format!("n{removed}") });
    net.run_until("the removal", |net| net.group(removed).members().nodes.len() == 1);
    assert!(!net.group(removed).is_removed());

    net.crash(leader);
    net.start(leader);
    assert_eq!(net.group(leader).members().nodes.len(), 2, "the commit index was not durable yet");
    assert_eq!(net.await_leader(), leader);
    net.run_until("the removal at the leader", |net| net.group(leader).members().nodes.len() == 1);
}

#[test]
fn a_leader_that_inherits_its_own_removal_steps_down() {
    inherit_its_own_removal(Planted::NONE);
}

/// Raft would panic when a removed leader's write became durable.
pub(crate) fn inherit_its_own_removal(planted: Planted) {
    let mut net = Net::with_bug(3, 10, Config::default(), planted);
    let old = net.await_leader();
    let successor = old % 3 + 1;
    let third = (old + 1) % 3 + 1;
    net.run(SECOND);
    net.cut.insert((successor, old));
    net.change(old, removal(successor));
    // The removal follows the entry with which its guard tests the disks.
    let asked = net.group(old).status().last_index + 1;
    while net.group(old).status().last_index < asked {
        net.run(Duration::from_micros(100));
    }
    net.isolate(third);
    net.run_until("replication to the next leader", |net| net.group(successor).status().last_index == asked);
    net.run(Duration::from_millis(10));
    net.crash(old);
    net.cut.clear();
    net.start(old);
    order_to_campaign(&mut net, old, successor);
    net.slow_disks.insert(successor, 300);
    net.run_until("election of the new leader", |net| net.group(successor).status().role == Role::Leader);
    net.run_until("removal of the leader", |net| net.group(successor).is_removed());
    assert_eq!(net.group(successor).status().role, Role::Follower);
    net.run(SECOND * 2);
    let next = net.await_leader();
    assert_ne!(next, successor);
    let token = net.submit(next, 1, NO_WAIT);
    net.run(SECOND);
    assert_eq!(net.replies[&token], Reply::Applied(Ok(1)));
    assert_eq!(net.fatal, []);
}

/// A single voter wins without other votes, so nothing else makes it wait for its disk.
#[test]
fn a_single_voter_persists_its_term_before_it_sends_to_a_learner() {
    let mut net = Net::new(1, 12, Config::default());
    net.await_leader();
    net.change(1, Change::AddNode { name: "n2".into(), address: "x:1".into() });
    net.run(SECOND);
    // Node 2's responses are lost, so it stays a learner.
    net.cut.insert((2, 1));
    net.add_host(2, Recovered::default());
    net.run(SECOND);
    for life in 1..=3 {
        net.crash(1);
        net.slow_disks.insert(1, 5_000);
        net.start(1);
        net.run_until("a new term", |net| net.group(1).status().role == Role::Leader);
        net.submit(1, life, NO_WAIT);
        net.run(SECOND);
        let durable = net.hosts[&1].disk.hard_state.term;
        let heard = net.group(2).status().term;
        assert!(heard <= durable, "the learner saw term {heard}, but only term {durable} is durable");
        net.slow_disks.clear();
    }
    net.crash(1);
    net.cut.clear();
    net.start(1);
    net.await_leader();
    let token = net.submit(1, 9, NO_WAIT);
    net.run(SECOND * 2);
    assert!(matches!(net.replies[&token], Reply::Applied(Ok(_))));
    assert_eq!(items(&net, 2), items(&net, 1));
    assert_eq!(net.fatal, []);
}

#[test]
fn leadership_is_transferred_on_request() {
    let mut net = Net::new(3, 11, Config::default());
    let leader = net.await_leader();
    let to = leader % 3 + 1;
    let token = net.change(leader, Change::TransferLeader { to: Some(format!("n{to}")) });
    net.run(SECOND);
    assert_eq!(net.replies[&token], Reply::Changed(to));
    assert_eq!(net.leader(), Some(to));
}

/// Every build can apply this entry, because it just adds the member again.
#[test]
fn a_node_keeps_its_id_and_vote_after_an_address_change() {
    let mut net = Net::new(3, 31, Config::default());
    let leader = net.await_leader();
    for node in 1..=3 {
        let token = net.change(leader, Change::MoveNode { node, address: format!("elsewhere:{node}") });
        net.run(SECOND);
        assert_eq!(net.replies[&token], Reply::Changed(node));
    }
    for id in 1..=3 {
        let members = net.group(id).members();
        let told: Vec<_> = members.nodes.iter().map(|m| (m.id, m.name.as_str(), m.address.as_str(), m.voter)).collect();
        let moved = [(1, "n1", "elsewhere:1", true), (2, "n2", "elsewhere:2", true), (3, "n3", "elsewhere:3", true)];
        assert_eq!((told, members.next_id), (moved.to_vec(), 4));
    }
    let nobody = net.change(leader, Change::MoveNode { node: 9, address: "x:1".into() });
    assert!(matches!(net.replies[&nobody], Reply::Refused(Refusal::BadChange { field: "node", .. })));
    assert_eq!(net.leader(), Some(leader));
}
