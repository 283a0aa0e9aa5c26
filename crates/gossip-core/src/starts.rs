//! Detects a disk that was rolled back to an older copy, by tracking process starts.
//!
//! Such a node has lost what it acknowledged since the copy was made, and could form a majority that loses those
//! writes. So each start increments a counter and stores a random nonce before the node sends anything, and every node
//! records the newest start that it has seen of each peer. A node that presents an older start, or a different nonce
//! for the recorded start, was rolled back.
//!
//! A copy that was taken after the newest start that any peer has seen cannot be detected.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::mutants::{Mutant, Planted};

/// The number of startup nonces kept.
/// A peer that has missed this many restarts cannot verify them, and accepts the node.
pub const MARKS: usize = 64;

/// A process start, as announced to peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The start counter, from 1. Zero until the first start is recorded.
    pub count: u64,
    /// The random nonces of the most recent starts, ending with this start's.
    pub marks: VecDeque<u64>,
}

impl Start {
    /// The nonce of the start with this number, if it is still stored.
    fn mark(&self, count: u64) -> Option<u64> {
        let back = usize::try_from(self.count.checked_sub(count)?).ok()?;
        self.marks.iter().rev().nth(back).copied()
    }

    /// Whether this start is the same as, or a successor of, the start with this count and nonce.
    fn follows(&self, (count, mark): (u64, u64)) -> bool {
        count <= self.count && self.mark(count).is_none_or(|own| own == mark)
    }
}

/// A node's persistent record of its own and its peers' starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Starts {
    own: Start,
    /// For each peer, the count and nonce of its newest known start.
    met: BTreeMap<u64, (u64, u64)>,
    /// Set if this disk was rolled back, with the reason why it must not be used again.
    pub set_back: Option<String>,
}

impl Starts {
    /// Records a new start with a unique nonce. It must be persisted before it is announced.
    pub fn begin(&mut self, mark: u64) {
        self.own.count += 1;
        self.own.marks.push_back(mark);
        if self.own.marks.len() > MARKS {
            self.own.marks.pop_front();
        }
    }

    /// This node's newest start.
    pub fn own(&self) -> &Start {
        &self.own
    }

    /// Whether `start` is the newest recorded start of `node`.
    pub fn knows(&self, node: u64, start: &Start) -> bool {
        let met = self.met.get(&node);
        start.count == 0 || met.is_some_and(|&met| (start.count, start.mark(start.count)) == (met.0, Some(met.1)))
    }

    /// Records a start of `node`. Returns `false` if it was rolled back, and its messages must be ignored.
    #[must_use]
    pub fn meet(&mut self, node: u64, start: &Start, planted: Planted) -> bool {
        let follows = self.met.get(&node).is_none_or(|&met| start.follows(met));
        if !follows && !planted.is(Mutant::SetBackUnnoticed) {
            return false;
        }
        if let Some(mark) = start.mark(start.count) {
            self.met.insert(node, (start.count, mark));
        }
        true
    }

    /// Removes the records of nodes for which `known` is false.
    pub fn keep(&mut self, known: impl Fn(u64) -> bool) {
        self.met.retain(|node, _| known(*node));
    }
}
