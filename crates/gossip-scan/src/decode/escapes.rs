//! Finds escape sequences of ASCII characters: `%41`, `\x41`, `\u0041`, `\u{41}`, `\U00000041`, `\/` and `\n`.

use super::Piece;

/// The length of the longest escape sequence.
pub(super) const MAX_LENGTH: usize = 10;

pub(super) fn pieces(text: &str) -> Vec<Piece> {
    let bytes = text.as_bytes();
    let mut pieces = Vec::new();
    let mut end = 0;
    for start in memchr::memchr2_iter(b'%', b'\\', bytes) {
        let Some((length, character)) = parse(&bytes[start..]).filter(|_| start >= end) else { continue };
        end = start + length;
        // A decoded line break would separate a secret from the allowlist comment on its line.
        let character = if character.is_ascii_control() { ' ' } else { char::from(character) };
        pieces.push(Piece::new(start..end, character.into()));
    }
    pieces
}

/// The length of the escape sequence at the start of `text`, and its character.
fn parse(text: &[u8]) -> Option<(usize, u8)> {
    let (digits, length) = match text {
        [b'%', ..] => (1..3, 3),
        [b'\\', b'x', ..] => (2..4, 4),
        [b'\\', b'u', b'{', rest @ ..] => {
            let count = rest.iter().take(7).position(|byte| *byte == b'}')?;
            (3..3 + count, count + 4)
        }
        [b'\\', b'u', ..] => (2..6, 6),
        [b'\\', b'U', ..] => (2..10, 10),
        [b'\\', b'/', ..] => return Some((2, b'/')),
        // These escapes matter only if their letter would merge with the next word.
        [b'\\', b'n' | b'r' | b't', next, ..] if next.is_ascii_alphanumeric() => return Some((2, b' ')),
        _ => return None,
    };
    let digit = |code: u32, byte: &u8| Some(code << 4 | char::from(*byte).to_digit(16)?);
    let code = text.get(digits)?.iter().try_fold(0, digit)?;
    u8::try_from(code).ok().filter(u8::is_ascii).map(|character| (length, character))
}
