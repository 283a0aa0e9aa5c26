//! The op log in a snapshot: one map of all entries, sorted by op id.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::packed::{self, PackedList};
use super::{Entry, OpLog};
use crate::coordination::paged;
use crate::coordination::shard::Slot;
use crate::ids::OpId;

/// Where a packed entry is. A run may have millions, and a `u128` would add padding to each.
struct Place {
    op_id: (u64, u64),
    list: u32,
    offset: u32,
}

fn sorted_places(lists: &[&(Slot, PackedList)], count: usize) -> Vec<Place> {
    let mut places = Vec::with_capacity(count);
    for (list, (_, entries)) in (0..).zip(lists) {
        let mut offset = 0;
        for entry in entries.iter() {
            let op_id = ((entry.op_id.0 >> 64) as u64, entry.op_id.0 as u64);
            places.push(Place { op_id, list, offset });
            offset += entry.bytes.len() as u32;
        }
    }
    places.sort_unstable_by_key(|place| place.op_id);
    places
}

impl Serialize for OpLog {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let lists: Vec<_> = self.lists.iter().collect();
        let places = sorted_places(&lists, self.packed);
        let mut sequence = to.serialize_seq(Some(places.len() + self.pinned.len()))?;
        let mut pinned = self.pinned.iter().peekable();
        for Place { list, offset, .. } in places {
            let (owner, list) = lists[list as usize];
            let entry = packed::entries(&list.bytes()[offset as usize..]).next().expect("an entry starts there");
            while let Some(lower) = pinned.next_if(|(op_id, _)| *op_id < entry.op_id) {
                sequence.serialize_element(lower)?;
            }
            sequence.serialize_element(&(entry.op_id, entry.unpack(*owner)))?;
        }
        pinned.try_for_each(|higher| sequence.serialize_element(higher))?;
        sequence.end()
    }
}

impl<'de> Deserialize<'de> for OpLog {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut log = OpLog::default();
        let mut lists = BTreeMap::<Slot, Vec<u8>>::new();
        let mut previous = None;
        let mut is_sorted = true;
        paged::read(from, |(op_id, entry): (OpId, Entry)| {
            is_sorted &= previous.replace(op_id) < Some(op_id);
            match entry.owner {
                Some(owner) => packed::pack(op_id, &entry, lists.entry(owner).or_default()),
                None => log.pin(op_id, entry),
            }
        })?;
        if !is_sorted {
            return Err(D::Error::custom("the op log is not sorted"));
        }
        for (owner, list) in lists {
            log.lists.insert(owner, PackedList::sorted(&list, |entry| entry.at()));
        }
        Ok(log)
    }
}

#[cfg(test)]
mod tests {
    use postcard::{from_bytes, to_vec};

    use super::super::{CommandHash, Outcome};
    use super::*;

    fn encoded(op_ids: &[u128]) -> Vec<u8> {
        let entry = |(number, op_id): (u32, &u128)| {
            let outcome = if number % 3 == 0 { Outcome::Completed } else { Outcome::Released };
            (OpId(*op_id), Entry::new(CommandHash([7; 8]), (100 - number).into(), Some(number % 2), outcome))
        };
        to_vec(&(0..).zip(op_ids).map(entry).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn only_a_sorted_map_is_read_and_it_is_written_unchanged() {
        let sorted = encoded(&[0, 1, 256, 1 << 63, 1 << 64, (1 << 64) + 1, u128::MAX]);
        assert_eq!(to_vec(&from_bytes::<OpLog>(&sorted).unwrap()).unwrap(), sorted);
        for unsorted in [[2, 1], [1, 1]] {
            assert!(from_bytes::<OpLog>(&encoded(&unsorted)).is_err());
        }
    }
}
