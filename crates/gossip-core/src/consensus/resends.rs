//! Keeps a leader from sending entries again while they are in transit.
//!
//! Raft takes each heartbeat response of a follower that is behind as a sign of lost entries. But
//! heartbeats overtake entries. So a repeated append carries no entries: it queues behind the
//! first, and its response shows whether that arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft::eraftpb::{Message, MessageType};
use raft::{GetEntriesContext, ProgressState};

use super::adapter::Raft;
use super::codec::command_bytes;
use super::contacts::Contact;
use super::ids::NodeId;
use super::wire;
use crate::time::Time;

/// An entry of this many bytes may take longer to commit than a client waits before it retries.
const LARGE_ENTRY: usize = 128 << 10;

/// The leader's state in one term.
#[derive(Debug, Default)]
pub(super) struct Resends {
    /// For each follower, the index before the entries of the probe that is in transit.
    probes: BTreeMap<NodeId, Option<u64>>,
    /// The indexes of the large entries that may be uncommitted.
    large_entries: BTreeSet<u64>,
}

impl Resends {
    /// Whether this entry may be proposed next. A large one must not repeat a command that is still being replicated:
    /// the first attempt will get the response, and each copy would delay all other requests again.
    pub(super) fn admit(&mut self, raft: &Raft, entry: &[u8]) -> bool {
        if entry.len() < LARGE_ENTRY {
            return true;
        }
        let log = raft.log();
        self.large_entries.retain(|index| *index > log.committed && *index <= log.last_index());
        let read =
            |index: &u64| log.slice(*index, index + 1, None, GetEntriesContext::empty(false)).unwrap_or_default();
        if self.large_entries.iter().flat_map(read).any(|earlier| command_bytes(&earlier.data) == command_bytes(entry))
        {
            return false;
        }
        self.large_entries.insert(log.last_index() + 1);
        true
    }

    /// Removes the entries from a probe that repeats the previous one.
    pub(super) fn trim(&mut self, raft: &Raft, message: &mut Message) {
        if message.get_msg_type() != MessageType::MsgAppend || message.entries.is_empty() {
            return;
        }
        let is_probe = raft.progress(message.to).is_some_and(|progress| progress.state == ProgressState::Probe);
        let previous = self.probes.insert(message.to, is_probe.then_some(message.index)).flatten();
        if is_probe && previous == Some(message.index) {
            wire::omit_entries(message);
        }
    }
}

impl Contact {
    /// Whether a heartbeat response may cause an append. Each read causes a response, so only one per `interval` may.
    pub(super) fn admit_append(&mut self, interval: Duration, now: Time) -> bool {
        let is_due = self.responded.is_none_or(|at| now - at >= interval);
        if is_due {
            self.responded = Some(now);
        }
        is_due
    }
}
