//! Checks that a node sends an acknowledgement or a vote only after it is durable.
//!
//! An early one loses data only with a well-timed power loss, which few seeds have.

use gossip_core::consensus::{Persist, Recovered};
use raft::eraftpb::{HardState, Message, MessageType};

/// The part of a node's Raft state that would survive a power loss.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Durable {
    // Not a `HardState`: printing one creates hash tables, which would change the order of a seed's later ones.
    term: u64,
    vote: u64,
    last_index: u64,
}

impl Durable {
    pub fn of(recovered: &Recovered) -> Self {
        let snapshot_index = recovered.snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
        let last_entry = recovered.entries.last().map_or(0, |entry| entry.index);
        let HardState { term, vote, .. } = recovered.hard_state;
        Durable { term, vote, last_index: last_entry.max(snapshot_index) }
    }

    pub fn has_entries(&self) -> bool {
        self.last_index > 0
    }

    /// Whether this write replaces entries.
    pub fn is_overwritten_by(&self, write: &Persist) -> bool {
        write.entries.first().is_some_and(|entry| entry.index <= self.last_index)
    }

    /// Adds a write that has been synced.
    pub fn add(&mut self, write: &Persist) {
        if let Some(snapshot) = &write.snapshot {
            self.last_index = if write.keeps_log { self.last_index.max(snapshot.index) } else { snapshot.index };
        }
        if let Some(entry) = write.entries.last() {
            self.last_index = entry.index;
        }
        if let Some(hard_state) = &write.hard_state {
            self.term = hard_state.term;
            self.vote = hard_state.vote;
        }
    }

    /// Says why the node must not send this message yet.
    pub fn why_early(&self, message: &Message) -> Option<String> {
        let Durable { term, vote, .. } = *self;
        // A later term may have replaced the entry or the vote, in the same sync.
        if message.reject || message.term < term {
            return None;
        }

        match message.get_msg_type() {
            MessageType::MsgAppendResponse if message.index > self.last_index => {
                Some(format!("acknowledges entry {}, but its durable log ends at {}", message.index, self.last_index))
            }
            MessageType::MsgAppendResponse if message.term > term => {
                Some(format!("acknowledges an entry in term {}, but its durable term is {term}", message.term))
            }
            MessageType::MsgRequestVoteResponse if (message.term, message.to) != (term, vote) => {
                Some(format!("grants its vote in term {} before that vote is durable", message.term))
            }
            _ => None,
        }
    }
}
