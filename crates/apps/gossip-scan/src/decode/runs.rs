//! Finds runs of base64 or hex that decode to text, on one line or wrapped over several.

use super::Piece;
use crate::archive;
use crate::item::from_hex;
use crate::text;
use base64::Engine as _;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use std::ops::Range;

/// The minimum length of a run. Shorter ones cannot hold a secret, and are too common.
pub(super) const SHORTEST: usize = 16;
/// The minimum length of a part of a run. It is longer, because many identifiers and paths have parts.
const SHORTEST_PART: usize = 24;
/// How far into a run a part may start.
const MAX_PREFIX: usize = 128;
/// The narrowest width at which a run counts as wrapped.
const MIN_WIDTH: usize = 32;

/// The value of each character of both base64 alphabets, or `NOT_BASE64`.
const VALUES: [u8; 256] = {
    let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut values = [NOT_BASE64; 256];
    let mut value = 0;
    while value < letters.len() {
        values[letters[value] as usize] = value as u8;
        value += 1;
    }
    values[b'-' as usize] = 62;
    values[b'_' as usize] = 63;
    values
};
const NOT_BASE64: u8 = u8::MAX;

fn is_base64(byte: u8) -> bool {
    VALUES[usize::from(byte)] != NOT_BASE64
}

/// Tests eight bytes in parallel. The highest bit of each byte of the result is set if that byte is not base64.
fn not_base64(eight: [u8; 8]) -> u64 {
    const EACH: u64 = 0x0101_0101_0101_0101;
    const HIGH: u64 = 0x80 * EACH;
    let bytes = u64::from_le_bytes(eight);
    let low = bytes & !HIGH;
    let within = |bytes: u64, first: u8, last: u8| {
        bytes.wrapping_add(u64::from(0x80 - first) * EACH) & !bytes.wrapping_add(u64::from(0x7f - last) * EACH)
    };
    let is = |byte: u8| within(low, byte, byte);
    let allowed = within(low | (0x20 * EACH), b'a', b'z') | within(low, b'/', b'9') | is(b'+') | is(b'-') | is(b'_');
    (!allowed | bytes) & HIGH
}

/// The start of the first run that is long enough. The loop does not branch on short words, which are most of a text.
fn first_run(text: &[u8]) -> Option<usize> {
    let (chunks, rest) = text.as_chunks::<8>();
    let mut length = 0;
    for (index, chunk) in chunks.iter().enumerate() {
        let others = not_base64(*chunk);
        if length + others.trailing_zeros() as usize / 8 >= SHORTEST {
            return Some(index * 8 - length);
        }
        length = usize::from(others == 0) * length + others.leading_zeros() as usize / 8;
    }
    (length + rest.iter().take_while(|byte| is_base64(**byte)).count() >= SHORTEST).then(|| chunks.len() * 8 - length)
}

/// The runs of base64 letters that are long enough, including their padding.
fn candidates(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let start = at + first_run(&text[at..])?;
        at = run_end(text, start);
        Some(start..at)
    })
}

/// The end of the run at `start`, including its padding.
fn run_end(text: &[u8], start: usize) -> usize {
    let end = start + text[start..].iter().take_while(|byte| is_base64(**byte)).count();
    end + text[end..].iter().take(2).take_while(|byte| **byte == b'=').count()
}

/// The runs decoded one by one, and the wrapped blocks decoded as a whole.
///
/// Both forms are needed, because consecutive lines of equal width can also be unrelated values.
pub(super) fn pieces(text: &[u8]) -> (Vec<Piece>, Vec<Piece>) {
    let mut single = Vec::new();
    let mut wrapped = Vec::new();
    let mut block_end = 0;
    for run in candidates(text) {
        if !starts_like_text(&text[run.clone()]) {
            single.extend(parts(text, run));
            continue;
        }
        if run.start >= block_end {
            let lines = wrapped_lines(text, run.clone());
            // The last line can be an unrelated word.
            let mut blocks = [&lines[..], &lines[..lines.len() - 1]].into_iter().filter(|lines| lines.len() > 1);
            let block = blocks.find_map(|lines| decode_block(text, lines));
            block_end = block.as_ref().and_then(|block| block.last()).map_or(block_end, |last| last.source.end);
            // Without this, each line of an undecodable block would start another attempt.
            block_end = block_end.max(if lines.len() > 8 { lines[lines.len() - 2].start } else { 0 });
            wrapped.extend(block.into_iter().flatten());
        }
        match decode(&text[run.clone()]) {
            Some(plain) => single.push(Piece::new(run, plain)),
            None => single.extend(parts(text, run)),
        }
    }
    (single, wrapped)
}

