//! Tests of the Raft group on a simulated network: elections, reads, snapshots, queues and random faults.

mod catch_up;
mod commit_index;
mod comparison;
mod congestion;
mod health;
mod image;
mod incoming;
mod levels;
mod members;
#[cfg(feature = "mutants")]
mod mutants;
mod net;
mod reads;
mod repeated;
mod slow_disks;
mod slow_network;
mod upstream;

use std::time::Duration;

use gossip_core::consensus::{Change, Config, Input, Recovered, Refusal, Role, Status};
use gossip_core::mutants::Planted;
use net::{Net, Reply};
use raft::eraftpb::{Message, MessageType};

const SECOND: Duration = Duration::from_secs(1);
const NO_WAIT: Duration = Duration::ZERO;

fn items(net: &Net, id: u64) -> Vec<i64> {
    net.group(id).machine().items.iter().map(|(n, _)| *n).collect()
}

/// The message that a leader sends to transfer leadership.
fn order_to_campaign(net: &mut Net, from: u64, to: u64) {
    let term = net.group(to).status().term;
    let order = Message { msg_type: MessageType::MsgTimeoutNow, to, from, term, ..Message::default() };
    net.input(to, Input::Message(Box::new(order)));
}

#[test]
fn a_leader_is_elected_and_replicates() {
    for nodes in [1, 3, 5] {
        let mut net = Net::new(nodes, 7, Config::default());
        let leader = net.await_leader();
        let tokens: Vec<u64> = (1..=10).map(|n| net.submit(leader, n, NO_WAIT)).collect();
        net.run(SECOND);
        for (n, token) in (1..).zip(tokens) {
            assert_eq!(net.replies[&token], Reply::Applied(Ok(n)));
        }
        for id in 1..=nodes {
            assert_eq!(items(&net, id), (1..=10).collect::<Vec<_>>());
        }
    }
}

#[test]
fn a_follower_names_the_leader() {
    let mut net = Net::new(3, 1, Config::default());
    let leader = net.await_leader();
    net.run(SECOND);
    let follower = leader % 3 + 1;
    let token = net.submit(follower, 1, NO_WAIT);
    assert_eq!(net.replies[&token], Reply::Refused(Refusal::NotLeader { leader: Some(leader) }));
}

#[test]
fn a_read_on_a_follower_sees_earlier_writes() {
    let mut net = Net::new(3, 2, Config::default());
    let leader = net.await_leader();
    net.submit(leader, 5, NO_WAIT);
    net.run(SECOND);
    let token = net.read(leader % 3 + 1);
    net.run(SECOND);
    assert!(matches!(&net.replies[&token], Reply::Read(items) if items.len() == 1 && items[0].0 == 5));
}

#[test]
fn a_partitioned_leader_serves_no_read_and_steps_down() {
    let mut net = Net::new(3, 3, Config::default());
    let old = net.await_leader();
    net.isolate(old);
    let late = net.submit(old, 1, NO_WAIT);
    net.run(SECOND);
    let read = net.read(old);
    net.run(SECOND * 6);
    assert_eq!(net.replies[&late], Reply::Refused(Refusal::LeadershipLost));
    assert_eq!(net.replies[&read], Reply::Refused(Refusal::ReadUnconfirmed));
    assert_ne!(net.leader(), Some(old));
}

#[test]
fn a_rejoining_node_does_not_disrupt_the_leader() {
    let mut net = Net::new(3, 4, Config::default());
    let leader = net.await_leader();
    let term = net.group(leader).status().term;
    net.isolate(leader % 3 + 1);
    net.run(SECOND * 4);
    net.cut.clear();
    net.run(SECOND);
    assert_eq!((net.leader(), net.group(leader).status().term), (Some(leader), term));
}

#[test]
fn the_lease_clock_never_decreases_across_failovers() {
    let mut net = Net::new(3, 5, Config::default());
    for n in 0..6 {
        let leader = net.await_leader();
        net.submit(leader, n, NO_WAIT);
        net.run(Duration::from_millis(300));
        net.crash(leader);
        net.run(SECOND * 2);
        net.start(leader);
    }
    net.run(SECOND * 3);
    let leader = net.await_leader();
    let stamps: Vec<u64> = net.group(leader).machine().items.iter().map(|(_, stamp)| *stamp).collect();
    assert_eq!(stamps.len(), 6);
    assert!(stamps.is_sorted(), "{stamps:?}");
}

