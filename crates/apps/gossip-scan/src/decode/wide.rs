//! Finds text in a file that mixes UTF-16 with single bytes.

use super::{Piece, runs};
use encoding_rs::{Encoding, UTF_16BE};

/// ASCII that was appended to a UTF-16 file, so that each two bytes were read as one character.
pub(super) fn narrow_strings(text: &str, encoding: &Encoding) -> Vec<Piece> {
    let bytes = |character: char| {
        let unit = u16::try_from(character).ok().filter(|unit| *unit > 0xff)?;
        let bytes = if encoding == UTF_16BE { unit.to_be_bytes() } else { unit.to_le_bytes() };
        // After an odd number of bytes, UTF-16 is misaligned and has its zeros in the wrong half.
        bytes.iter().all(|byte| matches!(byte, 0 | b'\t' | b'\n' | b'\r' | b' '..=b'~')).then_some(bytes)
    };
    let mut pieces = Vec::new();
    let mut piece = Piece::new(0..0, String::new());
    for (at, character) in text.char_indices().chain([(text.len(), ' ')]) {
        let end = at + character.len_utf8();
        if let Some(bytes) = bytes(character) {
            piece.text.extend(bytes.into_iter().filter(|byte| *byte != 0).map(char::from));
            piece.source.end = end;
        } else {
            let done = std::mem::replace(&mut piece, Piece::new(end..end, String::new()));
            pieces.extend((done.text.len() >= runs::SHORTEST).then_some(done));
        }
    }
    pieces
}

/// UTF-16 strings among other bytes, as in Windows programs.
pub(super) fn wide_strings(bytes: &[u8]) -> Vec<Piece> {
    let is_text = |byte: u8| matches!(byte, b'\t' | b' '..=b'~');
    let mut pieces = Vec::new();
    let mut at = 1;
    while let Some(zero) = bytes.get(at..).and_then(|rest| memchr::memchr(0, rest)).map(|zero| at + zero) {
        let (pairs, _) = bytes[zero - 1..].as_chunks();
        let line = pairs.iter().take_while(|&&[low, high]| high == 0 && is_text(low));
        let length = line.clone().count();
        if length >= runs::SHORTEST {
            pieces.push(Piece::new(zero - 1..zero - 1 + 2 * length, line.map(|pair| char::from(pair[0])).collect()));
        }
        at = zero + (2 * length).max(1);
        at += bytes.get(at..).map_or(0, |rest| rest.iter().take_while(|byte| **byte == 0).count());
    }
    pieces
}
