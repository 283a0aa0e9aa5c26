//! Delays commit index updates. After each commit, a leader sends its followers an empty append with the new commit index.
//! Under load, the next append follows immediately and carries the same index. Delaying the update therefore saves half
//! of all messages when there are few callers.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::consensus::NodeId;
use gossip_core::time::Time;
use raft::eraftpb::{Message, MessageType};

const WAIT: Duration = Duration::from_millis(1);

/// The delayed update for each follower, with its deadline.
#[derive(Debug, Default)]
pub(super) struct CommitUpdates(BTreeMap<NodeId, (Time, Message)>);

impl CommitUpdates {
    /// Returns the messages to send now, in order.
    pub(super) fn pass(&mut self, now: Time, message: Message) -> impl Iterator<Item = Message> + use<> {
        let (due, mut earlier) = self.0.remove(&message.to).unzip();
        if message.get_msg_type() == MessageType::MsgAppend {
            earlier = earlier.filter(|update| (update.term, update.index) != (message.term, message.index));
            if message.entries.is_empty() {
                self.0.insert(message.to, (due.unwrap_or(now + WAIT), message));
                return earlier.into_iter().chain(None);
            }
        }
        earlier.into_iter().chain(Some(message))
    }

    pub(super) fn deadline(&self) -> Time {
        self.0.values().map(|(due, _)| *due).min().unwrap_or(Time::MAX)
    }

    /// Pops an update whose delay has elapsed.
    pub(super) fn due(&mut self, now: Time) -> Option<Message> {
        let (&to, _) = self.0.iter().find(|(_, (due, _))| *due <= now)?;
        self.0.remove(&to).map(|(_, update)| update)
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    #[test]
    fn an_update_is_only_dropped_for_an_append_with_the_same_term_and_index() {
        let update = Message { msg_type: MessageType::MsgAppend, to: 2, index: 7, commit: 7, ..Message::default() };
        let append = Message { entries: vec![Entry::default()].into(), ..update.clone() };
        let heartbeat = Message { msg_type: MessageType::MsgHeartbeat, ..update.clone() };
        let older = Message { index: 3, ..append.clone() };
        let other = Message { to: 3, ..append.clone() };
        for (next, at_once, later) in [
            (&append, vec![&append], None),
            (&update, vec![], Some(&update)),
            (&heartbeat, vec![&update, &heartbeat], None),
            (&older, vec![&update, &older], None),
            (&other, vec![&other], Some(&update)),
        ] {
            let mut commit_updates = CommitUpdates::default();
            let soon = Time::ZERO + WAIT / 2;
            assert_eq!(commit_updates.pass(Time::ZERO, update.clone()).count(), 0);
            assert!(commit_updates.pass(soon, next.clone()).eq(at_once.into_iter().cloned()), "{next:?}");
            assert_eq!((commit_updates.due(soon), commit_updates.due(Time::ZERO + WAIT).as_ref()), (None, later));
        }
    }
}
