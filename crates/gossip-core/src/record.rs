//! A node's on-disk records as keys and values: their encoding, checksums and recovery.
//!
//! A store writes the [`Changes`] of a [`RecordIndex`] as one atomic batch, and at startup lets
//! [`RecordIndex::recover`] read everything.
//!
//! A value is a little-endian CRC-32 of key and payload, followed by the payload in `postcard`. A checksum mismatch
//! stops the process; corrupt data is never served.

mod chunks;
mod forms;
mod index;
mod salvage;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding;
use crate::mutants::{Mutant, Planted};

pub use index::{LOG_PREFIXES, PARTS, RecordIndex, is_part, part, part_keys, read_part};
pub use salvage::{Loss, Salvage};

/// The maximum size of a value, in bytes. sled stores a page larger than a quarter of a segment in a separate file, and
/// is slow to delete such files. A page holds up to 20 values.
pub const PIECE: usize = 16 * 1024;

/// A record is corrupt or missing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Damaged(pub String);

/// A key's new value. `None` removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub key: Vec<u8>,
    /// The value, including its checksum.
    pub value: Option<Vec<u8>>,
}

/// An atomic batch. If a key occurs more than once, the last change wins.
pub type Changes = Vec<Change>;

/// Read access to a database.
pub trait Values {
    /// A read error.
    type Error: From<Damaged>;

    /// The value of a key.
    ///
    /// # Errors
    /// The database failed.
    fn get(&self, key: &[u8]) -> Result<Option<impl AsRef<[u8]>>, Self::Error>;

    /// All keys that begin with `prefix`, in order, with their values.
    fn scan(&self, prefix: &[u8]) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, impl AsRef<[u8]>), Self::Error>>;
}

fn checksum(key: &[u8], payload: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(payload);
    hasher.finalize().to_le_bytes()
}

/// Serializes `value` and prepends its checksum for `key`.
pub fn seal<T: Serialize>(key: &[u8], value: &T) -> Vec<u8> {
    let mut bytes = encoding::append(vec![0; 4], value);
    let sum = checksum(key, &bytes[4..]);
    bytes[..4].copy_from_slice(&sum);
    bytes
}

/// Prepends the checksum for `key` to a raw payload.
pub fn seal_bytes(key: &[u8], payload: &[u8]) -> Vec<u8> {
    [&checksum(key, payload), payload].concat()
}

/// Verifies a value's checksum and returns its payload.
///
/// # Errors
/// Its checksum does not match.
pub fn open_bytes<'a>(key: &[u8], value: &'a [u8], planted: Planted) -> Result<&'a [u8], Damaged> {
    let damaged = || Damaged(format!("the checksum of record {} does not match", key.escape_ascii()));
    let (sum, payload) = value.split_at_checked(4).ok_or_else(damaged)?;
    if sum != checksum(key, payload) && !planted.is(Mutant::ChecksumUnchecked) {
        return Err(damaged());
    }
    Ok(payload)
}

/// Verifies a value's checksum and deserializes its payload.
///
/// # Errors
/// Its checksum does not match, or another build wrote it.
pub fn open<T: DeserializeOwned>(key: &[u8], value: &[u8], planted: Planted) -> Result<T, Damaged> {
    encoding::read(open_bytes(key, value, planted)?)
        .map_err(|e| Damaged(format!("record {} cannot be read: {e}", key.escape_ascii())))
}

#[cfg(test)]
mod tests {
    use super::forms::HardStateRecord;
    use super::*;

    const STATE: HardStateRecord = HardStateRecord { term: 5, vote: 2, commit: 9 };

    #[test]
    fn any_flipped_bit_is_detected() {
        let value = seal(b"key", &STATE);
        for bit in 0..value.len() * 8 {
            let mut flipped = value.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(open::<HardStateRecord>(b"key", &flipped, Planted::NONE).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn any_truncation_is_detected() {
        let value = seal(b"key", &STATE);
        for end in 0..value.len() {
            assert!(open::<HardStateRecord>(b"key", &value[..end], Planted::NONE).is_err(), "{end} bytes");
        }
    }

    #[test]
    fn value_under_wrong_key_is_detected() {
        let value = seal(b"key", &STATE);
        assert!(open::<HardStateRecord>(b"kez", &value, Planted::NONE).is_err());
    }
}
