//! Credentials that are identified by their position: in URLs, headers, SQL statements and command lines.

use super::cursor::{Cursor, Value};
use super::{Assignment, Syntax};
use std::ops::Range;

/// How far an option may be from the name of its program.
const MAX_COMMAND: usize = 300;

/// Parses `user:password@` after the `://` of a URL.
pub(super) fn url_password(text: &[u8], separator: Range<usize>) -> Option<Assignment> {
    let is_userinfo = |byte: u8| byte > b' ' && !b"/\"'`<>\\".contains(&byte);
    let mut cursor = Cursor::new(text, separator.end);
    if !cursor.skip(100, |byte| is_userinfo(byte) && byte != b':').take(":") {
        return None;
    }
    let start = cursor.at;
    let end = start + memchr::memrchr(b'@', &text[start..cursor.skip(400, is_userinfo).at])?;
    let scheme = text[..separator.start].iter().rev().take(20).take_while(|byte| byte.is_ascii_alphanumeric()).count();
    let name = separator.start - scheme..separator.end;
    (end > start).then_some(Assignment { name, value: start..end, syntax: Syntax::Url, is_quoted: false })
}

/// Parses the credential that follows a keyword or the name of a program.
pub(super) fn credential(text: &[u8], name: &Range<usize>) -> Option<(Syntax, Value)> {
    let mut cursor = Cursor::new(text, name.end);
    if !cursor.take(" ") {
        return None;
    }
    let word = &text[name.clone()];
    let is = |words: &[&str]| words.iter().any(|other| word.eq_ignore_ascii_case(other.as_bytes()));
    cursor.blanks();
    if is(&["bearer", "basic"]) {
        Some((Syntax::Header, cursor.bare(false)?))
    } else if is(&["identified"]) {
        if cursor.take("with ") {
            cursor.skip(40, |byte| byte > b' ').blanks();
        }
        cursor.take("by ").then_some(())?;
        Some((Syntax::Sql, cursor.blanks().quoted().or_else(|| cursor.bare(false))?))
    } else if is(&["mysql", "mysqldump", "mysqladmin", "sshpass"]) {
        let mut option = option(Cursor::new(text, name.end), &[" -p"])?;
        // For the MySQL programs, a word after a space is the database name, not the password.
        if is(&["sshpass"]) {
            option.blanks();
        }
        Some((Syntax::Flag, option.quoted().or_else(|| option.bare(false))?))
    } else if is(&["curl"]) {
        let mut option = option(Cursor::new(text, name.end), &[" -u ", " --user "])?;
        option.blanks().closing_quote();
        option.skip(100, |byte| byte > b' ' && byte != b':').take(":").then_some(())?;
        Some((Syntax::Flag, option.bare(false)?))
    } else {
        None
    }
}

/// The position after the first of `options` in the current command.
fn option<'a>(mut cursor: Cursor<'a>, options: &[&str]) -> Option<Cursor<'a>> {
    for _ in 0..MAX_COMMAND {
        if let Some(option) = options.iter().find(|option| cursor.rest().starts_with(option.as_bytes())) {
            return Some(Cursor::new(cursor.text, cursor.at + option.len()));
        }
        if cursor.take_any(&["\\\n", "\\\r\n"]).is_none() {
            cursor.next().filter(|byte| !b"\n|;".contains(byte))?;
        }
    }
    None
}
