//! Copies a group's state at a chosen log index, so that nodes can be compared while they apply further entries.

use raft::eraftpb::Entry;

use super::codec::encode;
use super::group::Group;
use super::machine::{Encoder, StateMachine};

/// The context of an empty entry at which all members copy their state. No build changes its state for an empty entry,
/// so the mark needs no cluster level.
const MARK: &[u8] = b"compare";

/// A node's state at a mark.
pub struct ComparedState {
    /// The log index of the mark.
    pub index: u64,
    /// As in [`DigestInput::Copied`].
    pub encode: Encoder,
}

impl std::fmt::Debug for ComparedState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ComparedState").field("index", &self.index).finish_non_exhaustive()
    }
}

/// The copies that the leader asks for through the log.
pub(super) struct Comparisons {
    /// The last log term and index at this node's start. Older marks would only slow the start.
    /// A newer one has a lower index if it replaces an uncommitted entry.
    recovered: (u64, u64),
    copy: Option<ComparedState>,
}

impl Comparisons {
    pub(super) fn after(recovered: (u64, u64)) -> Self {
        Comparisons { recovered, copy: None }
    }

    /// The index of the last new mark among these entries.
    pub(super) fn last_mark(&self, entries: &[Entry]) -> Option<u64> {
        let is_new = |entry: &Entry| (entry.term, entry.index) > self.recovered;
        entries.iter().rfind(|entry| entry.context == MARK && is_new(entry)).map(|entry| entry.index)
    }
}

/// The request for a copy. There is at most one.
#[derive(Default)]
pub(super) enum DigestRequest {
    #[default]
    None,
    Waiting(u64),
    Copied(Encoder),
}

/// The outcome of [`Group::request_digest`].
pub enum DigestInput {
    /// Encodes the state at the requested index.
    /// Nodes of one build that applied the same entries produce the same bytes.
    Copied(Encoder),
    /// The node was already past the index, or skipped it by installing a snapshot.
    Missed,
}

impl std::fmt::Debug for DigestInput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if matches!(self, DigestInput::Missed) { "Missed" } else { "Copied" })
    }
}

impl<M: StateMachine> Group<M> {
    /// Asks for a copy of the state just after entry `index`. It replaces an earlier request.
    pub fn request_digest(&mut self, index: u64) {
        self.digest = DigestRequest::Waiting(index);
        self.copy_for_digest();
    }

    /// The outcome of the request, once this node has applied its index.
    pub fn poll_digest(&mut self) -> Option<DigestInput> {
        if matches!(self.digest, DigestRequest::Waiting(index) if index >= self.applied) {
            return None;
        }
        match std::mem::take(&mut self.digest) {
            DigestRequest::None => None,
            DigestRequest::Waiting(_) => Some(DigestInput::Missed),
            DigestRequest::Copied(encoder) => Some(DigestInput::Copied(encoder)),
        }
    }

    /// Must be called whenever the applied index has changed.
    pub(super) fn copy_for_digest(&mut self) {
        if matches!(self.digest, DigestRequest::Waiting(index) if index == self.applied) {
            self.digest = DigestRequest::Copied(self.copy_state());
        }
    }

    /// This node's state for the newest comparison that a leader has started. Each is returned once.
    pub fn take_compared_state(&mut self) -> Option<ComparedState> {
        self.comparisons.copy.take()
    }

    pub(super) fn propose_comparison(&mut self) {
        if self.leads() {
            // This fails during a leadership transfer. The driver then asks again.
            let _ = self.raft.propose(MARK.to_vec(), Vec::new());
        }
    }

    pub(super) fn copy_for_comparison(&mut self) {
        let previous = self.comparisons.copy.replace(ComparedState { index: self.applied, encode: self.copy_state() });
        self.machine.discard(Box::new(previous));
    }

    fn copy_state(&self) -> Encoder {
        // Raft lists the ids in no particular order.
        let mut ids = [self.conf_state.voters.clone(), self.conf_state.learners.clone()];
        ids.iter_mut().for_each(|ids| ids.sort_unstable());
        let own = encode(&(self.applied, self.level(), self.stamp, &self.members, ids, &self.history));
        let machine = self.machine.freeze_for_digest();
        Box::new(move |sink| {
            sink(&own);
            machine(sink);
        })
    }
}
