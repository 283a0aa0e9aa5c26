//! Copies a group's state at a chosen log index, so that nodes can be compared while they apply further entries.

use super::codec::encode;
use super::group::Group;
use super::machine::{Encoder, StateMachine};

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
    /// Encodes the state at the requested index. Nodes of one build that applied the same entries produce the same bytes.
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
        if !matches!(self.digest, DigestRequest::Waiting(index) if index == self.applied) {
            return;
        }
        // Raft lists the ids in no particular order.
        let mut ids = [self.conf_state.voters.clone(), self.conf_state.learners.clone()];
        ids.iter_mut().for_each(|ids| ids.sort_unstable());
        let own = encode(&(self.applied, self.level(), self.stamp, &self.members, ids, &self.history));
        let machine = self.machine.freeze_for_digest();
        self.digest = DigestRequest::Copied(Box::new(move |sink| {
            sink(&own);
            machine(sink);
        }));
    }
}
