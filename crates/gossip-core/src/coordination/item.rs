//! The items of pools and the names of locks, and the shards that stand for them.

use std::fmt;

use serde::{Deserialize, Serialize};
use siphasher::sip128::SipHasher13;

use super::ids::ShardId;
use super::range::Range;

/// How much of an item its shard's name repeats, and how much of it an error message shows.
const READABLE_BYTES: usize = 40;
const SHOWN_BYTES: usize = 200;

/// An item of a pool, or the name of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item(#[serde(with = "crate::bytes")] pub Vec<u8>);

impl Item {
    /// The name of the item's shard: the item itself if possible, otherwise its readable end, a colon and its hash.
    /// Stored states contain these names, so the rule must not change.
    pub fn shard(&self) -> ShardId {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
        let readable = |bytes: &[u8]| -> String {
            bytes.iter().map(|byte| if is_plain(byte) { char::from(*byte) } else { '_' }).collect()
        };
        let name = if (1..=ShardId::MAX_ROOT).contains(&self.0.len()) && self.0.iter().all(is_plain) {
            readable(&self.0)
        } else {
            let end = readable(&self.0[self.0.len().saturating_sub(READABLE_BYTES)..]);
            format!("{end}:{:032x}", SipHasher13::new().hash(&self.0).as_u128())
        };
        ShardId::parse_root("item", &name).expect("the name has only valid characters")
    }
}

/// The range of an item's shard. No name contains a zero byte, so these ranges never overlap.
pub(super) fn range_of(shard: &ShardId) -> Range {
    let bound = |last: u8| [shard.as_str().as_bytes(), &[last]].concat();
    Range::new(bound(0), bound(1))
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = String::from_utf8_lossy(&self.0[..self.0.len().min(SHOWN_BYTES)]);
        write!(f, "{shown:?}{}", if self.0.len() > SHOWN_BYTES { "…" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_item_has_a_shard_name_of_its_own() {
        let name = |item: &[u8]| Item(item.to_vec()).shard().to_string();
        assert_eq!(name(b"nightly-report.v2"), "nightly-report.v2");
        assert!(name(b"https://a.example/feed").starts_with("https___a.example_feed:"));
        let hashed = name(b"a b");
        let items =
            [&b"a b"[..], b"a/b", b"a_b", hashed.as_bytes(), b"\xff\0", &[b'x'; 128], &[b'x'; 129], &[b'x'; 130]];
        let names: std::collections::BTreeSet<String> = items.into_iter().map(name).collect();
        assert_eq!(names.len(), items.len());
    }
}
