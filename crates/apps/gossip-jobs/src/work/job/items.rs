//! The values of a shard's items.

use std::ffi::OsString;
use std::ops::Range;
use std::os::unix::ffi::OsStringExt;

use crate::job::blocks::Block;
use crate::job::sequence::Sequence;

/// The length limit for an item's name. It keeps a failure record within the size limit of a cursor token, even if JSON
/// escapes every character.
const MAX_NAME: usize = 4_096;

#[derive(Debug)]
pub(in crate::work) enum Items {
    /// Part of a stored list, with or without columns.
    Lines(Block),
    Sequence(Sequence),
}

impl Items {
    pub(super) fn value(&self, position: u64) -> OsString {
        match self {
            Items::Lines(block) => OsString::from_vec(block.item(position).to_vec()),
            Items::Sequence(sequence) => sequence.value(position).into(),
        }
    }

    /// An item's columns by name, or its JSON value. `None` for a plain item.
    pub(in crate::work) fn fields(&self, position: u64) -> Option<serde_json::Value> {
        let Items::Lines(block) = self else { return None };
        block.layout()?.fields(block.item(position))
    }

    /// The value of an item's column, given by name or number.
    pub(super) fn column(&self, position: u64, name: &str) -> Result<OsString, String> {
        match self {
            Items::Lines(block) => block.layout().map(|layout| layout.column(block.item(position), name)),
            Items::Sequence(_) => None,
        }
        .unwrap_or_else(|| Err("the item has no columns".into()))
        .map(OsString::from)
    }

    /// The display name of these items, for messages and `run failed`.
    pub(in crate::work) fn name(&self, positions: &Range<u64>) -> String {
        let text = |position| self.value(position).to_string_lossy().chars().take(MAX_NAME).collect::<String>();
        match (self, positions.end - positions.start) {
            (Items::Lines(_) | Items::Sequence(Sequence::Ids { .. } | Sequence::Dates { .. }), 1) => {
                text(positions.start)
            }
            (Items::Lines(_), count) => format!("{} and {} more", text(positions.start), count - 1),
            (Items::Sequence(_), _) => format!("{}..{}", text(positions.start), text(positions.end)),
        }
    }
}
