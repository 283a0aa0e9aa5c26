//! Holds each Raft message until the write that it depends on is durable.

use std::collections::VecDeque;

use gossip_core::consensus::Ticket;

/// The messages between the core and the network. The server and the simulator both send through it.
#[derive(Debug)]
pub struct Outbox<M> {
    durable: Ticket,
    held: VecDeque<(Ticket, M)>,
}

impl<M> Default for Outbox<M> {
    fn default() -> Self {
        Outbox { durable: Ticket(0), held: VecDeque::new() }
    }
}

impl<M> Outbox<M> {
    /// Returns the message if it may be sent now. Otherwise holds it until the write `after` is durable.
    pub fn admit(&mut self, message: M, after: Option<Ticket>) -> Option<M> {
        match after {
            Some(ticket) if ticket > self.durable => {
                self.held.push_back((ticket, message));
                None
            }
            _ => Some(message),
        }
    }

    /// Records that all writes up to `ticket` are durable.
    pub fn set_durable(&mut self, ticket: Ticket) {
        self.durable = self.durable.max(ticket);
    }

    /// The oldest held message, if its write is durable.
    pub fn release(&mut self) -> Option<M> {
        let (after, _) = self.held.front()?;
        if *after > self.durable {
            return None;
        }
        self.held.pop_front().map(|(_, message)| message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_held_until_its_own_write_is_durable() {
        let mut outbox = Outbox::default();
        assert_eq!(outbox.admit("vote", Some(Ticket(1))), None);
        assert_eq!(outbox.admit("acknowledgement", Some(Ticket(2))), None);
        assert_eq!(outbox.admit("heartbeat", None), Some("heartbeat"));
        assert_eq!(outbox.release(), None);
        outbox.set_durable(Ticket(1));
        assert_eq!([outbox.release(), outbox.release()], [Some("vote"), None]);
        outbox.set_durable(Ticket(2));
        outbox.set_durable(Ticket(1));
        assert_eq!([outbox.release(), outbox.release()], [Some("acknowledgement"), None]);
        assert_eq!(outbox.admit("late", Some(Ticket(2))), Some("late"));
    }
}
