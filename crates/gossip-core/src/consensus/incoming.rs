//! Validates peer messages before raft sees them. Raft trusts its peers: it panics on invalid messages, and assumes
//! that terms and indexes do not overflow.

use std::collections::BTreeSet;

use raft::eraftpb::{ConfState, EntryType, Message, MessageType};

use super::wire;

/// The limit for terms and indexes. At one increment per nanosecond, reaching it would take 292 years.
const LIMIT: u64 = u64::MAX / 2;

/// The size limit for a membership change. The protobuf decoder recurses without limit (RUSTSEC-2024-0437), and this
/// bounds its depth.
const MAX_CHANGE: usize = 1024;

/// Why a peer's message is dropped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadMessage {
    /// This message type is local to a node.
    #[error("{0:?} is a local message type")]
    Kind(MessageType),
    /// A field has an impossible value.
    #[error("{field} cannot be {value}")]
    Field {
        /// The field's name in raft.
        field: &'static str,
        /// The field's value.
        value: u64,
    },
    /// The entries' indexes are not consecutive.
    #[error("expected entry {expected}, found {found}")]
    Gap {
        /// The entry's index.
        found: u64,
        /// The expected index.
        expected: u64,
    },
    /// Terms must not decrease along a log, or exceed the sender's term.
    #[error("entry {index} with term {term} cannot follow term {after} in a message with term {of}")]
    EntryTerm {
        /// The entry's index.
        index: u64,
        /// The entry's term.
        term: u64,
        /// The term of the entry before it.
        after: u64,
        /// The message's term.
        of: u64,
    },
    /// A membership change is too large.
    #[error("the membership change in entry {index} has {bytes} bytes, and the limit is {MAX_CHANGE}")]
    Change {
        /// The entry's index.
        index: u64,
        /// The size of the change, in bytes.
        bytes: usize,
    },
    /// The follower acknowledges an entry beyond the leader's log.
    #[error("the message acknowledges entry {index}, but the log ends at {last}")]
    Acknowledged {
        /// The acknowledged index.
        index: u64,
        /// The leader's last entry.
        last: u64,
    },
    /// A ReadIndex request or response must have exactly one context.
    #[error("the message has {0} read contexts instead of one")]
    Reads(usize),
    /// The snapshot's configuration is invalid.
    #[error("the snapshot's configuration is invalid: {0}")]
    Configuration(&'static str),
}

/// The leader's state that a follower's response must be consistent with.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderState {
    pub(super) term: u64,
    pub(super) last: u64,
}

/// Validates a message. `leader` is set if this node is the leader.
pub(super) fn check(message: &Message, leader: Option<LeaderState>) -> Result<(), BadMessage> {
    let kind = message.get_msg_type();
    if is_local(kind) {
        return Err(BadMessage::Kind(kind));
    }
    check_ranges(message, kind)?;
    match kind {
        MessageType::MsgAppend => entries(message),
        MessageType::MsgAppendResponse => acknowledgement(message, leader),
        MessageType::MsgSnapshot => snapshot(message),
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp if message.entries.len() != 1 => {
            Err(BadMessage::Reads(message.entries.len()))
        }
        _ => Ok(()),
    }
}

/// Message types that never cross the network. That includes proposals and leadership transfers, because only the
/// leader accepts them from callers. A follower would forward them, and raft panics if they carry a term.
fn is_local(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgHup
            | MessageType::MsgBeat
            | MessageType::MsgUnreachable
            | MessageType::MsgSnapStatus
            | MessageType::MsgCheckQuorum
            | MessageType::MsgPropose
            | MessageType::MsgTransferLeader
    )
}

fn check_ranges(message: &Message, kind: MessageType) -> Result<(), BadMessage> {
    // Only ReadIndex requests have no term, because followers forward them unchanged.
    if (message.term == 0) != (kind == MessageType::MsgReadIndex) {
        return Err(BadMessage::Field { field: "term", value: message.term });
    }
    let bounded = [
        ("term", message.term),
        ("log_term", message.log_term),
        ("index", message.index),
        ("commit", message.commit),
        ("commit_term", message.commit_term),
        ("reject_hint", message.reject_hint),
    ];
    // Raft features that this build does not use, and whose fields raft does not validate.
    let unused = [
        ("request_snapshot", message.request_snapshot),
        ("priority", message.priority.unsigned_abs()),
        ("deprecated_priority", message.deprecated_priority),
    ];
    let wrong = bounded.into_iter().find(|(_, value)| *value >= LIMIT);
    match wrong.or(unused.into_iter().find(|(_, value)| *value != 0)) {
        Some((field, value)) => Err(BadMessage::Field { field, value }),
        None => Ok(()),
    }
}