#[test]
fn waiters_are_answered_in_order_once_they_are_released() {
    let mut net = Net::new(3, 6, Config::default());
    let leader = net.await_leader();
    let waiting: Vec<u64> = (1..=3).map(|n| net.submit(leader, -n, SECOND * 8)).collect();
    let impatient = net.submit(leader, -9, Duration::from_millis(200));
    net.run(SECOND);
    assert!(waiting.iter().all(|token| !net.replies.contains_key(token)));
    assert!(
        matches!(net.replies[&impatient], Reply::Applied(Err(_))),
        "a waiter that times out gets its last rejection"
    );
    net.submit(leader, 0, NO_WAIT);
    net.run(SECOND);
    assert_eq!(items(&net, leader), [0, -1, -2, -3]);
    assert!(waiting.iter().all(|token| matches!(net.replies[token], Reply::Applied(Ok(_)))));
}

#[test]
fn waiters_are_refused_when_their_leader_steps_down() {
    let mut net = Net::new(3, 6, Config::default());
    let leader = net.await_leader();
    let waiting = net.submit(leader, -1, SECOND * 60);
    net.run(SECOND);
    net.isolate(leader);
    net.run(SECOND * 6);
    assert_eq!(net.replies.get(&waiting), Some(&Reply::Refused(Refusal::NotLeader { leader: None })));
}

#[test]
fn a_request_beyond_the_limit_is_rejected_immediately() {
    let mut net = Net::new(3, 8, Config { max_in_flight: 4, ..Config::default() });
    let leader = net.await_leader();
    let tokens: Vec<u64> = (1..=6).map(|n| net.submit(leader, n, NO_WAIT)).collect();
    let refused = |token: &u64| matches!(net.replies.get(token), Some(Reply::Refused(r)) if r.is_definite());
    assert_eq!(tokens.iter().filter(|t| refused(t)).count(), 2);
    net.run(SECOND);
    assert_eq!(items(&net, leader), [1, 2, 3, 4]);
}

#[test]
fn uncommitted_entries_are_limited_in_bytes() {
    let config = Config { max_uncommitted_bytes: 60, max_message_bytes: 60, ..Config::default() };
    let mut net = Net::new(3, 8, config);
    let leader = net.await_leader();
    net.run(SECOND);
    let tokens: Vec<u64> = (1..=40).map(|n| net.submit(leader, n, NO_WAIT)).collect();
    let overloaded = |token: &&u64| matches!(net.replies.get(token), Some(Reply::Refused(Refusal::Overloaded { .. })));
    let refused = tokens.iter().filter(overloaded).count();
    assert!((1..40).contains(&refused), "{refused} requests were rejected");
    net.run(SECOND);
    assert_eq!(items(&net, leader).len(), 40 - refused, "exactly the accepted requests were written");
    let token = net.submit(leader, 99, NO_WAIT);
    net.run(SECOND);
    assert!(matches!(net.replies[&token], Reply::Applied(Ok(_))), "requests are accepted again");
}

#[test]
fn large_entries_trigger_a_snapshot_and_compaction() {
    let config = Config { snapshot_bytes: 2_000, keep_bytes: 500, ..Config::default() };
    let mut net = Net::new(3, 9, config);
    let leader = net.await_leader();
    for n in 1..=400 {
        net.submit(leader, n, NO_WAIT);
        net.run(Duration::from_millis(10));
    }
    for id in 1..=3 {
        let status = net.group(id).status();
        assert!(status.snapshot > 200, "node {id}: {status:?}");
        // The log may hold the entries since the snapshot, up to the snapshot's size,
        // plus the entries kept after compaction.
        let most = net.hosts[&id].disk.snapshot.as_ref().map_or(0, |s| s.data.len() as u64).max(2_000) + 500;
        assert!(status.log_bytes <= most + 200, "node {id}: {most} {status:?}");
    }
    assert_eq!(net.fatal, []);
}

#[test]
fn no_two_nodes_make_their_snapshots_at_the_same_entry() {
    let mut net = Net::new(5, 9, Config { snapshot_entries: 50, keep_entries: 5, ..Config::default() });
    let leader = net.await_leader();
    let mut taken: Vec<Vec<u64>> = vec![Vec::new(); 5];
    for n in 1..=300 {
        net.submit(leader, n, NO_WAIT);
        net.run(Duration::from_millis(10));
        for (id, taken) in (1..).zip(&mut taken) {
            let snapshot = net.group(id).status().snapshot;
            if snapshot > 1 && taken.last() != Some(&snapshot) {
                taken.push(snapshot);
            }
        }
    }
    let mut all: Vec<u64> = taken.iter().flatten().copied().collect();
    assert!(taken.iter().all(|taken| taken.len() >= 5), "{taken:?}");
    all.sort_unstable();
    assert!(all.windows(2).all(|pair| pair[1] - pair[0] > 2), "{taken:?}");
}

