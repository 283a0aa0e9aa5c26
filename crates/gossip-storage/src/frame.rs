//! The encoding of one atomic journal write. Integers are little endian.
//!
//! ```text
//! u32  CRC-32 of the folder id and the rest of the frame
//! u64  sequence number of the write
//! u64  oldest segment that is still needed after it
//! u64  length of the changes
//!      for each change: u32 key length, u32 value length (u32::MAX: the key is removed), key, value
//! ```

use std::ops::Range;

use gossip_core::record::Change;

const CHECKSUM_LEN: usize = 4;
pub(crate) const HEADER_LEN: usize = CHECKSUM_LEN + 3 * 8;
/// The size of the two length fields that precede each change.
pub(crate) const LENGTHS: usize = 8;
const REMOVED: u32 = u32::MAX;

/// A frame whose checksum matches.
pub(crate) struct Frame<'a> {
    pub(crate) number: u64,
    pub(crate) oldest: u64,
    pub(crate) bytes: &'a [u8],
}

/// The checksum includes the data folder's random id, so that neither another folder's frames nor user data can be
/// mistaken for a frame.
fn checksum(folder_id: u64, frame: &[u8]) -> [u8; CHECKSUM_LEN] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&folder_id.to_le_bytes());
    hasher.update(&frame[CHECKSUM_LEN..]);
    hasher.finalize().to_le_bytes()
}

/// Encodes a frame with an empty header, which [`seal`] fills in.
pub(crate) fn encode(changes: &[Change]) -> Vec<u8> {
    let length = |bytes: &Vec<u8>| u32::try_from(bytes.len()).expect("keys and values are smaller than 4 GiB");
    let mut frame = vec![0; HEADER_LEN];
    for Change { key, value } in changes {
        frame.extend(length(key).to_le_bytes());
        frame.extend(value.as_ref().map_or(REMOVED, length).to_le_bytes());
        frame.extend_from_slice(key);
        frame.extend_from_slice(value.as_deref().unwrap_or_default());
    }
    frame
}

pub(crate) fn seal(frame: &mut [u8], folder_id: u64, number: u64, oldest: u64) {
    let head = [number, oldest, (frame.len() - HEADER_LEN) as u64].map(u64::to_le_bytes);
    frame[CHECKSUM_LEN..HEADER_LEN].copy_from_slice(head.as_flattened());
    let sum = checksum(folder_id, frame);
    frame[..CHECKSUM_LEN].copy_from_slice(&sum);
}

/// Decodes the frame at the start of `bytes`. Returns `None` if it is torn or corrupt, or if only zeros follow.
pub(crate) fn decode(bytes: &[u8], folder_id: u64) -> Option<Frame<'_>> {
    let field = |n: usize| Some(u64::from_le_bytes(*bytes.get(CHECKSUM_LEN + 8 * n..)?.first_chunk()?));
    let number = field(0)?;
    let oldest = field(1)?;
    let bytes = bytes.get(..usize::try_from(field(2)?).ok()?.checked_add(HEADER_LEN)?)?;
    (number > 0 && bytes[..CHECKSUM_LEN] == checksum(folder_id, bytes)).then_some(Frame { number, oldest, bytes })
}

/// The first valid frame in `bytes` whose number is at least `from`, and its offset.
pub(crate) fn find(bytes: &[u8], folder_id: u64, from: u64) -> Option<(usize, Frame<'_>)> {
    // Far fewer writes than this fit into a segment. The bound saves computing checksums over random bytes.
    const WINDOW: u64 = 1 << 32;
    let plausible = |at: &usize| {
        let number = bytes[at + CHECKSUM_LEN..].first_chunk().map(|number| u64::from_le_bytes(*number));
        number.and_then(|number| number.checked_sub(from)).is_some_and(|ahead| ahead < WINDOW)
    };
    let offsets = 0..(bytes.len() + 1).saturating_sub(HEADER_LEN);
    offsets.filter(plausible).find_map(|at| Some((at, decode(&bytes[at..], folder_id)?)))
}

/// Each key of a frame, with the byte range of its value.
pub(crate) fn changes(frame: &[u8]) -> impl Iterator<Item = (&[u8], Option<Range<usize>>)> {
    let length = |at: usize| Some(u32::from_le_bytes(*frame.get(at..)?.first_chunk()?));
    let mut at = HEADER_LEN;
    std::iter::from_fn(move || {
        let key = at + LENGTHS..at + LENGTHS + length(at)? as usize;
        let value = length(at + 4)?;
        let value = (value != REMOVED).then(|| key.end..key.end + value as usize);
        at = value.as_ref().map_or(key.end, |value| value.end);
        Some((frame.get(key)?, value))
    })
}
