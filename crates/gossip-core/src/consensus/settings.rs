//! Translates a group's configuration into that of raft and of the leadership policy.

use super::api::{Config, NodeId};
use super::leadership::Settings;
use super::rules;
use crate::mutants::Planted;

pub(super) fn leadership_settings(config: &Config, planted: Planted) -> Settings {
    Settings {
        election_timeout: config.election_timeout(),
        heartbeat_interval: config.tick * config.heartbeat_ticks as u32,
        replaces_slow_leader: rules::replaces_slow_leader(planted),
        compares_with_peers: rules::compares_with_peers(planted),
        adapts_timeout: rules::adapts_timeout(planted),
    }
}

pub(super) fn raft_config(id: NodeId, config: &Config, applied: u64, planted: Planted) -> raft::Config {
    raft::Config {
        id,
        election_tick: config.election_ticks,
        heartbeat_tick: config.heartbeat_ticks,
        applied,
        // Raft builds all in-flight messages for a lagging follower at once, which blocks callers, so keep them small.
        max_size_per_msg: if rules::pipelines(planted) { config.max_message_bytes.min(16 << 10) } else { 0 },
        max_inflight_msgs: if rules::pipelines(planted) { config.max_inflight_messages } else { 1 },
        check_quorum: rules::checks_quorum(planted),
        batch_append: !rules::joins_entries_itself(planted),
        pre_vote: true,
        // See `commit_request`.
        skip_bcast_commit: true,
        read_only_option: raft::ReadOnlyOption::Safe,
        max_committed_size_per_ready: 16 << 20,
        max_uncommitted_size: config.max_uncommitted_bytes.max(config.max_message_bytes),
        ..raft::Config::default()
    }
}
