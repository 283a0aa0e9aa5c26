//! When a slow or hung disk moves leadership, and when it must not.

use std::time::Duration;

use gossip_core::consensus::{Change, Config, Input, Refusal, Role};
use raft::eraftpb::MessageType;

use crate::net::{Net, Reply};
use crate::{NO_WAIT, SECOND};

/// Submits one command after another for this long, and returns how many were applied.
fn work(net: &mut Net, time: Duration) -> usize {
    let end = net.now + time;
    let mut applied = 0;
    while net.now < end {
        let leader = net.await_leader();
        let token = net.submit(leader, 1, NO_WAIT);
        net.run(Duration::from_millis(20));
        net.run_until("a response", |net| net.replies.contains_key(&token));
        applied += usize::from(matches!(net.replies[&token], Reply::Applied(_)));
    }
    applied
}

/// A cluster with a leader.
fn cluster(nodes: u64, seed: u64, election_timeout: Duration) -> (Net, u64) {
    let mut net = Net::new(nodes, seed, Config { tick: election_timeout / 10, ..Config::default() });
    net.run(election_timeout * 10);
    let leader = net.await_leader();
    (net, leader)
}

#[test]
#[ignore = "slow"]
fn a_slow_leader_hands_over_once_at_any_election_timeout() {
    for (nodes, election_timeout) in [(3, SECOND / 5), (5, SECOND / 5), (3, SECOND), (5, SECOND * 10), (3, SECOND * 60)]
    {
        for sync in [50, 100, 300, 950, 2_000] {
            let what = format!("{nodes} nodes, election timeout {election_timeout:?}, syncs of {sync} ms");
            let (mut net, slow) = cluster(nodes, sync, election_timeout);
            let before = work(&mut net, SECOND * 2);
            let terms = net.leaders.len();
            net.slow_disks.insert(slow, sync);
            if nodes == 5 {
                // The follower that wins a tie is slow too.
                net.slow_disks.insert(if slow == 1 { 2 } else { 1 }, sync);
            }
            work(&mut net, SECOND * 7);
            let after = work(&mut net, SECOND * 2);
            assert!(after * 10 >= before * 9, "{what}: {before} commands before, and {after} after");
            assert_eq!(net.leaders.len(), terms + 1, "{what}");
        }
    }
}

