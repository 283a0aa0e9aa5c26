//! Formats scanned text for display. Control characters are escaped, so a terminal does not interpret them.

use crate::item::{Found, Key};
use serde::Serialize;
use std::borrow::Cow;
use std::fmt::Write;

/// Whether a character could move the cursor, change colours, or change the text direction.
pub(super) fn is_active(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// A path as text. Invalid UTF-8 is escaped as `\xff`, so that different names stay distinct.
pub fn path(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => {
            let mut text = String::new();
            for chunk in bytes.utf8_chunks() {
                text.push_str(chunk.valid());
                chunk.invalid().iter().for_each(|byte| _ = write!(text, "\\x{byte:02x}"));
            }
            Cow::Owned(text)
        }
    }
}

/// A finding's path, including its member in an archive.
pub fn place<'a>(file: &'a Key, found: &Found) -> Cow<'a, str> {
    let outer = path(&file.0);
    found.member.as_ref().map_or(outer.clone(), |member| format!("{outer}!{member}").into())
}

/// A finding's file and position, and its commit if it has one.
pub(super) fn location(file: &Key, found: &Found) -> String {
    let mut text = place(file, found).into_owned();
    if found.start_line > 0 {
        _ = write!(text, ":{}:{}", found.start_line, found.start_column);
    }
    if let Some(commit) = &found.commit {
        _ = write!(text, " in {:.12} ({}, {})", commit.id, commit.author, commit.date);
    }
    text
}

/// The length of `scheme://host` at the start of a name, or 0 for a local path.
pub(super) fn origin_length(name: &[u8]) -> usize {
    let scheme = name.iter().take_while(|byte| byte.is_ascii_alphanumeric() || **byte == b'+').count();
    let rest = name[scheme..].strip_prefix(b"://").filter(|_| scheme > 0);
    rest.map_or(0, |rest| scheme + 3 + memchr::memchr(b'/', rest).unwrap_or(rest.len()))
}

/// Text for a terminal, on one line.
pub fn plain(text: &str) -> Cow<'_, str> {
    if !text.contains(is_active) {
        return Cow::Borrowed(text);
    }
    let mut plain = String::new();
    for character in text.chars() {
        if is_active(character) {
            plain.extend(character.escape_default());
        } else {
            plain.push(character);
        }
    }
    Cow::Owned(plain)
}

/// JSON on one line. Control characters are escaped.
pub fn json(value: &impl Serialize) -> serde_json::Result<String> {
    let json = serde_json::to_string(value)?;
    if !json.contains(is_active) {
        return Ok(json);
    }
    let mut plain = String::new();
    for character in json.chars() {
        if is_active(character) {
            character.encode_utf16(&mut [0; 2]).iter().for_each(|unit| _ = write!(plain, "\\u{unit:04x}"));
        } else {
            plain.push(character);
        }
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(plain("a\u{1b}[31m\nb\u{9b}2J"), "a\\u{1b}[31m\\nb\\u{9b}2J");
        assert_eq!(plain("naïve.txt"), "naïve.txt");
        let text = "a\u{9b}\u{202e}\u{7f}\u{1b}é";
        let line = json(&text).expect("a string");
        assert!(!line.contains(is_active), "{line}");
        assert_eq!(serde_json::from_str::<String>(&line).expect("valid"), text);
        assert_eq!(path(b"na\xefve"), "na\\xefve");
    }
}