/// Decodes the parts of a run that is not encoded as a whole. `/`, `_` and `-` are base64 letters, but also join encoded text to
/// other words, as in `/reset/TEXT/confirm` and `id_TEXT`.
fn parts(text: &[u8], run: Range<usize>) -> Vec<Piece> {
    let mut pieces: Vec<Piece> = Vec::new();
    let prefix = &text[run.start..run.end.saturating_sub(SHORTEST_PART).clamp(run.start, run.start + MAX_PREFIX)];
    let starts = memchr::memchr3_iter(b'/', b'_', b'-', prefix).map(|at| run.start + at + 1);
    for start in std::iter::once(run.start).filter(|_| !prefix.is_empty()).chain(starts) {
        let rest = &text[start..run.end];
        if pieces.last().is_some_and(|last| start < last.source.end) || !starts_like_text(rest) {
            continue;
        }
        let word = memchr::memchr3(b'/', b'_', b'-', rest).filter(|length| *length >= SHORTEST_PART);
        let mut lengths = (start > run.start).then_some(rest.len()).into_iter().chain(word);
        let Some((length, mut plain)) = lengths.find_map(|length| Some((length, decode(&rest[..length])?))) else {
            continue;
        };
        // Rules require a word boundary around a token, and `_` is not one.
        if text[..start].ends_with(b"_") {
            plain.insert(0, ' ');
        }
        if rest[length..].starts_with(b"_") {
            plain.push(' ');
        }
        pieces.push(Piece::new(start..start + length, plain));
    }
    pieces
}

/// Whether these lines may contain encoded text. A line within a wrapped block need not decode to text on its own.
pub(super) fn may_have_piece(lines: &[u8]) -> bool {
    candidates(lines).any(|run| {
        let is_at_break = || {
            let before = lines[..run.start].iter().rev().find(|byte| !matches!(byte, b' ' | b'\t'));
            before.is_none_or(|byte| *byte == b'\n') || run.end == lines.len() || next_line(lines, run.end).is_some()
        };
        let text = &lines[run.clone()];
        (run.len() >= MIN_WIDTH && is_at_break())
            || (starts_like_text(text) && decode(text).is_some())
            || !parts(lines, run).is_empty()
    })
}

/// The lines of the block that starts with `first`. All but the first and the last have the same width.
fn wrapped_lines(text: &[u8], first: Range<usize>) -> Vec<Range<usize>> {
    let mut last = first.clone();
    let mut lines = vec![first];
    let mut width = None;
    while text[last.end - 1] != b'=' && width.is_none_or(|width| last.len() == width) {
        let Some(start) = next_line(text, last.end) else { break };
        let line = start..run_end(text, start);
        let expected = *width.get_or_insert(line.len().max(last.len()));
        if line.is_empty() || line.len() > expected || expected < MIN_WIDTH {
            break;
        }
        lines.push(line.clone());
        last = line;
    }
    lines
}

/// Skips a line break, real or escaped, and the indentation after it.
fn next_line(text: &[u8], end: usize) -> Option<usize> {
    let breaks: [&[u8]; 5] = [b"\n", b"\r\n", b"\\n", b"\\r\\n", b"\\\n"];
    let start = end + breaks.iter().find(|line_break| text[end..].starts_with(line_break))?.len();
    Some(start + text[start..].iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count())
}

/// Decodes a wrapped block, and maps each line to its part of the decoded text.
fn decode_block(text: &[u8], lines: &[Range<usize>]) -> Option<Vec<Piece>> {
    let encoded: Vec<u8> = lines.iter().flat_map(|line| &text[line.clone()]).copied().collect();
    let plain = decode(&encoded)?;
    let total = encoded.iter().filter(|byte| **byte != b'=').count();
    let mut consumed = 0;
    let mut start = 0;
    let piece = |(index, line): (usize, &Range<usize>)| {
        consumed += line.len();
        let share = (plain.len() * consumed).div_ceil(total).min(plain.len());
        let end = (share..plain.len()).find(|end| plain.is_char_boundary(*end)).unwrap_or(plain.len());
        let text = plain[std::mem::replace(&mut start, end)..end].to_owned();
        Piece { continues: index > 0, ..Piece::new(line.clone(), text) }
    };
    Some(lines.iter().enumerate().map(piece).collect())
}

const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_allow_trailing_bits(true)
    .with_decode_padding_mode(DecodePaddingMode::Indifferent);
static ENGINES: [GeneralPurpose; 2] = [GeneralPurpose::new(&STANDARD, CONFIG), GeneralPurpose::new(&URL_SAFE, CONFIG)];

/// Removes `0x`, or the `x` of PostgreSQL's `\x`.
fn without_hex_prefix(run: &[u8]) -> &[u8] {
    run.strip_prefix(b"0x").or_else(|| run.strip_prefix(b"x")).unwrap_or(run)
}

fn hex_digits(run: &[u8]) -> Option<&str> {
    let digits = without_hex_prefix(run);
    std::str::from_utf8(digits).ok().filter(|_| digits.iter().all(u8::is_ascii_hexdigit))
}

