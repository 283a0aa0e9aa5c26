//! Merges consecutive append messages, so that a batch of proposals needs one message for each follower.
//!
//! raft-rs has `batch_append` for this, but version 0.7 also adds entries to an *empty* message even if they are not
//! contiguous with its index. After a rejected append, a leader then sends "previous index 82; entries 82, 83, 84". The
//! follower acknowledges one entry more than it has, which the leader may count towards a quorum. The planted bug
//! `entries-joined-unfollowed` reproduces this.

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};

use super::ids::NodeId;

/// Merges consecutive appends, up to `max_bytes` of entries in a message. The order of messages to each node is
/// preserved.
pub(super) fn join(messages: Vec<Message>, max_bytes: u64) -> Vec<Message> {
    // The search ends at the first repeated receiver, so the number of nodes bounds it.
    let repeats = |(at, message): (usize, &Message)| messages[..at].iter().any(|earlier| earlier.to == message.to);
    if !messages.iter().enumerate().any(repeats) {
        return messages;
    }
    let mut joined: Vec<Message> = Vec::with_capacity(messages.len());
    // The position and the size of the last message to each node.
    let mut newest: BTreeMap<NodeId, (usize, u64)> = BTreeMap::new();
    for mut message in messages {
        let bytes = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
        if let Some((position, size)) = newest.get_mut(&message.to)
            && *size + bytes <= max_bytes
            && follows(&message, &joined[*position])
        {
            *size += bytes;
            let earlier = &mut joined[*position];
            earlier.commit = earlier.commit.max(message.commit);
            earlier.entries.extend(message.take_entries());
            continue;
        }
        newest.insert(message.to, (joined.len(), bytes));
        joined.push(message);
    }
    joined
}

/// Whether `message` continues where `earlier` ends.
fn follows(message: &Message, earlier: &Message) -> bool {
    let end = earlier.entries.last().map_or((earlier.index, earlier.log_term), |entry| (entry.index, entry.term));
    let append = |message: &Message| message.get_msg_type() == MessageType::MsgAppend;
    append(message) && append(earlier) && message.term == earlier.term && (message.index, message.log_term) == end
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    const TERM: u64 = 6;

    fn append(to: NodeId, previous: u64, entries: u64, commit: u64) -> Message {
        let entry = |index| Entry { index, term: TERM, data: vec![0; 10].into(), ..Entry::default() };
        Message {
            msg_type: MessageType::MsgAppend,
            to,
            term: TERM,
            index: previous,
            log_term: TERM,
            entries: (previous + 1..=previous + entries).map(entry).collect(),
            commit,
            ..Message::default()
        }
    }

    fn shape(messages: &[Message]) -> Vec<(NodeId, u64, Vec<u64>, u64)> {
        let indexes = |m: &Message| m.entries.iter().map(|entry| entry.index).collect();
        messages.iter().map(|m| (m.to, m.index, indexes(m), m.commit)).collect()
    }

    #[test]
    fn consecutive_appends_are_merged_for_each_node() {
        let joined = join(
            vec![append(2, 4, 1, 3), append(3, 4, 1, 3), append(2, 5, 2, 4), append(3, 5, 0, 5), append(2, 7, 0, 6)],
            1_000,
        );
        assert_eq!(shape(&joined), [(2, 4, vec![5, 6, 7], 6), (3, 4, vec![5], 5)]);
    }

    #[test]
    fn entries_are_not_merged_into_an_empty_message_with_another_index() {
        let joined = join(vec![append(2, 82, 0, 80), append(2, 81, 3, 80)], 1_000);
        assert_eq!(shape(&joined), [(2, 82, vec![], 80), (2, 81, vec![82, 83, 84], 80)]);
    }

    #[test]
    fn messages_of_another_term_or_type_or_beyond_the_size_limit_are_not_merged() {
        let mut other_term = append(2, 5, 1, 3);
        other_term.log_term = TERM - 1;
        let mut heartbeat = append(2, 5, 0, 3);
        heartbeat.msg_type = MessageType::MsgHeartbeat;
        for second in [other_term, heartbeat] {
            assert_eq!(join(vec![append(2, 4, 1, 3), second], 1_000).len(), 2);
        }
        assert_eq!(shape(&join((0..5).map(|n| append(2, n, 1, 0)).collect(), 25)).len(), 3);
    }
}
