//! Decodes bytes to text: UTF-8, UTF-16 with or without a BOM, legacy code pages and binary files.
//!
//! A large file is read in overlapping parts, so that memory use is bounded.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use std::borrow::Cow;
use std::io::{self, Chain, Cursor, Read};
use std::ops::Range;

/// The number of bytes of new text in each part.
const PART: usize = 4 << 20;
/// The number of bytes by which consecutive parts overlap. A longer match may be missed at the boundary between two parts.
pub const OVERLAP: usize = 64 << 10;
/// Replaces a byte that is not valid UTF-8. Go's regexes also treat such a byte as one character.
const SUBSTITUTE: u8 = 0x1a;

/// A file's text, part by part.
#[derive(Debug)]
pub struct Parts<R: Read> {
    reader: DecodeReaderBytes<Chain<Cursor<Vec<u8>>, R>, Vec<u8>>,
    buffer: Vec<u8>,
    /// The buffer offset of the text that has not yet been assigned to a part.
    fresh: usize,
    masked: Vec<u8>,
    line: u64,
    column: u64,
    ended: bool,
    /// Whether lines end with CR alone. The first part decides it.
    has_cr_ends: bool,
    utf16: Option<&'static Encoding>,
}

/// One chunk of a file. Only findings that start within `own` are reported; the rest is context.
#[derive(Clone, Debug)]
pub struct Part<'a> {
    pub text: &'a str,
    /// The same text before invalid bytes were substituted. It has the same length.
    pub raw: &'a [u8],
    pub own: Range<usize>,
    /// The 1-based line on which `text` begins, and the number of characters before `text` on that line.
    pub line: u64,
    pub column: u64,
    /// The file's encoding, if it is UTF-16.
    pub utf16: Option<&'static Encoding>,
}

impl<'a> Part<'a> {
    /// Wraps a whole text as a single part.
    pub fn whole(text: &'a str) -> Self {
        Self { text, raw: text.as_bytes(), own: 0..text.len(), line: 1, column: 0, utf16: None }
    }
}

impl<R: Read> Parts<R> {
    /// Starts to read. `size` is a hint that saves memory for small files.
    pub fn new(mut reader: R, size: u64) -> io::Result<Self> {
        let mut head = Vec::with_capacity(512);
        reader.by_ref().take(512).read_to_end(&mut head)?;
        let encoding = utf16_without_bom(&head);
        let utf16 = Encoding::for_bom(&head).map(|(marked, _)| marked).or(encoding).filter(|found| *found != UTF_8);
        let reader = DecodeReaderBytesBuilder::new()
            .encoding(encoding)
            .bom_sniffing(true)
            .strip_bom(true)
            .utf8_passthru(true)
            .build_with_buffer(
                Cursor::new(head).chain(reader),
                vec![0; if encoding.is_some() { 64 << 10 } else { 8 << 10 }],
            )?;
        let capacity = usize::try_from(size).unwrap_or(usize::MAX).min(PART + 2 * OVERLAP) + 1;
        Ok(Self {
            reader,
            buffer: Vec::with_capacity(capacity),
            fresh: 0,
            masked: Vec::new(),
            line: 1,
            column: 0,
            ended: false,
            has_cr_ends: false,
            utf16,
        })
    }

    /// The next part, or `None` after the last one.
    pub fn next_part(&mut self) -> io::Result<Option<Part<'_>>> {
        if self.ended {
            return Ok(None);
        }
        let drop = self.fresh.saturating_sub(OVERLAP);
        let drop = (drop..self.fresh).find(|at| starts_character(self.buffer[*at])).unwrap_or(drop);
        self.discard(drop);
        let want = self.fresh + PART + OVERLAP;
        let missing = (want - self.buffer.len()) as u64;
        let got = self.reader.by_ref().take(missing).read_to_end(&mut self.buffer)?;
        self.ended = (got as u64) < missing;
        let start = self.fresh;
        self.has_cr_ends |= start == 0 && has_cr_line_ends(&self.buffer);
        if self.has_cr_ends {
            // The last byte may be the first half of a CRLF.
            for at in 0..self.buffer.len().saturating_sub(usize::from(!self.ended)) {
                if self.buffer[at] == b'\r' && self.buffer.get(at + 1) != Some(&b'\n') {
                    self.buffer[at] = b'\n';
                }
            }
        }
        // The text after `own` belongs to the next part.
        let end = if self.ended { self.buffer.len() } else { self.fresh + PART };
        self.fresh = end;
        let mut seen = self.buffer.len();
        if !self.ended {
            seen = (end..seen).rev().find(|at| starts_character(self.buffer[*at])).unwrap_or(seen);
        }
        let raw = &self.buffer[..seen];
        let text = as_text(raw, &mut self.masked);
        Ok(Some(Part { text, raw, own: start..end, line: self.line, column: self.column, utf16: self.utf16 }))
    }

    /// Discards the start of the buffer, and advances the line and column.
    fn discard(&mut self, bytes: usize) {
        let passed = &self.buffer[..bytes];
        self.line += memchr::memchr_iter(b'\n', passed).count() as u64;
        self.column = match memchr::memrchr(b'\n', passed) {
            Some(at) => characters(&passed[at + 1..]),
            None => self.column + characters(passed),
        };
        self.buffer.drain(..bytes);
        self.fresh -= bytes;
    }
}