#[test]
fn leadership_stays_if_no_majority_is_much_faster() {
    // The leader's sync time comes first.
    for syncs in [[100, 100, 100], [1_100, 1_100, 1_100], [500, 250, 250], [500, 0, 500], [0, 700, 0], [15, 0, 0]] {
        let (mut net, leader) = cluster(3, 5, SECOND / 5);
        let terms = net.leaders.len();
        net.slow_disks = (0..).zip(syncs).map(|(n, sync)| ((leader - 1 + n) % 3 + 1, sync)).collect();
        assert!(work(&mut net, SECOND * 30) > 20);
        assert_eq!(net.leaders.len(), terms, "{syncs:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_leader_is_elected_on_disks_that_are_slower_than_the_election_timeout() {
    for (nodes, slow) in [(3, 3), (3, 1), (5, 5), (5, 2)] {
        for (sync, seed) in [150, 300, 600, 2_000].into_iter().flat_map(|sync| (0..10).map(move |seed| (sync, seed))) {
            let (mut net, old) = cluster(nodes, seed, SECOND / 5);
            net.slow_disks = (0..slow).map(|n| ((old + n) % nodes + 1, sync)).collect();
            net.crash(old);
            net.run(SECOND * 2 + Duration::from_millis(6 * sync));
            assert!(net.leader().is_some(), "{slow} of {nodes} nodes with syncs of {sync} ms, seed {seed}");
        }
    }
}

/// After a late vote, the candidate expects slow disks.
/// It must not spend that long waiting for a message that was lost.
#[test]
fn a_lost_message_after_a_late_vote_costs_one_election_timeout() {
    for (lost_as, seed) in
        [Role::PreCandidate, Role::Candidate].into_iter().flat_map(|role| (0..5).map(move |seed| (role, seed)))
    {
        let (mut net, old) = cluster(3, seed, SECOND / 5);
        let (candidate, voter) = (old % 3 + 1, (old + 1) % 3 + 1);
        let run_until_role = |net: &mut Net, role| {
            let reached = (0..5_000).any(|_| {
                net.run(Duration::from_micros(500));
                net.group(candidate).status().role == role
            });
            assert!(reached, "seed {seed}: never a {role:?}");
        };
        // The voter's log is shorter, so only the candidate can win.
        net.isolate(voter);
        work(&mut net, SECOND / 10);
        net.crash(old);
        net.cut.clear();
        run_until_role(&mut net, Role::Candidate);
        net.delayed.insert((voter, candidate), Vec::new());
        net.run(SECOND * 2);
        let late = net.delayed.remove(&(voter, candidate)).unwrap();
        let vote =
            late.into_iter().find(|message| message.get_msg_type() == MessageType::MsgRequestVoteResponse).unwrap();
        net.input(candidate, Input::Message(Box::new(vote)));

        run_until_role(&mut net, lost_as);
        net.isolate(candidate);
        net.run(SECOND / 10);
        net.cut.clear();
        net.run(SECOND * 6 / 10);
        assert_eq!(net.leader(), Some(candidate), "seed {seed}, lost as a {lost_as:?}");
    }
}

/// On a busy machine, any write may be delayed.
#[test]
#[ignore = "slow"]
fn random_delays_on_all_nodes_cause_no_transfer() {
    let (mut net, _) = cluster(3, 6, SECOND / 5);
    let terms = net.leaders.len();
    for _ in 0..3_000 {
        net.slow_disks = (1..=3).map(|id| (id, [0, 0, 40, 400][net.draw(4) as usize])).collect();
        work(&mut net, Duration::from_millis(1));
    }
    assert_eq!(net.leaders.len(), terms);
}

#[test]
#[ignore = "slow"]
fn transfers_become_rare_if_every_leader_is_slow() {
    let (mut net, _) = cluster(3, 7, SECOND / 5);
    let mut transfers_within = |minutes: u32| {
        let (terms, end) = (net.leaders.len(), net.now + SECOND * 60 * minutes);
        while net.now < end {
            net.slow_disks = [(net.await_leader(), 300)].into();
            work(&mut net, Duration::from_millis(1));
        }
        net.leaders.len() - terms
    };
    assert!(transfers_within(10) > 3);
    assert!(transfers_within(5) <= 2);
}

#[test]
fn a_node_that_has_led_well_again_hands_over_as_quickly_as_before() {
    let (mut net, first) = cluster(3, 8, SECOND / 5);
    for round in 0..4 {
        net.slow_disks.insert(first, 300);
        work(&mut net, SECOND * 4);
        let next = net.await_leader();
        assert_ne!(next, first, "round {round}");
        net.slow_disks.clear();
        net.run(SECOND);
        net.change(next, Change::TransferLeader { to: Some(format!("n{first}")) });
        work(&mut net, SECOND);
        assert_eq!(net.leader(), Some(first));
    }
}

#[test]
fn a_leader_steps_down_for_a_hung_disk_but_not_for_a_few_slow_writes() {
    for nodes in [3, 5] {
        let mut net = Net::new(nodes, 23, Config::default());
        let slow = net.await_leader();
        net.slow_disks.insert(slow, 600);
        for n in 1..=3 {
            let token = net.submit(slow, n, NO_WAIT);
            net.run(SECOND);
            assert_eq!(net.replies[&token], Reply::Applied(Ok(n as usize)));
        }
        assert_eq!(net.leader(), Some(slow));
        // From now on, each write on this disk takes an hour.
        net.slow_disks.insert(slow, 3_600_000);
        let stuck = net.submit(slow, 4, NO_WAIT);
        net.run(2 * SECOND);
        let next = net.leader().expect("a leader");
        assert_ne!(next, slow);
        assert_eq!(net.replies[&stuck], Reply::Refused(Refusal::LeadershipLost));
        let token = net.submit(next, 5, NO_WAIT);
        net.run(SECOND);
        assert_eq!(net.replies[&token], Reply::Applied(Ok(5)), "the entry that the old leader replicated is kept");
        net.run(30 * SECOND);
        assert_eq!(net.leader(), Some(next));
    }
}

#[test]
fn leadership_is_stable_when_all_disks_are_slow() {
    let mut net = Net::new(3, 29, Config::default());
    let leader = net.await_leader();
    net.slow_disks = (1..=3).map(|id| (id, if id == leader { 4_500 } else { 3_000 })).collect();
    for n in 1..=10 {
        let token = net.submit(leader, n, NO_WAIT);
        net.run(10 * SECOND);
        assert_eq!(net.replies[&token], Reply::Applied(Ok(n as usize)));
    }
    assert_eq!(net.leader(), Some(leader));
}

/// A change of the members needs a further sync after its commit, and no entry is pending meanwhile.
#[test]
fn a_leader_that_cannot_apply_a_change_is_replaced_unless_the_others_are_as_slow() {
    for (own, others) in [(3_600_000, 0), (700, 700), (2_000, 2_000), (4_500, 3_000)] {
        let (mut net, leader) = cluster(3, 30, SECOND / 5);
        let terms = net.leaders.len();
        net.change(leader, Change::MoveNode { node: leader % 3 + 1, address: "x:1".into() });
        net.slow_disks = (1..=3).map(|id| (id, if id == leader { own } else { others })).collect();

        let is_hung = others == 0;
        net.run(if is_hung { SECOND * 3 / 2 } else { SECOND * 20 });
        assert_eq!(net.leaders.len(), terms + usize::from(is_hung), "{own} ms and {others} ms");
    }
}

/// The leader keeps its quorum through one follower, which therefore refuses to vote for the other.
#[test]
fn a_leader_with_a_hung_disk_is_replaced_although_it_reaches_only_one_follower() {
    for is_one_way in [false, true] {
        let (mut net, hung) = cluster(3, 31, SECOND / 5);
        let far = hung % 3 + 1;
        net.cut.insert((hung, far));
        net.cut.extend((!is_one_way).then_some((far, hung)));
        net.run(SECOND);
        net.slow_disks.insert(hung, 3_600_000);
        net.submit(hung, 1, NO_WAIT);
        net.run(SECOND);
        let next = net.leader().expect("a leader");
        assert_ne!(next, hung);
        let token = net.submit(next, 2, NO_WAIT);
        net.run(SECOND / 10);
        assert_eq!(net.replies[&token], Reply::Applied(Ok(2)));
    }
}

#[test]
fn a_slow_leader_is_replaced_although_some_followers_are_cut_off_from_it() {
    for (nodes, cut_off, sync) in [(3, 1, 100), (3, 1, 500), (5, 1, 300), (5, 2, 300)] {
        let (mut net, slow) = cluster(nodes, sync, SECOND / 5);
        let terms = net.leaders.len();
        net.cut.extend((0..cut_off).map(|n| (slow, (slow + n) % nodes + 1)));
        net.slow_disks.insert(slow, sync);
        work(&mut net, SECOND * 7);
        let what = format!("{cut_off} of {nodes} nodes are cut off, syncs of {sync} ms");
        assert!(net.leader().is_some_and(|next| next != slow), "{what}");
        assert_eq!(net.leaders.len(), terms + 1, "{what}");
    }
}

/// An election would need the slow disk, and might never finish.
#[test]
fn a_slow_leader_stays_if_the_others_have_no_majority() {
    let (mut net, slow) = cluster(3, 32, SECOND / 5);
    let terms = net.leaders.len();
    net.isolate(slow % 3 + 1);
    net.slow_disks.insert(slow, 2_500);
    for n in 1..=5 {
        let token = net.submit(slow, n, NO_WAIT);
        net.run(Duration::from_millis(2_600));
        assert_eq!(net.replies[&token], Reply::Applied(Ok(n as usize)));
    }
    assert_eq!((net.leader(), net.leaders.len()), (Some(slow), terms));
}

#[test]
fn a_leader_with_a_hung_disk_is_replaced_although_its_links_flap() {
    for down in (100..200).step_by(4) {
        let (mut net, hung) = cluster(3, down, SECOND / 5);
        let end = net.now + Duration::from_millis(2_500);
        net.slow_disks.insert(hung, 3_600_000);
        net.isolate(hung);
        net.submit(hung, 1, NO_WAIT);
        while net.now < end {
            net.run(Duration::from_millis(down));
            net.cut.clear();
            net.run(Duration::from_millis(200 - down));
            net.isolate(hung);
        }
        assert!(net.leader().is_some_and(|next| next != hung), "cuts of {down} ms");
    }
}

/// The follower with the hung disk responds to heartbeats, so the leader keeps its quorum.
#[test]
fn a_leader_that_needs_a_follower_with_a_hung_disk_is_replaced() {
    let (mut net, old) = cluster(5, 33, SECOND / 5);
    let [hung, far, farther] = [0, 1, 2].map(|n| (old + n) % 5 + 1);
    net.cut.extend([(old, far), (old, farther)]);
    net.slow_disks.insert(hung, 3_600_000);
    net.submit(old, 1, NO_WAIT);
    net.run(SECOND * 2);
    let next = net.leader().expect("a leader");
    assert_ne!(next, old);
    let token = net.submit(next, 2, NO_WAIT);
    net.run(SECOND / 10);
    assert_eq!(net.replies[&token], Reply::Applied(Ok(2)));
}

#[test]
fn a_waiter_keeps_its_place_although_its_first_commit_is_slow() {
    let (mut net, leader) = Net::settled(3, 1);
    net.slow_disks.extend([1, 2, 3].map(|node| (node, 300)));
    // The third finds the queue of the first, while the second is still in the log.
    for command in [-1_001, -1_002, -1_003] {
        net.submit(leader, command, SECOND * 8);
        net.run(SECOND / 5);
    }
    net.submit(leader, 0, NO_WAIT);
    net.run(SECOND * 4);
    assert_eq!(crate::items(&net, leader), [0, -1_001, -1_002, -1_003]);
}
