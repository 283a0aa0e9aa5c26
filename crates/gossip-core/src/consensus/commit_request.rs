//! Decides when a follower requests the commit index.
//!
//! A leader sends its commit index with the next append or heartbeat, which halves the messages of a lone commit. A
//! read should not wait for that. So its follower sends a ReadIndex request, whose response has the commit index.

/// The entry that the latest waiting read needs.
#[derive(Debug, Default)]
pub(super) struct CommitRequest {
    needed: u64,
    /// The end of the log at the time of the last request for that entry.
    requested_at: Option<u64>,
}

impl CommitRequest {
    /// Records that a read waits for the entry at `index`. It replaces an earlier index, which may never exist.
    pub(super) fn wait_for(&mut self, index: u64) {
        if index != self.needed {
            *self = CommitRequest { needed: index, requested_at: None };
        }
    }

    /// Whether to send a request now. A response is of no use if it overtakes its entries, so new entries allow
    /// another request.
    pub(super) fn take_due(&mut self, committed: u64, last_index: u64) -> bool {
        let lacks_only_commit = committed < self.needed && self.needed <= last_index;
        lacks_only_commit && self.requested_at.replace(last_index) != Some(last_index)
    }
}