/// Whether most lines of a text end with CR alone. In other files a CR starts no line, as in git and gitleaks.
pub(crate) fn has_cr_line_ends(text: &[u8]) -> bool {
    let count = |byte| memchr::memchr_iter(byte, text).count();
    let returns = count(b'\r');
    returns > 0 && returns > count(b'\n') && memchr::memchr(0, text).is_none()
}

/// The number of characters in UTF-8 text.
pub(crate) fn characters(text: &[u8]) -> u64 {
    text.iter().filter(|byte| starts_character(**byte)).count() as u64
}

fn starts_character(byte: u8) -> bool {
    byte & 0xc0 != 0x80
}

/// Detects UTF-16 without a BOM: in Latin text, every other byte is zero.
fn utf16_without_bom(head: &[u8]) -> Option<&'static Encoding> {
    let zeros = |from: usize| head.iter().skip(from).step_by(2).filter(|byte| **byte == 0).count();
    let even = zeros(0);
    let odd = zeros(1);
    let pairs = head.len() / 2;
    match (even, odd) {
        _ if pairs < 4 => None,
        (0, odd) if odd * 10 >= pairs * 7 => Some(UTF_16LE),
        (even, 0) if even * 10 >= pairs * 7 => Some(UTF_16BE),
        _ => None,
    }
}

/// Converts bytes to valid UTF-8 of the same length. Copies them only if some are invalid.
fn as_text<'a>(raw: &'a [u8], masked: &'a mut Vec<u8>) -> &'a str {
    if let Ok(text) = std::str::from_utf8(raw) {
        return text;
    }
    masked.clear();
    masked.reserve_exact(raw.len());
    for chunk in raw.utf8_chunks() {
        masked.extend_from_slice(chunk.valid().as_bytes());
        masked.resize(masked.len() + chunk.invalid().len(), SUBSTITUTE);
    }
    std::str::from_utf8(masked).unwrap_or_default()
}

/// Text for display. Invalid UTF-8 is read as Windows-1252, which maps every byte.
pub fn readable(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => WINDOWS_1252.decode_without_bom_handling(bytes).0,
    }
}

/// Decodes a small file. Encodings other than Unicode are rejected, because a wrong guess would change its meaning.
pub fn whole(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    let unmarked = || (utf16_without_bom(bytes).unwrap_or(UTF_8), 0);
    let (encoding, mark_length) = Encoding::for_bom(bytes).unwrap_or_else(unmarked);
    let bytes = &bytes[mark_length..];
    if encoding != UTF_8 {
        return Ok(encoding.decode_without_bom_handling(bytes).0);
    }
    std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| {
        let line = memchr::memchr_iter(b'\n', &bytes[..error.valid_up_to()]).count() + 1;
        io::Error::new(io::ErrorKind::InvalidData, format!("line {line} is not valid UTF-8: save the file as UTF-8"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Vec<(String, Range<usize>, u64, u64)> {
        let mut parts = Parts::new(bytes, bytes.len() as u64).expect("memory");
        let mut all = Vec::new();
        while let Some(part) = parts.next_part().expect("memory") {
            assert_eq!(part.text.len(), part.raw.len());
            all.push((part.text.to_owned(), part.own, part.line, part.column));
        }
        all
    }

    #[test]
    fn each_encoding_gives_the_same_text() {
        let text = "name = \"Jürgen\"\r\nkey = ghp_x\r\n";
        let le: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let be: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for (bytes, mark) in
            [(&le, &[0xff, 0xfe][..]), (&be, &[0xfe, 0xff]), (&text.as_bytes().to_vec(), &[0xef, 0xbb, 0xbf])]
        {
            for marked in [[mark, bytes].concat(), bytes.clone()] {
                assert_eq!(read(&marked)[0].0, text, "{marked:?}");
                assert_eq!(whole(&marked).expect("Unicode"), text);
            }
        }
        assert_eq!(read(b"J\xfcrgen: ghp_x")[0].0, "J\u{1a}rgen: ghp_x");
        assert_eq!(readable(b"J\xfcrgen"), "Jürgen");
        assert!(whole(b"a\nJ\xfcrgen").expect_err("Windows-1252").to_string().starts_with("line 2 "));
        assert_eq!(read(b""), [(String::new(), 0..0, 1, 0)]);
    }

    #[test]
    fn parts_cover_the_file_once_with_correct_positions() {
        let lines: Vec<String> = (0..700_000).map(|number| format!("zeile {number} ü\n")).collect();
        let file = lines.concat();
        let parts = read(file.as_bytes());
        assert!(parts.len() > 2);
        let own: String = parts
            .iter()
            .map(|(text, own, ..)| String::from_utf8_lossy(&text.as_bytes()[own.clone()]).into_owned())
            .collect();
        assert_eq!(own.len(), file.len());
        for (text, _, line, column) in &parts[1..] {
            let number = usize::try_from(*line).expect("small") - 1;
            let rest: String = lines[number].chars().skip(usize::try_from(*column).expect("small")).collect();
            assert_eq!(rest, text.split_inclusive('\n').next().expect("text"));
        }
    }
}
