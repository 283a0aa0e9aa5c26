//! After each commit a leader sends its followers an append without entries. Under load the next entries follow at once and carry the
//! same news. So such a notice waits for a moment, which saves half of all messages when callers are few.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::consensus::NodeId;
use gossip_core::time::Time;
use raft::eraftpb::{Message, MessageType};

const WAIT: Duration = Duration::from_millis(1);

/// The notice that waits for each follower, and until when.
#[derive(Debug, Default)]
pub(super) struct Notices(BTreeMap<NodeId, (Time, Message)>);

impl Notices {
    /// What to send now for `message`, in order.
    pub(super) fn pass(&mut self, now: Time, message: Message) -> impl Iterator<Item = Message> + use<> {
        let (due, mut earlier) = self.0.remove(&message.to).unzip();
        if message.get_msg_type() == MessageType::MsgAppend {
            earlier = earlier.filter(|notice| (notice.term, notice.index) != (message.term, message.index));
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

    /// A notice that has waited long enough.
    pub(super) fn due(&mut self, now: Time) -> Option<Message> {
        let (&to, _) = self.0.iter().find(|(_, (due, _))| *due <= now)?;
        self.0.remove(&to).map(|(_, notice)| notice)
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    #[test]
    fn a_notice_is_dropped_only_for_an_append_that_says_the_same() {
        let notice = Message { msg_type: MessageType::MsgAppend, to: 2, index: 7, commit: 7, ..Message::default() };
        let append = Message { entries: vec![Entry::default()].into(), ..notice.clone() };
        let heartbeat = Message { msg_type: MessageType::MsgHeartbeat, ..notice.clone() };
        let (older, other) = (Message { index: 3, ..append.clone() }, Message { to: 3, ..append.clone() });
        for (next, at_once, later) in [
            (&append, vec![&append], None),
            (&notice, vec![], Some(&notice)),
            (&heartbeat, vec![&notice, &heartbeat], None),
            (&older, vec![&notice, &older], None),
            (&other, vec![&other], Some(&notice)),
        ] {
            let (mut notices, soon) = (Notices::default(), Time::ZERO + WAIT / 2);
            assert_eq!(notices.pass(Time::ZERO, notice.clone()).count(), 0);
            assert!(notices.pass(soon, next.clone()).eq(at_once.into_iter().cloned()), "{next:?}");
            assert_eq!((notices.due(soon), notices.due(Time::ZERO + WAIT).as_ref()), (None, later));
        }
    }
}
