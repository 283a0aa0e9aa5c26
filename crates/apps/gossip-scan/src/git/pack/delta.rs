//! git's deltas: instructions that build an object from parts of another one and from new bytes.

use crate::git::objects::MAX_IN_MEMORY;

/// Parses a varint: seven bits per byte, least significant first.
pub(super) fn size(bytes: &mut &[u8]) -> Option<usize> {
    let mut size = 0;
    for shift in (0..usize::BITS - 7).step_by(7) {
        let byte = bytes.split_off_first()?;
        size |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(size);
        }
    }
    None
}

/// Returns `None` if the delta is invalid, or its result is too large.
pub(super) fn apply(base: &[u8], mut delta: &[u8]) -> Option<Vec<u8>> {
    size(&mut delta).filter(|size| *size == base.len())?;
    let expected = size(&mut delta).filter(|size| *size as u64 <= MAX_IN_MEMORY)?;
    let mut result = Vec::with_capacity(expected);
    while let Some(&instruction) = delta.split_off_first() {
        let part = match instruction {
            0 => return None,
            1..0x80 => delta.split_off(..usize::from(instruction))?,
            _ => {
                let offset = sparse_number(instruction & 0x0f, &mut delta)?;
                let length = sparse_number(instruction >> 4 & 7, &mut delta)?;
                base.get(offset..)?.get(..if length == 0 { 0x1_0000 } else { length })?
            }
        };
        if result.len() + part.len() > expected {
            return None;
        }
        result.extend_from_slice(part);
    }
    (result.len() == expected).then_some(result)
}

/// Parses a little-endian number. Each bit of `present` indicates whether a byte is stored, or is zero.
fn sparse_number(present: u8, bytes: &mut &[u8]) -> Option<usize> {
    let mut stored = (0..4).filter(|byte| present >> byte & 1 == 1);
    stored.try_fold(0, |number, byte| Some(number | usize::from(*bytes.split_off_first()?) << (8 * byte)))
}
