//! The interface of a replicated state machine.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::ids::{OpId, Stamp};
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
    /// The resource that a queued request waits for. See [`StateMachine::blocked_on`].
    type WaitKey: Clone + Debug + Ord;

    /// Applies the committed entry at `index`, with the leader's timestamp. Timestamps never decrease.
    ///
    /// Must not panic on a command that passed validation, even if an older or newer build validated it.
    fn apply(&mut self, index: u64, stamp: Stamp, command: &Self::Command) -> Self::Answer;

    /// The index at which the command that was just applied at `index` took effect: an earlier one for a retry, and 0
    /// for a rejection.
    fn effect(&self, index: u64) -> u64 {
        index
    }

    /// The lowest cluster level at which the command may enter the log.
    /// Nodes that support only lower levels cannot decode it.
    fn required_level(&self, _: &Self::Command) -> Level {
        Level::default()
    }

    /// Reads the current state.
    fn read(&self, query: &Self::Query) -> Self::View;

    /// If the command is only blocked temporarily, returns the resource to wait for and the latest time to retry.
    /// `None` if the result is final.
    fn blocked_on(&self, command: &Self::Command, answer: &Self::Answer) -> Option<(Self::WaitKey, Stamp)>;

    /// The id that all attempts of this command share, if it has one.
    fn op_id(_: &Self::Command) -> Option<OpId> {
        None
    }

    /// Whether another attempt of this command has taken effect, so that this one has nothing to wait for.
    fn has_taken_effect(&self, _: &Self::Command) -> bool {
        false
    }

    /// `Some` if the command must not overtake the commands that already wait for its resource.
    fn turn(&self, _: &Self::Command) -> Option<Turn<Self::WaitKey>> {
        None
    }

    /// The resource that this command frees if it succeeds.
    /// Its first waiter is proposed right after the command, so that both commit together.
    fn will_release(&self, _: &Self::Command) -> Option<Self::WaitKey> {
        None
    }

    /// The keys whose waiters should be retried after this result. Keys that are not among `_waiting` may be left out.
    fn released_by<Q>(
        &self,
        _: &Self::Command,
        _: &Self::Answer,
        _waiting: &BTreeMap<Self::WaitKey, Q>,
    ) -> Vec<Self::WaitKey> {
        Vec::new()
    }

    /// Switches to the rules and snapshot format of this cluster level (format version).
    /// The level is 0 before the first call.
    fn set_level(&mut self, _: Level) {}

    /// Applies the entry with a new leader's clock. See [`Group::set_offset_clock`](super::Group::set_offset_clock).
    fn raise_offset(&mut self, _index: u64, _clock: u64) {}

    /// Prepares this state for a cluster that is restored from a backup. Revokes everything that the original cluster
    /// may have granted, and raises all fences to at least `floor`.
    fn take_over(&mut self, _floor: u64) {}

    /// Encodes the state. Nodes that applied the same entries produce the same bytes.
    fn snapshot(&self) -> Vec<u8>;

    /// [`StateMachine::snapshot`] of the current state, to be encoded later and on any thread.
    /// A large state machine makes a cheap copy here.
    fn freeze(&self) -> Encoder {
        let bytes = self.snapshot();
        Box::new(move |sink| sink(&bytes))
    }

    /// Like [`StateMachine::freeze`], but also covers the data that a restore derives.
    /// It is only hashed, never decoded.
    fn freeze_for_digest(&self) -> Encoder {
        self.freeze()
    }

    /// Replaces the state with the contents of a snapshot.
    ///
    /// # Errors
    /// The snapshot cannot be read. The node must stop.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError>;

    /// Frees the state before [`StateMachine::restore`] replaces it, so that a node never holds two large states.
    fn clear(&mut self) {}

    /// Frees a value whose size grows with the state. A large state machine does this on another thread.
    fn discard(&self, _: Garbage) {}
}

/// Describes a command that is served in the order of its arrival. See [`StateMachine::turn`].
#[derive(Clone, Debug)]
pub struct Turn<K> {
    /// The resource.
    pub key: K,
    /// How long the caller had waited before this request.
    pub waited: Duration,
    /// When the resource becomes free, unless it is released or renewed first.
    pub free_at: Stamp,
}

/// A value that is no longer needed and is slow to free.
pub type Garbage = Box<dyn Send>;

/// Encodes a previously copied state.
pub type Encoder = Box<dyn FnOnce(Sink<'_>) + Send>;

/// Receives encoded bytes in chunks.
pub type Sink<'a> = &'a mut dyn FnMut(&[u8]);

/// A snapshot that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("snapshot cannot be read: {0}")]
pub struct RestoreError(pub String);