fn entries(message: &Message) -> Result<(), BadMessage> {
    // Raft reports term 0 for an index beyond the end of the log,
    // so a message with log term 0 would match at such an index.
    if (message.index == 0) != (message.log_term == 0) {
        return Err(BadMessage::Field { field: "log_term", value: message.log_term });
    }
    let mut index = message.index;
    let mut after = message.log_term;
    for entry in &message.entries {
        index += 1;
        if entry.index != index {
            return Err(BadMessage::Gap { found: entry.index, expected: index });
        }
        if entry.term < after.max(1) || entry.term > message.term {
            return Err(BadMessage::EntryTerm { index, term: entry.term, after, of: message.term });
        }
        if entry.get_entry_type() != EntryType::EntryNormal && entry.data.len() > MAX_CHANGE {
            return Err(BadMessage::Change { index, bytes: entry.data.len() });
        }
        after = entry.term;
    }
    if after > message.term {
        return Err(BadMessage::Field { field: "log_term", value: message.log_term });
    }
    Ok(())
}

/// The first locally committed entry that has a different term in the leader's log. That is only possible if a majority
/// has lost the entry, and raft would not notice. `term_of` returns the term of a local entry.
pub(super) fn conflicting_entry(
    message: &Message,
    committed: u64,
    term_of: impl Fn(u64) -> Option<u64>,
) -> Option<u64> {
    let before = std::iter::once((message.index, message.log_term));
    let theirs = before.chain(message.entries.iter().map(|entry| (entry.index, entry.term)));
    // A message has either entries or omitted ones, so the indexes ascend.
    theirs
        .chain(wire::omitted_entries(message))
        .take_while(|(index, _)| *index <= committed)
        .find(|(index, term)| term_of(*index).is_some_and(|own| own != 0 && own != *term))
        .map(|(index, _)| index)
}

/// Raft would count a nonexistent entry as replicated.
fn acknowledgement(message: &Message, leader: Option<LeaderState>) -> Result<(), BadMessage> {
    match leader {
        Some(LeaderState { term, last }) if message.term == term && message.index > last => {
            Err(BadMessage::Acknowledged { index: message.index, last })
        }
        _ => Ok(()),
    }
}

fn snapshot(message: &Message) -> Result<(), BadMessage> {
    let metadata = message.get_snapshot().get_metadata();
    if metadata.index == 0 || metadata.index >= LIMIT {
        return Err(BadMessage::Field { field: "snapshot.index", value: metadata.index });
    }
    if metadata.term == 0 || metadata.term > message.term {
        return Err(BadMessage::Field { field: "snapshot.term", value: metadata.term });
    }
    configuration(metadata.get_conf_state()).map_err(BadMessage::Configuration)
}

/// Raft rebuilds its configuration from this, node by node, and panics if the result differs.
fn configuration(state: &ConfState) -> Result<(), &'static str> {
    if state.auto_leave || !state.voters_outgoing.is_empty() || !state.learners_next.is_empty() {
        return Err("a joint configuration");
    }
    if state.voters.is_empty() {
        return Err("no voter");
    }
    let mut nodes = BTreeSet::from([raft::INVALID_ID]);
    if state.voters.iter().chain(&state.learners).all(|id| nodes.insert(*id)) {
        Ok(())
    } else {
        Err("a duplicate node, or the id 0")
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    #[test]
    fn a_repeated_probe_reveals_a_conflict_without_its_entries() {
        let entries = vec![Entry { index: 8, term: 3, ..Entry::default() }];
        let mut probe = Message { index: 7, log_term: 2, entries: entries.into(), ..Message::default() };
        wire::omit_entries(&mut probe);
        assert!(probe.entries.is_empty());
        assert_eq!(conflicting_entry(&probe, 9, |_| Some(2)), Some(8));
        assert_eq!(conflicting_entry(&probe, 7, |_| Some(2)), None);
    }
}
