//! One shard's op log entries, packed into one allocation.
//!
//! These entries make up most of a large state. Packed, that of a checkpoint takes about 30 bytes: its op id, a length,
//! and its other fields in `postcard`. This layout exists only in memory.

use std::sync::Arc;

use serde::Serialize;

use super::{Entry, Outcome};
use crate::coordination::shard::Slot;
use crate::ids::OpId;

const VALID: &str = "this module packed the entry";

/// A shard's entries, oldest first. Clones share them.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct PackedList(#[serde(with = "crate::bytes")] Arc<[u8]>);

/// An entry of a [`PackedList`].
#[derive(Clone, Copy, Debug)]
pub(super) struct PackedEntry<'a> {
    pub(super) op_id: OpId,
    /// The whole entry.
    pub(super) bytes: &'a [u8],
    fields: &'a [u8],
}

/// Appends an entry to `list`.
pub(super) fn pack(op_id: OpId, entry: &Entry, list: &mut Vec<u8>) {
    let fields = (entry.at, entry.payload, &entry.outcome);
    let length = crate::coordination::command::size(&fields);
    list.extend_from_slice(&op_id.0.to_le_bytes());
    *list = crate::encoding::append(std::mem::take(list), &(length, fields));
}

/// The entries in `list`, which must start with one.
pub(super) fn entries(mut list: &[u8]) -> impl Iterator<Item = PackedEntry<'_>> {
    std::iter::from_fn(move || {
        let (op_id, rest) = list.split_first_chunk()?;
        let (fields, rest) = postcard::take_from_bytes(rest).expect(VALID);
        let bytes = &list[..list.len() - rest.len()];
        list = rest;
        Some(PackedEntry { op_id: OpId(u128::from_le_bytes(*op_id)), bytes, fields })
    })
}

impl PackedList {
    pub(super) fn new(bytes: &[u8]) -> Self {
        PackedList(bytes.into())
    }

    /// The entries in `list`, sorted by `key`.
    pub(super) fn sorted<K: Ord>(list: &[u8], key: impl Fn(&PackedEntry<'_>) -> K) -> Self {
        let mut keyed: Vec<_> = entries(list).map(|entry| (key(&entry), entry.bytes)).collect();
        keyed.sort_unstable();
        let pieces: Vec<&[u8]> = keyed.into_iter().map(|(_, bytes)| bytes).collect();
        PackedList::new(&pieces.concat())
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = PackedEntry<'_>> {
        entries(&self.0)
    }
}

impl PackedEntry<'_> {
    /// The entry's log index.
    pub(super) fn at(&self) -> u64 {
        postcard::from_bytes(self.fields).expect(VALID)
    }

    pub(super) fn unpack(&self, owner: Slot) -> Entry {
        let (at, payload, outcome): (_, _, Outcome) = postcard::from_bytes(self.fields).expect(VALID);
        Entry { payload, at, owner: Some(owner), outcome }
    }
}
