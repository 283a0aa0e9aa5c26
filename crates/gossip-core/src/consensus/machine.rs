//! The interface of a replicated state machine.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::ids::Stamp;
use crate::level::Level;

/// A deterministic state machine. Its commands are kept in the log with `postcard`.
pub trait StateMachine: Debug {
    /// A mutation, as stored in the log.
    type Command: Clone + Debug + Serialize + DeserializeOwned;
    /// The result of a mutation, including errors.
    type Answer: Clone + Debug;
    /// A read.
    type Query: Clone + Debug;
    /// The result of a read, including errors.
    type View: Clone + Debug;
    /// What a waiter waits on: see [`StateMachine::blocked_on`].
    type WaitKey: Clone + Debug + Ord;

    /// Applies the committed entry at `index`, stamped by its leader. Stamps never fall from entry to entry.
    ///
    /// Never panics on a command that passed the edge's checks, and never on one that a newer or older build let through.
    fn apply(&mut self, index: u64, stamp: Stamp, command: &Self::Command) -> Self::Answer;

    /// The entry in which the command took place that was applied last, at `index`: an earlier one when it is a repetition, 0 when it was
    /// refused.
    fn effect(&self, index: u64) -> u64 {
        index
    }

    /// The lowest cluster level at which the command may enter the log. Nodes that support only lower levels cannot decode it.
    fn required_level(&self, _: &Self::Command) -> Level {
        Level::default()
    }

    /// Reads the current state.
    fn read(&self, query: &Self::Query) -> Self::View;

    /// If the command is only blocked for now, returns what it must wait for, and the stamp at which to retry it at
    /// the latest. `None`: the answer is final.
    fn blocked_on(&self, command: &Self::Command, answer: &Self::Answer) -> Option<(Self::WaitKey, Stamp)>;

    /// The keys whose waiters should be retried after this result. Keys that are not among `_waiting` may be left out.
    fn released_by(
        &self,
        _: &Self::Command,
        _: &Self::Answer,
        _waiting: &mut dyn Iterator<Item = &Self::WaitKey>,
    ) -> Vec<Self::WaitKey> {
        Vec::new()
    }

    /// From here on this level's rules count, and its form for [`StateMachine::snapshot`] and [`StateMachine::restore`]. The level is 0
    /// before the first call. A machine whose rules and form never changed has nothing to do.
    fn set_level(&mut self, _: Level) {}

    /// Makes this the first state of a restored cluster. Revokes everything that the lost cluster may have granted, and raises all fences
    /// to at least `floor`.
    fn take_over(&mut self, _floor: u64) {}

    /// The whole state as bytes, the same on every node that applied the same entries.
    fn snapshot(&self) -> Vec<u8>;

    /// [`StateMachine::snapshot`] of the present state, to be encoded later and on any thread. A large machine makes a cheap copy here.
    fn freeze(&self) -> Encoder {
        let bytes = self.snapshot();
        Box::new(move |sink| sink(&bytes))
    }

    /// Replaces the state by a snapshot's.
    ///
    /// # Errors
    /// A snapshot that cannot be read: the node must stop.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError>;

    /// Frees the state before [`StateMachine::restore`] replaces it, so that a node never holds two large states.
    fn clear(&mut self) {}

    /// Frees a value that grows with the state. A large machine leaves that to another thread.
    fn discard(&self, _: Garbage) {}
}

/// A value that is no longer needed and takes long to free.
pub type Garbage = Box<dyn Send>;

/// Encodes a state that was copied before.
pub type Encoder = Box<dyn FnOnce(Sink<'_>) + Send>;

/// Takes encoded bytes, piece by piece.
pub type Sink<'a> = &'a mut dyn FnMut(&[u8]);

/// A snapshot that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("snapshot cannot be read: {0}")]
pub struct RestoreError(pub String);
