//! Gossip messages and their encoding.

use serde::{Deserialize, Serialize};

use crate::encoding;
use crate::gossip::facts::{Delta, Invalid, Version};
use crate::gossip::membership::{Claim, MAX_ADDRESS, MAX_MEMBERS, MemberState, NodeId, ProbeMessage};

/// The longest message, in bytes.
pub const MAX_MESSAGE: usize = 4 * 1024 * 1024;

/// The highest accepted incarnation or metadata counter. A node starts at its wall clock in milliseconds times 2^12,
/// and each step adds less than 2^13, so higher values can only come from corruption. A membership update at 2^64 - 1
/// could never be refuted. The limit is far enough above 2^63 - 1, another likely result of a bug, that an update at
/// that value can still be refuted.
pub const MAX_INCARNATION: u64 = u64::MAX / 4 * 3;

/// A gossip message, encoded with postcard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// Piggybacked membership updates. They are handled before the body.
    pub claims: Vec<Claim>,
    pub body: Body,
}

/// The payload of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// A message between failure detectors.
    Probe(ProbeMessage),
    /// Starts an anti-entropy exchange, with the sender's version of every known node.
    Digest(Vec<Entry>),
    /// The response to a [`Body::Digest`]. Missing membership updates are piggybacked.
    Answer {
        /// The metadata entries that the initiator is missing.
        deltas: Vec<Delta>,
        /// The responder's versions of the nodes for which it is behind.
        wants: Vec<Entry>,
    },
    /// Ends the exchange with the metadata entries that the responder requested. Also carries the sender's new entries
    /// outside an exchange.
    Push(Vec<Delta>),
}

/// A digest's entry for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub node: NodeId,
    /// `None` if the node is unknown.
    pub state: Option<MemberState>,
    /// The version of the node's metadata.
    pub facts: Version,
}

/// Why a message could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Longer than [`MAX_MESSAGE`].
    #[error("a gossip message of {0} bytes is too long")]
    TooLong(usize),
    /// Not a valid encoding.
    #[error("not a gossip message: {0}")]
    Malformed(&'static str),
    /// The message is followed by extra bytes.
    #[error("{0} bytes after the end of a gossip message")]
    Trailing(usize),
    /// A field exceeds its limit.
    #[error("invalid gossip message: {0}")]
    Invalid(#[from] Invalid),
}

impl Message {
    /// Encodes this message.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("messages are always serializable")
    }

    /// Decodes and validates a peer's message.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.len() > MAX_MESSAGE {
            return Err(DecodeError::TooLong(bytes.len()));
        }
        let (message, rest) = encoding::take::<Message>(bytes).map_err(DecodeError::Malformed)?;
        if !rest.is_empty() {
            return Err(DecodeError::Trailing(rest.len()));
        }
        message.check()?;
        Ok(message)
    }

    /// Checks every field against its limit.
    pub fn check(&self) -> Result<(), Invalid> {
        if self.claims.len() > MAX_MEMBERS + 1 {
            return Err(Invalid::new("claims", "exceeds the member limit"));
        }
        if self.claims.iter().any(|claim| claim.address.len() > MAX_ADDRESS) {
            return Err(Invalid::new("address", "must have at most 255 bytes"));
        }
        let states = self.claims.iter().map(|claim| claim.state);
        check_range(states.map(|state| state.incarnation))?;
        let (deltas, entries): (&[Delta], &[Entry]) = match &self.body {
            Body::Probe(_) => (&[], &[]),
            Body::Digest(entries) => (&[], entries),
            Body::Answer { deltas, wants } => (deltas, wants),
            Body::Push(deltas) => (deltas, &[]),
        };
        if entries.len() > MAX_MEMBERS + 1 || deltas.len() > MAX_MEMBERS + 1 {
            return Err(Invalid::new("entries", "exceeds the member limit"));
        }
        check_range(entries.iter().flat_map(|entry| {
            let state = entry.state.map_or(0, |state| state.incarnation);
            [state, entry.facts.incarnation, entry.facts.counter]
        }))?;
        check_range(deltas.iter().flat_map(|delta| {
            let last = delta.facts.last().map_or(delta.after, |fact| fact.counter);
            [delta.incarnation, last]
        }))?;
        deltas.iter().try_for_each(Delta::check)
    }
}

fn check_range(numbers: impl IntoIterator<Item = u64>) -> Result<(), Invalid> {
    if numbers.into_iter().all(|number| number <= MAX_INCARNATION) {
        Ok(())
    } else {
        Err(Invalid::new("incarnation", "incarnations and metadata counters must be at most 3/4 of 2^64"))
    }
}