#[test]
fn a_larger_state_is_snapshotted_less_often() {
    let mut net = Net::new(3, 9, Config { snapshot_entries: 10, keep_entries: 5, ..Config::default() });
    let leader = net.await_leader();
    let mut taken = vec![0];
    for n in 1..=900 {
        net.submit(leader, n, NO_WAIT);
        net.run(Duration::from_millis(10));
        let snapshot = net.group(leader).status().snapshot;
        if taken.last() != Some(&snapshot) {
            taken.push(snapshot);
        }
    }
    let gaps: Vec<u64> = taken.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(gaps[2..6].iter().all(|gap| *gap <= 12), "{gaps:?}");
    assert!(gaps.last().is_some_and(|gap| *gap >= 40), "{gaps:?}");
}

/// A node is not ready while it is far behind the commit index.
#[test]
fn a_follower_that_is_far_behind_is_not_ready() {
    let mut net = Net::new(3, 9, Config::default());
    let leader = net.await_leader();
    let down = leader % 3 + 1;
    net.crash(down);
    for n in 1..=3_000 {
        net.submit(leader, n, NO_WAIT);
        if n % 100 == 0 {
            net.run(Duration::from_millis(50));
        }
    }
    net.slow_disks.insert(down, 2_000);
    net.start(down);
    net.run_until("its leader", |net| net.group(down).leader().is_some());
    net.run(SECOND);
    assert!(!net.group(down).status().ready, "{:?}", net.group(down).status());
    net.slow_disks.clear();
    net.run_until("follower catch-up", |net| net.group(down).status().ready);
    assert!(net.group(down).status().applied > 2_000);
}

#[test]
fn a_node_that_was_down_during_compaction_catches_up_by_snapshot() {
    let mut net = Net::new(3, 9, Config { snapshot_entries: 20, keep_entries: 5, ..Config::default() });
    let leader = net.await_leader();
    let down = leader % 3 + 1;
    net.crash(down);
    for n in 1..=100 {
        net.submit(leader, n, NO_WAIT);
        net.run(Duration::from_millis(20));
    }
    assert!(net.group(leader).status().snapshot > 50);
    net.start(down);
    net.run(SECOND * 2);
    assert_eq!(items(&net, down), (1..=100).collect::<Vec<_>>());
}

#[test]
fn a_node_whose_snapshot_is_not_durable_yet_does_not_campaign() {
    cut_off_while_its_snapshot_is_written(Planted::NONE);
}

/// Raft would panic if a node campaigned while its snapshot is being written.
fn cut_off_while_its_snapshot_is_written(planted: Planted) {
    let snapshot_timeout = Duration::from_millis(500);
    let config = Config { snapshot_entries: 20, keep_entries: 5, snapshot_timeout, ..Config::default() };
    let mut net = Net::with_bug(3, 9, config, planted);
    let leader = net.await_leader();
    let down = leader % 3 + 1;
    net.crash(down);
    for n in 1..=100 {
        net.submit(leader, n, NO_WAIT);
        net.run(Duration::from_millis(20));
    }
    net.slow_disks.insert(down, 5_000);
    net.start(down);
    net.run_until("snapshot delivery", |net| net.group(down).status().applied > 50);
    net.isolate(down);
    net.run(SECOND);
    assert_eq!(net.group(down).status().role, Role::Follower);
    order_to_campaign(&mut net, leader, down);
    assert_eq!(net.group(down).status().role, Role::Follower);
    net.run(SECOND * 6);
    assert_eq!(net.group(down).status().role, Role::PreCandidate, "the node campaigns once its snapshot is durable");
    net.slow_disks.clear();
    net.cut.clear();
    net.run_until("follower catch-up", |net| items(net, down) == (1..=100).collect::<Vec<_>>());
    assert_eq!(net.fatal, []);
}

#[test]
fn an_empty_learner_is_not_promoted() {
    join_with_a_disk_that_takes_seconds(Planted::NONE);
}

/// Promoting an empty learner would leave only two of three voters with data, and losing one of them could lose the
/// majority.
fn join_with_a_disk_that_takes_seconds(planted: Planted) {
    let mut net = Net::with_bug(3, 10, Config::default(), planted);
    let leader = net.await_leader();
    net.change(leader, Change::AddNode { name: "n4".into(), address: "x:1".into() });
    net.run(SECOND);
    net.delayed_data.insert((leader, 4), Vec::new());
    net.add_host(4, Recovered::default());
    let votes = |net: &Net| net.group(leader).members().nodes.iter().any(|m| m.id == 4 && m.voter);
    // It responds to heartbeats before its data arrives.
    net.run(SECOND);
    net.slow_disks.insert(4, 5_000);
    net.delayed_data.clear();
    net.run(SECOND * 2);
    assert!(!votes(&net), "an empty learner was promoted");
    net.slow_disks.clear();
    net.run_until("its promotion", votes);
}

