//! One atomic write of the journal, as bytes. Numbers are little endian.
//!
//! ```text
//! u32  CRC-32 of the folder's life and of all that follows in this frame
//! u64  number of the write
//! u64  oldest segment that is still needed after it
//! u64  bytes of the changes
//!      for each change: u32 bytes of the key, u32 bytes of the value (all ones: the key is removed), key, value
//! ```

use std::ops::Range;

use gossip_core::record::Change;

const SUM: usize = 4;
pub(crate) const HEAD: usize = SUM + 3 * 8;
/// The two lengths before each change.
pub(crate) const LENGTHS: usize = 8;
const REMOVED: u32 = u32::MAX;

/// A frame whose checksum matches.
pub(crate) struct Frame<'a> {
    pub(crate) number: u64,
    pub(crate) oldest: u64,
    pub(crate) bytes: &'a [u8],
}

/// Includes the folder's random `life`, so that neither another folder's frames nor a user's data can pass as a frame.
fn checksum(life: u64, frame: &[u8]) -> [u8; SUM] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&life.to_le_bytes());
    hasher.update(&frame[SUM..]);
    hasher.finalize().to_le_bytes()
}

/// A frame with an empty head, for [`seal`] to fill in.
pub(crate) fn encode(changes: &[Change]) -> Vec<u8> {
    let length = |bytes: &Vec<u8>| u32::try_from(bytes.len()).expect("records come in small pieces");
    let mut frame = vec![0; HEAD];
    for Change { key, value } in changes {
        frame.extend(length(key).to_le_bytes());
        frame.extend(value.as_ref().map_or(REMOVED, length).to_le_bytes());
        frame.extend_from_slice(key);
        frame.extend_from_slice(value.as_deref().unwrap_or_default());
    }
    frame
}

pub(crate) fn seal(frame: &mut [u8], life: u64, number: u64, oldest: u64) {
    let head = [number, oldest, (frame.len() - HEAD) as u64].map(u64::to_le_bytes);
    frame[SUM..HEAD].copy_from_slice(head.as_flattened());
    let sum = checksum(life, frame);
    frame[..SUM].copy_from_slice(&sum);
}

/// The frame that `bytes` begin with. `None`: it is torn or damaged, or only zeros follow.
pub(crate) fn decode(bytes: &[u8], life: u64) -> Option<Frame<'_>> {
    let field = |n: usize| Some(u64::from_le_bytes(*bytes.get(SUM + 8 * n..)?.first_chunk()?));
    let number = field(0)?;
    let oldest = field(1)?;
    let bytes = bytes.get(..usize::try_from(field(2)?).ok()?.checked_add(HEAD)?)?;
    (number > 0 && bytes[..SUM] == checksum(life, bytes)).then_some(Frame { number, oldest, bytes })
}

/// The first valid frame in `bytes` whose number is at least `from`, and its offset.
pub(crate) fn find(bytes: &[u8], life: u64, from: u64) -> Option<(usize, Frame<'_>)> {
    // Far fewer writes than this fit into a segment. The bound saves computing checksums over random bytes.
    const WINDOW: u64 = 1 << 32;
    let plausible = |at: &usize| {
        let number = bytes[at + SUM..].first_chunk().map(|number| u64::from_le_bytes(*number));
        number.and_then(|number| number.checked_sub(from)).is_some_and(|ahead| ahead < WINDOW)
    };
    let offsets = 0..(bytes.len() + 1).saturating_sub(HEAD);
    offsets.filter(plausible).find_map(|at| Some((at, decode(&bytes[at..], life)?)))
}

/// Each key of a frame, and where in the frame its value is.
pub(crate) fn changes(frame: &[u8]) -> impl Iterator<Item = (&[u8], Option<Range<usize>>)> {
    let length = |at: usize| Some(u32::from_le_bytes(*frame.get(at..)?.first_chunk()?));
    let mut at = HEAD;
    std::iter::from_fn(move || {
        let key = at + LENGTHS..at + LENGTHS + length(at)? as usize;
        let value = length(at + 4)?;
        let value = (value != REMOVED).then(|| key.end..key.end + value as usize);
        at = value.as_ref().map_or(key.end, |value| value.end);
        Some((frame.get(key)?, value))
    })
}
