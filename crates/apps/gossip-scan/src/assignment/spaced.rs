//! Values that are separated from their names only by whitespace or by words: in options, directives, SQL and prose.

use super::cursor::{Cursor, Value, line_before};
use super::{Syntax, command};
use std::ops::Range;

/// Words that may stand between a name and its value.
const FILLERS: [&str; 5] = ["is ", "was ", "to ", "0 ", "--plaintext "];
/// How many bytes of a sentence may separate a name from the colon before its value.
const MAX_PHRASE: usize = 60;
const MAX_ATTRIBUTES: usize = 200;
/// Shorter words with digits are mostly types, such as `uint64`.
const MIN_PROSE_VALUE: usize = 8;

/// Parses the argument after a command-line option, unless it is another option.
pub(super) fn flag_value(mut cursor: Cursor<'_>) -> Option<(Syntax, Value)> {
    let value = cursor.word().filter(|value| value.is_quoted || cursor.text[value.range.start] != b'-');
    Some((Syntax::Flag, value?))
}

/// Parses `Bearer value` and `IDENTIFIED BY 'value'`.
pub(super) fn after_keyword(mut cursor: Cursor<'_>, name: &Range<usize>) -> Option<(Syntax, Value)> {
    let is = |word: &str| cursor.text[name.clone()].eq_ignore_ascii_case(word.as_bytes());
    if is("bearer") || is("basic") {
        return Some((Syntax::Header, cursor.bare(false)?));
    }
    is("identified").then_some(())?;
    if cursor.take("with ") {
        cursor.skip(40, |byte| byte > b' ').blanks();
    }
    cursor.take("by ").then_some(())?;
    Some((Syntax::Sql, cursor.blanks().word()?))
}

/// Parses the value after a name and its trailing blanks.
pub(super) fn value(mut cursor: Cursor<'_>, name: &Range<usize>) -> Option<(Syntax, Value)> {
    let text = cursor.text;
    if text[name.start] == b'-' {
        if cursor.take("\\") {
            cursor.whitespace();
        }
        // `--no-password` takes no value.
        return flag_value(cursor).filter(|_| !text[name.start..].starts_with(b"--no-"));
    }
    if cursor.rest().starts_with(b"--")
        && let Some(value) = command::stored_value(Cursor::new(text, cursor.at - 1))
    {
        return Some((Syntax::Record, value));
    }
    // In SQL, ``KEY `name` (column)`` declares an index.
    let mut index = cursor;
    if index.peek() == Some(b'`') && index.quoted().is_some() && index.blanks().take("(") {
        return None;
    }
    if let Some(value) = cursor.quoted() {
        return Some((Syntax::Space, value));
    }
    let before = line_before(text, name.start).trim_ascii();
    if is_start_tag(before) {
        cursor.skip(MAX_ATTRIBUTES, |byte| byte != b'>').take(">").then_some(())?;
        return Some((Syntax::Element, cursor.element_text()?));
    }
    let is_directive = matches!(before, b"" | b"ENV" | b"set" | b"setx" | b"\\set" | b"setenv" | b"SetEnv");
    let mut directive = cursor;
    match is_directive.then(|| directive.bare(true)).flatten().filter(|value| value.is_alone_on_line(text)) {
        Some(value) => Some((Syntax::Space, value)),
        // A module's path is followed by its version.
        None if before.ends_with(b"/") => None,
        None => Some((Syntax::Prose, next_word(cursor).or_else(|| after_phrase(cursor, name))?)),
    }
}

/// Whether the text before a name ends with `<` or `<namespace:`.
fn is_start_tag(before: &[u8]) -> bool {
    let last = match before.strip_suffix(b":") {
        Some(namespace) => namespace.iter().rfind(|byte| !byte.is_ascii_alphanumeric()),
        None => before.last(),
    };
    last == Some(&b'<')
}

/// Parses `value` or `is value`. Any word may follow a name in prose, so the value must mix letters and digits,
/// or often change case.
fn next_word(mut cursor: Cursor<'_>) -> Option<Value> {
    cursor.take_any(&FILLERS);
    let mut value = cursor.word()?;
    if !value.is_quoted && cursor.text[value.range.end - 1] == b'.' {
        value.range.end -= 1;
    }
    let word = &cursor.text[value.range.clone()];
    let has_digit = word.iter().any(u8::is_ascii_digit) && word.iter().any(u8::is_ascii_alphabetic);
    let humps = word.windows(2).filter(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase()).count();
    let is_mixed = has_digit || (humps >= 2 && humps * 6 > word.len());
    let is_setting = word.split(|byte| *byte == b'=').nth(1).is_some_and(|rest| !rest.is_empty());
    (word.len() >= MIN_PROSE_VALUE && is_mixed && !is_setting).then_some(value)
}

/// Parses the end of `the password for root is: value`.
fn after_phrase(mut cursor: Cursor<'_>, name: &Range<usize>) -> Option<Value> {
    cursor.text[name.clone()].eq_ignore_ascii_case(b"password").then_some(())?;
    cursor.take_any(&["for ", "is", "to ", "of "])?;
    cursor.skip(MAX_PHRASE, |byte| byte.is_ascii_alphanumeric() || b" @'_-".contains(&byte)).take(":").then_some(())?;
    cursor.peek().filter(u8::is_ascii_whitespace)?;
    next_word(*cursor.whitespace()).filter(|value| value.is_quoted || value.is_alone_on_line(cursor.text))
}