#[test]
fn appended_entries_always_follow_the_previous_index() {
    answer_and_refuse_at_once(Planted::NONE);
}

/// A leader sends an empty append for the heartbeat response of a follower that is behind. If that follower then
/// rejects an append, raft's batching would put the missing entries into that empty message.
fn answer_and_refuse_at_once(planted: Planted) {
    let mut net = Net::with_bug(3, 14, Config::default(), planted);
    let leader = net.await_leader();
    let lacks = (leader + 1) % 3 + 1;
    net.run(SECOND);
    let Status { term, last_index: held, .. } = net.group(leader).status();
    net.cut.insert((leader, lacks));
    for n in 1..=3 {
        net.submit(leader, n, NO_WAIT);
    }
    net.run(Duration::from_millis(30));
    net.cut.remove(&(leader, lacks));
    let index = net.group(leader).status().last_index;
    let response = |msg_type| Message { msg_type, to: leader, from: lacks, term, ..Message::default() };
    let answer = response(MessageType::MsgHeartbeatResponse);
    let refusal = Message { index, reject: true, reject_hint: held, ..response(MessageType::MsgAppendResponse) };
    net.inputs(leader, [answer, refusal].map(|message| Input::Message(Box::new(message))));
    net.run(Duration::from_millis(30));
    assert_eq!(net.bad, [], "the group rejects its own messages");
    assert_eq!(items(&net, lacks), [1, 2, 3]);
}

/// Injects loss, duplication, reordering, partitions, and crashes between write and send. Returns the trace.
fn chaos(seed: u64, nodes: u64) -> u64 {
    let snapshot_timeout = Duration::from_millis(500);
    let config = Config { snapshot_entries: 30, keep_entries: 10, snapshot_timeout, ..Config::default() };
    let mut net = Net::new(nodes, seed, config);
    net.loss = 5;
    let mut acknowledged = Vec::new();
    let mut next = 1;
    let mut asked = Vec::new();
    for _ in 0..150 {
        net.run(Duration::from_millis(20));
        let id = 1 + net.draw(nodes);
        match net.draw(20) {
            0 => net.crash(id),
            1 | 2 if net.hosts[&id].group.is_none() => net.start(id),
            3 => net.isolate(id),
            4 | 5 => net.cut.clear(),
            _ => {
                let to = net.leader().unwrap_or(id);
                asked.push((net.submit(to, next, NO_WAIT), next));
                next += 1;
            }
        }
    }
    net.cut.clear();
    net.loss = 0;
    for id in 1..=nodes {
        if net.hosts[&id].group.is_none() {
            net.start(id);
        }
    }
    net.run(SECOND * 3);
    let leader = net.await_leader();
    let last = net.submit(leader, 0, NO_WAIT);
    net.run(SECOND * 2);
    assert!(
        matches!(net.replies[&last], Reply::Applied(Ok(_))),
        "seed {seed}: the group must serve requests after healing: {:?}",
        net.replies[&last]
    );
    assert_eq!(net.fatal, [], "seed {seed}");
    assert_eq!(net.bad, [], "seed {seed}: the group rejects its own messages");
    acknowledged
        .extend(asked.iter().filter(|(t, _)| matches!(net.replies.get(t), Some(Reply::Applied(_)))).map(|(_, n)| *n));
    for id in 1..=nodes {
        let all = items(&net, id);
        assert_eq!(all, items(&net, leader), "seed {seed}: node {id} applied different entries");
        assert!(
            acknowledged.iter().all(|n| all.contains(n)),
            "seed {seed}: an acknowledged write is missing on node {id}"
        );
        let definite =
            asked.iter().filter(|(t, _)| matches!(net.replies.get(t), Some(Reply::Refused(r)) if r.is_definite()));
        assert!(
            definite.map(|(_, n)| n).all(|n| !all.contains(n)),
            "seed {seed}: a definitely rejected write was applied"
        );
    }
    let stamps: Vec<u64> = net.group(leader).machine().items.iter().map(|(_, s)| *s).collect();
    assert!(stamps.is_sorted(), "seed {seed}: the lease clock went backwards");
    net.trace
}

#[test]
#[ignore = "slow"]
fn chaos_loses_nothing_that_was_acknowledged() {
    for seed in 0..150 {
        chaos(seed, 3);
    }
    for seed in 0..50 {
        chaos(seed, 5);
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [1, 2, 3] {
        assert_eq!(chaos(seed, 3), chaos(seed, 3));
    }
    assert_ne!(chaos(1, 3), chaos(2, 3));
}
