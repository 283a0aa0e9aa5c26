//! Decodes a file that must be text.

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16LE};

use super::list;

const REMEDY: &str = "save the file as UTF-8, or name its encoding with --encoding, such as windows-1252";

pub(super) const UNMARKED_UTF_16: &str =
    "the file looks like UTF-16 without a byte order mark; save it as UTF-8, or use --encoding utf-16le";

pub(super) const BINARY: &str = "the file is binary; save the items as text";

/// A byte order mark takes precedence over `encoding`, whose default is UTF-8.
pub(super) fn decode(bytes: &[u8], encoding: Option<&'static Encoding>) -> Result<String, String> {
    let mut decoder = encoding.unwrap_or(UTF_8).new_decoder();
    let mut text = String::with_capacity(decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or(0));
    let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, true);
    match result {
        DecoderResult::InputEmpty if is_false_utf_16(bytes) => {
            Err("the file is not valid UTF-16; save it as UTF-8".into())
        }
        DecoderResult::InputEmpty => Ok(text),
        _ if Encoding::for_bom(bytes).is_none() && list::is_binary(bytes) => Err(BINARY.into()),
        _ => Err(format!("line {} is not valid {}; {REMEDY}", line_after(&text), decoder.encoding().name())),
    }
}

/// Like [`decode`], for a format that has no NUL.
pub(super) fn decode_rows(bytes: &[u8], encoding: Option<&'static Encoding>) -> Result<String, String> {
    let text = decode(bytes, encoding)?;
    match text.find('\0') {
        Some(0 | 1) => Err(UNMARKED_UTF_16.into()),
        Some(at) => Err(format!("line {} has a NUL character", line_after(&text[..at]))),
        None => Ok(text),
    }
}

/// Whether a byte order mark of UTF-16 starts UTF-32, or a file to which 8-bit lines were appended.
/// Both would decode without an error, as unrelated characters.
fn is_false_utf_16(bytes: &[u8]) -> bool {
    let Some((encoding, mark_length)) = Encoding::for_bom(bytes).filter(|(encoding, _)| *encoding != UTF_8) else {
        return false;
    };
    let (pairs, _) = bytes[mark_length..].as_chunks();
    let unit = if encoding == UTF_16LE { u16::from_le_bytes } else { u16::from_be_bytes };
    let is_text = |byte: &u8| *byte >= b' ' || b"\t\r\n".contains(byte);
    let has_8_bit_line = pairs.split(|pair| unit(*pair) == u16::from(b'\n')).skip(1).any(|line| {
        let length = line.iter().take_while(|pair| pair.iter().all(is_text) && unit(**pair) != 0xfeff).count();
        let text = line[..length].as_flattened();
        let valid = text.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        valid.as_bytes().as_chunks::<2>().0.iter().any(|pair| pair[1] == b'\n')
    });
    pairs.first() == Some(&[0, 0]) || bytes.ends_with(b"\r\n") || has_8_bit_line
}

fn line_after(text: &str) -> u64 {
    line_breaks(text.as_bytes()) + 1
}

/// Counts LF, CRLF and CR.
pub(super) fn line_breaks(text: &[u8]) -> u64 {
    let is_break = |at: &usize| text[*at] == b'\n' || (text[*at] == b'\r' && text.get(at + 1) != Some(&b'\n'));
    (0..text.len()).filter(is_break).count() as u64
}
