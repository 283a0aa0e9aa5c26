//! Finds escape sequences of ASCII characters: `%41`, `\x41`, `\u0041`, `\u{41}`, `\U00000041`, `\/` and `\n`.
//! In quoted-printable text, also `=41` and soft line breaks.

use super::Piece;
use memchr::memmem::Finder;
use std::sync::LazyLock;

/// The length of the longest escape sequence.
pub(super) const MAX_LENGTH: usize = 10;

/// Whether a text has a header that declares this encoding. Elsewhere, `=41` is an ordinary assignment.
pub(super) fn is_quoted_printable(text: &str) -> bool {
    static ENDINGS: LazyLock<[Finder<'static>; 2]> = LazyLock::new(|| ["rintable", "RINTABLE"].map(Finder::new));
    let bytes = text.as_bytes();
    let mut found = ENDINGS.iter().flat_map(|ending| ending.find_iter(bytes));
    found.any(|at| bytes[at.saturating_sub(8)..at].eq_ignore_ascii_case(b"quoted-p"))
}

pub(super) fn pieces(text: &str, is_quoted_printable: bool) -> Vec<Piece> {
    let bytes = text.as_bytes();
    let mut pieces = Vec::new();
    let mut end = 0;
    for start in memchr::memchr3_iter(b'%', b'\\', if is_quoted_printable { b'=' } else { b'%' }, bytes) {
        if let Some(length) = soft_break(&bytes[start..]) {
            end = start + length;
            pieces.push(Piece::new(start..end, String::new()));
            continue;
        }
        let Some((length, character)) = parse(&bytes[start..]).filter(|_| start >= end) else { continue };
        end = start + length;
        // A decoded line break would separate a secret from the allowlist comment on its line.
        let character = if character.is_ascii_control() { ' ' } else { char::from(character) };
        pieces.push(Piece::new(start..end, character.into()));
    }
    pieces
}

/// The length of the soft line break at the start of `text`. A mail server may add blanks before the line end.
fn soft_break(text: &[u8]) -> Option<usize> {
    let blanks = text.strip_prefix(b"=")?.iter().take_while(|byte| b" \t\r".contains(byte)).count();
    (text.get(blanks + 1) == Some(&b'\n')).then_some(blanks + 2)
}

/// The length of the escape sequence at the start of `text`, and its character.
fn parse(text: &[u8]) -> Option<(usize, u8)> {
    let (digits, length) = match text {
        [b'%' | b'=', ..] => (1..3, 3),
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
