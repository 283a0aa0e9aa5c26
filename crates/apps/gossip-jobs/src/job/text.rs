//! Decodes a file that must be text.

use encoding_rs::{DecoderResult, Encoding, UTF_8, WINDOWS_1252};

use super::list;

/// The characters beyond ASCII that are common in Western European text.
const WESTERN: &str = "àáâãäåæçèéêëíîïñòóôõöøùúûüßÀÁÂÄÅÆÇÈÉÊÍÑÓÖØÚÜ€£°µ²§«»–—‘’“”…×\u{a0}";

#[derive(Debug)]
pub(super) enum Undecodable {
    /// Another encoding may work.
    Encoding(String),
    Other(String),
}

impl Undecodable {
    /// `remedy` says what to do about a wrong encoding.
    pub(super) fn describe(self, remedy: &str) -> String {
        match self {
            Undecodable::Encoding(cause) => format!("{cause}; {remedy}"),
            Undecodable::Other(message) => message,
        }
    }
}

/// A byte order mark takes precedence over `encoding`, whose default is UTF-8. The text has no NUL.
pub(super) fn decode(bytes: Vec<u8>, encoding: Option<&'static Encoding>) -> Result<String, Undecodable> {
    if list::is_packed(&bytes) || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        let message = "the file is a workbook, compressed or an archive; save it as CSV, or unpack it";
        return Err(Undecodable::Other(message.into()));
    }
    let encoding = encoding.filter(|_| Encoding::for_bom(&bytes).is_none()).unwrap_or(UTF_8);
    let bytes = list::from_utf16(bytes).map_err(Undecodable::Other)?;
    let mut decoder = encoding.new_decoder_with_bom_removal();
    let mut text = String::with_capacity(decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or(0));
    let (result, _) = decoder.decode_to_string_without_replacement(&bytes, &mut text, true);
    let line_after = |text: &str| line_breaks(text.as_bytes()) + 1;
    match text.find('\0') {
        _ if result != DecoderResult::InputEmpty && list::is_binary(&bytes) => {
            Err(Undecodable::Other("the file is binary; save the items as text".into()))
        }
        Some(0 | 1) => Err(Undecodable::Encoding("the file looks like UTF-16 without a byte order mark".into())),
        Some(at) => Err(Undecodable::Other(format!("line {} has a NUL character", line_after(&text[..at])))),
        None if result == DecoderResult::InputEmpty => Ok(text),
        None => Err(Undecodable::Encoding(format!("line {} is not valid {}", line_after(&text), encoding.name()))),
    }
}

/// Whether the bytes look like Western European text in Windows-1252. Other scripts have longer runs of bytes beyond
/// ASCII, or rarer ones.
pub(super) fn is_western(bytes: &[u8]) -> bool {
    let is_common = |run: &[u8]| {
        run.len() <= 2
            && std::str::from_utf8(run).is_err()
            && WINDOWS_1252.decode_without_bom_handling(run).0.chars().all(|c| WESTERN.contains(c))
    };
    !bytes.is_ascii() && !bytes.contains(&0) && bytes.split(u8::is_ascii).filter(|run| !run.is_empty()).all(is_common)
}

/// Counts LF, CRLF and CR.
pub(super) fn line_breaks(text: &[u8]) -> u64 {
    let is_break = |at: &usize| text[*at] == b'\n' || (text[*at] == b'\r' && text.get(at + 1) != Some(&b'\n'));
    (0..text.len()).filter(is_break).count() as u64
}
