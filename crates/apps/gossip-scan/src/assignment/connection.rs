//! Passwords in URLs and in the connection strings of database drivers.

use super::cursor::{Cursor, is_name_byte, line_before};
use super::{Assignment, Syntax};
use std::ops::Range;

pub(super) const KEYWORDS: [&str; 3] = ["://", "@tcp(", ":thin:"];

/// Parses the password next to one of [`KEYWORDS`].
pub(super) fn password(text: &[u8], keyword: Range<usize>) -> Option<Assignment> {
    match text[keyword.clone()] {
        [b':', b'/', b'/'] => url_password(text, keyword),
        [b'@', ..] => data_source_password(text, keyword),
        _ => oracle_password(text, keyword),
    }
}

/// Parses `user:password@` after the `://` of a URL.
fn url_password(text: &[u8], separator: Range<usize>) -> Option<Assignment> {
    let is_userinfo = |byte: u8| byte > b' ' && !b"/\"'`<>\\".contains(&byte);
    let mut cursor = Cursor::new(text, separator.end);
    if !cursor.skip(100, |byte| is_userinfo(byte) && byte != b':').take(":") {
        return None;
    }
    let start = cursor.at;
    let end = start + memchr::memrchr(b'@', &text[start..cursor.skip(400, is_userinfo).at])?;
    let scheme = text[..separator.start].iter().rev().take(20).take_while(|byte| byte.is_ascii_alphanumeric()).count();
    let name = separator.start - scheme..separator.end;
    (end > start).then_some(Assignment { name, value: start..end, syntax: Syntax::Url, is_quoted: false, first: None })
}

/// Parses `user:password` before the `@tcp` of a data source name of Go's MySQL driver.
fn data_source_password(text: &[u8], protocol: Range<usize>) -> Option<Assignment> {
    let word = line_before(text, protocol.start).rsplit(|byte| *byte <= b' ' || b"\"'`".contains(byte)).next()?;
    let after_scheme = memchr::memmem::find(word, b"://").map_or(word, |at| &word[at + 3..]);
    let length = after_scheme.len() - memchr::memchr(b':', after_scheme)? - 1;
    let value = protocol.start - length..protocol.start;
    (length > 0).then_some(Assignment { name: protocol, value, syntax: Syntax::Url, is_quoted: false, first: None })
}

/// Parses `user/password@` after the `:thin:` of Oracle's JDBC URL.
fn oracle_password(text: &[u8], driver: Range<usize>) -> Option<Assignment> {
    let mut cursor = Cursor::new(text, driver.end);
    let start = cursor.skip(100, is_name_byte).take("/").then_some(cursor.at)?;
    let end = cursor.skip(200, |byte| byte > b' ' && byte != b'@').at;
    (end > start && cursor.take("@")).then_some(Assignment {
        name: driver,
        value: start..end,
        syntax: Syntax::Url,
        is_quoted: false,
        first: None,
    })
}
