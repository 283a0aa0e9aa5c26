//! Holds committed entries back until the commit index of a membership change among them is durable.
//!
//! Other commit indexes are stored with the next write. But a node that forgets a committed change returns to the
//! earlier voters, and may then wait for a node that has gone.

use raft::eraftpb::{Entry, EntryType};

use super::ids::Ticket;

/// The entries between raft and the state machine.
#[derive(Debug, Default)]
pub(super) struct Committed {
    /// The commit index in the newest write that is synced.
    stored_index: u64,
    /// That write. `None` if the index was recovered from disk.
    stored_by: Option<Ticket>,
    held: Vec<Entry>,
    /// The write that the held entries wait for.
    awaited: Option<Ticket>,
}

fn last_change(entries: &[Entry]) -> Option<u64> {
    entries.iter().rfind(|entry| entry.get_entry_type() == EntryType::EntryConfChange).map(|entry| entry.index)
}

impl Committed {
    pub(super) fn recovered(stored_index: u64) -> Self {
        Committed { stored_index, ..Committed::default() }
    }

    /// Whether these entries need a write of their commit index.
    pub(super) fn needs_write(&self, entries: &[Entry]) -> bool {
        last_change(entries).is_some_and(|index| index > self.stored_index)
    }

    pub(super) fn record_write(&mut self, commit: u64, ticket: Ticket) {
        self.stored_index = commit;
        self.stored_by = Some(ticket);
    }

    pub(super) fn push(&mut self, mut entries: Vec<Entry>) {
        if last_change(&entries).is_some() {
            self.awaited = self.stored_by;
        }
        entries.splice(..0, self.held.drain(..));
        self.held = entries;
    }

    /// Whether there are entries to apply. `unsynced` is the oldest write that is not durable yet.
    pub(super) fn is_ready(&self, unsynced: Option<Ticket>) -> bool {
        let is_waiting = self.awaited.zip(unsynced).is_some_and(|(awaited, unsynced)| unsynced <= awaited);
        self.holds_entries() && !is_waiting
    }

    pub(super) fn holds_entries(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn take(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.held)
    }
}