/// A quick test of the first decoded bytes, which rejects most identifiers and hashes.
fn starts_like_text(run: &[u8]) -> bool {
    let bits = run[..SHORTEST].iter().fold(0u128, |bits, letter| bits << 6 | u128::from(VALUES[usize::from(*letter)]));
    let digits = without_hex_prefix(run);
    let mut bytes = [0; SHORTEST];
    let bytes = &mut bytes[..SHORTEST.min(digits.len() / 2)];
    may_start_text(&bits.to_be_bytes()[4..])
        || (hex::decode_to_slice(&digits[..2 * bytes.len()], bytes).is_ok() && may_start_text(bytes))
}

fn may_start_text(bytes: &[u8]) -> bool {
    // A tar file starts with a name that is padded with zeros.
    let name = &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(bytes.len(), |last| last + 1)];
    (may_be_text(name) && is_text(name)) || is_utf16(bytes) || archive::is_packed(bytes)
}

/// A condition of [`is_text`] that needs no branch per byte: few bytes are outside ASCII, or they follow each other as in UTF-8.
fn may_be_text(bytes: &[u8]) -> bool {
    let (high, second) = bytes.iter().fold((0u32, 0u32), |(high, second), byte| {
        (high << 1 | u32::from(byte >> 7), second << 1 | u32::from(byte >> 6 & 1))
    });
    let continuations = high & !second;
    let misplaced = (high & second) >> 1 & !continuations | continuations & !(high >> 1);
    misplaced == 0 || high.count_ones() as usize * 6 <= bytes.len()
}

fn decode(run: &[u8]) -> Option<String> {
    let hex = hex_digits(run).and_then(from_hex).and_then(into_text);
    // A single letter after the last complete group encodes nothing.
    let run = &run[..run.len() - usize::from(run.len() % 4 == 1)];
    hex.or_else(|| into_text(ENGINES.iter().find_map(|engine| engine.decode(run).ok())?))
}

fn into_text(bytes: Vec<u8>) -> Option<String> {
    if archive::is_packed(&bytes) {
        let content = archive::unpack_small(&bytes);
        if !content.is_empty() {
            return Some(text::readable(&content).into_owned());
        }
    }
    if is_utf16(&bytes) {
        return Some(encoding_rs::UTF_16LE.decode(&bytes).0.into_owned());
    }
    is_text(&bytes)
        .then(|| String::from_utf8(bytes).unwrap_or_else(|error| text::readable(error.as_bytes()).into_owned()))
}

fn is_control(byte: u8) -> bool {
    byte < b'\t' || byte == 0x7f
}

/// UTF-8, which may be cut off, or mostly ASCII in a legacy code page.
fn is_text(bytes: &[u8]) -> bool {
    let is_utf8 = || std::str::from_utf8(bytes).err().is_none_or(|error| error.error_len().is_none());
    let is_legacy =
        || bytes.iter().filter(|byte| !matches!(byte, b'\t' | b'\n' | b'\r' | b' '..=b'~')).count() * 6 <= bytes.len();
    !bytes.iter().any(|byte| is_control(*byte)) && (is_utf8() || is_legacy())
}

/// Mostly Latin UTF-16LE, as in PowerShell's encoded commands.
fn is_utf16(bytes: &[u8]) -> bool {
    let (pairs, _) = bytes.as_chunks();
    let latin = pairs.iter().filter(|&&[low, high]| high == 0 && !is_control(low)).count();
    latin * 5 >= bytes.len() * 2
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::BASE64_STANDARD;

    #[test]
    fn each_run_is_found_wherever_it_begins() {
        let run = BASE64_STANDARD.encode("token: tok_0");
        for before in 0..40 {
            for filler in [".,-()", "[]{};", "word an", "éß", "a1b2c3d "] {
                let start: String = filler.chars().cycle().take(before).chain([' ']).collect();
                let text = format!("{start}{run} and \"{run}\"");
                let found: Vec<_> = pieces(text.as_bytes()).0.iter().map(|piece| piece.source.start).collect();
                assert_eq!(found, [start.len(), start.len() + run.len() + 6], "{text}");
            }
        }
    }

    #[test]
    fn the_quick_test_accepts_all_text() {
        let letters = [b'a', b'1', 0x80, 0xa9, 0xc3, 0xe2, 0xf0, 0x9f];
        for number in 0..letters.len().pow(6) {
            let bytes: [u8; 6] = std::array::from_fn(|place| letters[number >> (3 * place) & 7]);
            assert!(!is_text(&bytes) || may_be_text(&bytes), "{bytes:x?}");
        }
        assert!(!may_be_text(b"a\xc3a\xc3aa"));
    }

    #[test]
    fn a_run_starts_after_any_byte_that_is_not_base64() {
        for byte in 0..=255u8 {
            for before in 0..SHORTEST {
                for length in [SHORTEST - 1, SHORTEST, SHORTEST + 5] {
                    let text = [vec![b'a'; before], vec![byte], vec![b'b'; length]].concat();
                    let start = if is_base64(byte) { 0 } else { before + 1 };
                    let expected = (text.len() - start >= SHORTEST).then_some(start..text.len());
                    assert_eq!(candidates(&text).next(), expected, "byte {byte} after {before} letters");
                }
            }
        }
    }
}
