//! Each test checks an assumption about raft-rs, and what the adapter builds on it.

use raft::eraftpb::MessageType::*;

use super::*;
use crate::consensus::api::{Config, Recovered, SnapshotRecord};
use crate::consensus::settings::raft_config;
use crate::mutants::Planted;

const ELECTION_TICKS: usize = 10;

fn message(msg_type: MessageType, from: NodeId, term: u64) -> Message {
    Message { msg_type, from, to: 1, term, index: 1, log_term: 1, ..Message::default() }
}

/// Removes the outgoing messages, and returns the types of those for node 2.
fn sent(raft: &mut Raft) -> Vec<MessageType> {
    raft.0.raft.msgs.drain(..).filter(|message| message.to == 2).map(|message| message.msg_type).collect()
}

fn tick(raft: &mut Raft, count: usize) {
    for _ in 0..count {
        raft.tick();
    }
}

/// Node 1 of three, which follows node 3 in term 1.
fn follower() -> Raft {
    let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    let snapshot = SnapshotRecord { index: 1, term: 1, conf_state, ..SnapshotRecord::default() };
    let log = Log::recover(Recovered { snapshot: Some(snapshot), ..Recovered::default() }).unwrap();
    let config = Config { election_ticks: ELECTION_TICKS, heartbeat_ticks: 2, ..Config::default() };
    let mut raft = Raft::new(&raft_config(1, &config, 1, Planted::NONE), log).unwrap();
    raft.step(message(MsgHeartbeat, 3, 1)).unwrap();
    raft
}

/// The same node as the leader of term 2.
fn leader() -> Raft {
    let mut raft = follower();
    raft.force_election();
    assert_eq!(sent(&mut raft), [MsgRequestVote], "a forced election has no pre-vote");
    raft.step(message(MsgRequestVoteResponse, 2, 2)).unwrap();
    assert_eq!(sent(&mut raft), [MsgAppend]);
    raft
}

#[test]
fn an_election_starts_exactly_at_the_set_timeout() {
    for timeout in ELECTION_TICKS..2 * ELECTION_TICKS {
        let mut raft = follower();
        raft.set_election_timeout(timeout);
        tick(&mut raft, timeout - 1);
        assert_eq!(raft.role(), StateRole::Follower);
        raft.tick();
        assert_eq!(raft.role(), StateRole::PreCandidate);
    }
}

#[test]
fn a_node_with_a_limited_timer_votes_but_never_campaigns() {
    let mut raft = follower();
    raft.set_election_timeout(2 * ELECTION_TICKS - 1);
    for _ in 0..100 {
        raft.limit_election_timer(ELECTION_TICKS);
        raft.tick();
    }
    raft.step(message(MsgRequestVote, 2, 2)).unwrap();
    assert_eq!(sent(&mut raft), [MsgRequestVoteResponse]);
}

#[test]
fn heartbeats_continue_while_the_quorum_check_waits() {
    let mut raft = leader();
    (0..100).for_each(|_| raft.tick_heartbeat_timer());
    assert_eq!(sent(&mut raft), [MsgHeartbeat; 50]);
    assert_eq!(raft.role(), StateRole::Leader);
    tick(&mut raft, ELECTION_TICKS);
    assert_eq!(raft.role(), StateRole::Follower);
}

#[test]
fn a_leader_that_resigns_keeps_its_term_and_vote() {
    let mut raft = leader();
    raft.become_follower();
    assert_eq!((raft.role(), raft.leader(), raft.term(), raft.0.raft.vote), (StateRole::Follower, None, 2, 1));
}

#[test]
fn the_leaders_lease_is_lifted_for_one_request() {
    let mut raft = follower();
    raft.step_without_lease(message(MsgRequestPreVote, 2, 2)).unwrap();
    assert_eq!(sent(&mut raft), [MsgRequestPreVoteResponse]);
    raft.step(message(MsgRequestPreVote, 2, 2)).unwrap();
    assert_eq!(sent(&mut raft), []);
}

#[test]
fn a_heartbeat_response_counts_for_the_quorum_without_causing_an_append() {
    let mut raft = leader();
    raft.step_without_append(message(MsgHeartbeatResponse, 2, 2)).unwrap();
    assert_eq!(sent(&mut raft), []);
    assert!(raft.progress(2).unwrap().recent_active);
    raft.step(message(MsgHeartbeatResponse, 2, 2)).unwrap();
    assert_eq!(sent(&mut raft), [MsgAppend]);
}

#[test]
fn the_success_of_an_empty_probe_resumes_replication() {
    let mut raft = leader();
    let success = message(MsgAppendResponse, 2, 2);
    raft.step(success.clone()).unwrap();
    raft.report_unreachable(2);
    raft.step(success.clone()).unwrap();
    assert_eq!(raft.progress(2).unwrap().state, ProgressState::Probe);
    sent(&mut raft);
    raft.step_append_response(success).unwrap();
    assert_eq!(raft.progress(2).unwrap().state, ProgressState::Replicate);
    assert_eq!(sent(&mut raft), [MsgAppend]);
}
