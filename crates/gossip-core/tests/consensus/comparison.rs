//! Copies of the state for a comparison, and the quarantine of a node that differs.

use gossip_core::consensus::{Change, Config, Consistency, Input, Refusal, Token};

use crate::net::{Net, Reply};
use crate::{NO_WAIT, SECOND, items, order_to_campaign};

fn take_copy(net: &mut Net, id: u64) -> Option<(u64, Vec<u8>)> {
    let state = net.hosts.get_mut(&id)?.group.as_mut()?.take_compared_state()?;
    let mut bytes = Vec::new();
    (state.encode)(&mut |piece| bytes.extend_from_slice(piece));
    Some((state.index, bytes))
}

fn quarantine(net: &mut Net, nodes: &[u64]) {
    for id in 1..=3 {
        net.input(id, Input::Quarantine(nodes.iter().copied().collect()));
    }
}

#[test]
fn all_members_copy_their_state_at_the_leaders_mark_but_not_when_they_replay_it() {
    let (mut net, leader) = Net::settled(3, 1);
    let follower = leader % 3 + 1;
    net.submit(leader, 1, NO_WAIT);
    net.input(leader, Input::Compare);
    let mark = net.group(leader).status().last_index;
    net.submit(leader, 2, NO_WAIT);
    net.input(follower, Input::Compare);
    net.run(SECOND);
    let copies = [1, 2, 3].map(|id| take_copy(&mut net, id).unwrap());
    assert!(copies.iter().all(|copy| copy.0 == mark && *copy == copies[0]), "{copies:?}");
    assert!(net.bad.is_empty(), "{:?}", net.bad);

    net.crash(follower);
    net.start(follower);
    net.run(SECOND);
    assert_eq!(take_copy(&mut net, follower), None);
}

#[test]
fn a_restarted_node_copies_its_state_at_a_mark_that_replaces_its_uncommitted_entries() {
    let (mut net, former) = Net::settled(3, 1);
    net.isolate(former);
    (0..20).for_each(|command| _ = net.submit(former, command, NO_WAIT));
    net.run(SECOND);
    net.crash(former);
    net.cut.clear();
    net.start(former);

    let leader = net.await_leader();
    net.input(leader, Input::Compare);
    let mark = net.group(leader).status().last_index;
    net.run(SECOND);
    assert_eq!(take_copy(&mut net, former).map(|(index, _)| index), Some(mark));
}

#[test]
fn a_quarantined_node_neither_leads_nor_reads_but_still_counts_for_commits() {
    for seed in 0..10 {
        let (mut net, bad) = Net::settled(3, seed);
        let pending = net.read(bad);
        quarantine(&mut net, &[bad]);
        let leader = net.await_leader();
        let term = net.group(leader).status().term;
        net.input(bad, Input::Query { token: Token(900), query: (), consistency: Consistency::Stale });
        order_to_campaign(&mut net, leader, bad);
        let transfer = net.change(leader, Change::TransferLeader { to: Some(format!("n{bad}")) });
        net.run(SECOND * 2);
        for read in [pending, 900] {
            assert_eq!(net.replies[&read], Reply::Refused(Refusal::Quarantined));
        }
        assert!(matches!(net.replies[&transfer], Reply::Refused(Refusal::BadChange { .. })));
        assert!(!net.group(bad).status().ready);
        assert_eq!(net.group(leader).healthy_voters(), Some(2));

        net.crash(leader);
        let third = net.await_leader();
        let write = net.submit(third, 1, NO_WAIT);
        net.run(SECOND);
        assert_eq!(net.replies[&write], Reply::Applied(Ok(1)));
        assert!(net.leaders.range(term..).all(|(_, id)| *id != bad));

        quarantine(&mut net, &[]);
        net.run_until("readiness", |net| net.group(bad).status().ready);
    }
}

#[test]
fn a_leader_hands_over_to_a_node_that_is_not_quarantined() {
    for offset in [0, 1] {
        let (mut net, leader) = Net::settled(3, 1);
        let bad = (leader + offset) % 3 + 1;
        let good = 6 - leader - bad;
        quarantine(&mut net, &[bad]);
        let transfer = net.change(leader, Change::TransferLeader { to: None });
        net.run(SECOND);
        assert_eq!(net.replies[&transfer], Reply::Changed(good));

        net.slow_disks.insert(good, 300);
        for command in 1..100 {
            net.submit(good, command, NO_WAIT);
            net.run(SECOND / 10);
        }
        assert_eq!(net.leader(), Some(leader));
    }
}

#[test]
fn no_snapshot_replaces_a_quarantined_state() {
    let config = Config { snapshot_entries: 8, keep_entries: 2, snapshot_timeout: SECOND, ..Config::default() };
    let mut net = Net::new(3, 1, config);
    let leader = net.await_leader();
    let bad = leader % 3 + 1;
    quarantine(&mut net, &[bad]);
    net.isolate(bad);
    for command in 1..=30 {
        net.submit(leader, command, NO_WAIT);
        net.run(SECOND / 50);
    }
    net.cut.clear();
    net.run(5 * SECOND);
    assert!(items(&net, bad).is_empty());
    quarantine(&mut net, &[]);
    net.run_until("the snapshot", |net| items(net, bad).len() == 30);
}
