//! Membership changes and leadership transfers.

use std::time::Duration;

use gossip_core::consensus::{Change, Config, Recovered, Refusal, Role};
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

/// Removing a live node of three while another is down would leave two voters, of which one responds. No membership
/// change could be committed after that.
#[test]
fn a_voter_that_the_majority_needs_is_not_removed() {
    let mut net = Net::new(3, 10, Config::default());
    let leader = net.await_leader();
    let healthy = leader % 3 + 1;
    let dead = (leader + 1) % 3 + 1;
    net.run(SECOND);
    net.crash(dead);
    net.run(SECOND * 5);
    let remove = |net: &mut Net, id: u64| {
        let token = net.change(leader, Change::RemoveNode { name: format!("n{id}") });
        net.run(SECOND);
        net.replies[&token].clone()
    };
    for needed in [healthy, leader] {
        let reply = remove(&mut net, needed);
        let Reply::Refused(Refusal::BadChange { field: "node", problem }) = reply else { panic!("{reply:?}") };
        assert!(problem.contains("only 1 of 2 voters would respond"), "{problem}");
    }
    assert_eq!(remove(&mut net, dead), Reply::Changed(dead));
    assert_eq!(remove(&mut net, healthy), Reply::Changed(healthy), "a single voter is a majority");
}

/// A leader whose removal is requested transfers leadership, and the request is retried immediately. The new leader has
/// only received messages from the old leader so far, so it must return a transient error.
#[test]
fn a_new_leader_defers_a_removal_until_it_knows_which_nodes_respond() {
    let mut net = Net::new(3, 10, Config::default());
    let old = net.await_leader();
    net.run(SECOND * 5);
    let name = format!("n{old}");
    let token = net.change(old, Change::RemoveNode { name: name.clone() });
    net.run_until("the hand-over", |net| net.replies.contains_key(&token));
    let Reply::Refused(Refusal::NotLeader { leader: Some(successor) }) = net.replies[&token] else {
        panic!("{:?}", net.replies[&token])
    };
    net.run_until("election of the new leader", |net| net.group(successor).status().role == Role::Leader);
    let mut tries = 0;
    loop {
        let token = net.change(successor, Change::RemoveNode { name: name.clone() });
        net.run_until("an answer", |net| net.replies.contains_key(&token));
        tries += 1;
        match &net.replies[&token] {
            Reply::Changed(removed) if *removed == old => break,
            Reply::Refused(Refusal::ChangeInProgress) if tries < 1000 => net.run(Duration::from_millis(1)),
            other => panic!("try {tries}: {other:?}"),
        }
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
    net.isolate(third);
    net.cut.insert((successor, old));
    net.change(old, Change::RemoveNode { name: format!("n{successor}") });
    let asked = net.group(old).status().last_index;
    net.run_until("replication to the next leader", |net| net.group(successor).status().last_index == asked);
    net.run(Duration::from_millis(10));
    net.crash(old);
    net.slow_disks.insert(successor, 300);
    net.cut.clear();
    net.start(old);
    order_to_campaign(&mut net, old, successor);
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
