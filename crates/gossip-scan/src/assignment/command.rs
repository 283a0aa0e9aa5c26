//! Credentials that are identified by their position: in URLs, headers, SQL statements and command lines.

use super::cursor::{Cursor, Value, is_name_byte, line_before};
use super::{Assignment, Syntax};
use std::ops::Range;

/// How far an option may be from the name of its program.
const MAX_COMMAND: usize = 300;
/// Programs, and the option that takes their password.
const PASSWORD_FLAGS: [(&[&str], &str); 5] = [
    (&["sshpass"], " -p"),
    (&["login"], " -p "),
    (&["redis-cli"], " -a "),
    (&["sqlcmd"], " -P"),
    (&["ldapsearch", "ldapadd", "ldapmodify"], " -w "),
];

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

/// Parses `user:password` before the `@tcp` of a data source name of Go's MySQL driver.
pub(super) fn data_source_password(text: &[u8], protocol: Range<usize>) -> Option<Assignment> {
    let word = line_before(text, protocol.start).rsplit(|byte| *byte <= b' ' || b"\"'`".contains(byte)).next()?;
    let after_scheme = memchr::memmem::find(word, b"://").map_or(word, |at| &word[at + 3..]);
    let length = after_scheme.len() - memchr::memchr(b':', after_scheme)? - 1;
    let value = protocol.start - length..protocol.start;
    (length > 0).then_some(Assignment { name: protocol, value, syntax: Syntax::Url, is_quoted: false })
}

/// Parses `user/password@` after the `:thin:` of Oracle's JDBC URL.
pub(super) fn oracle_password(text: &[u8], driver: Range<usize>) -> Option<Assignment> {
    let mut cursor = Cursor::new(text, driver.end);
    let start = cursor.skip(100, is_name_byte).take("/").then_some(cursor.at)?;
    let end = cursor.skip(200, |byte| byte > b' ' && byte != b'@').at;
    (end > start && cursor.take("@")).then_some(Assignment {
        name: driver,
        value: start..end,
        syntax: Syntax::Url,
        is_quoted: false,
    })
}

/// Parses the credential that belongs to a keyword or to the name of a program.
pub(super) fn credential(text: &[u8], name: &Range<usize>) -> Option<(Syntax, Value)> {
    let word = &text[name.clone()];
    let is = |words: &[&str]| words.iter().any(|other| word.eq_ignore_ascii_case(other.as_bytes()));
    if is(&["chpasswd", "--password-stdin"]) {
        let mut value = piped(text, name.start)?;
        if is(&["chpasswd"]) {
            value.range.start += memchr::memchr(b':', &text[value.range.clone()])? + 1;
        }
        return Some((Syntax::Command, value));
    }
    let mut cursor = Cursor::new(text, name.end);
    if is(&["mysql", "mysqldump", "mysqladmin"]) && cursor.take("\",") {
        // The arguments are a JSON array, as in a container's health check.
        return Some((Syntax::Command, option(cursor, &["\"-p"])?.bare(false)?));
    }
    if !cursor.take(" ") {
        return None;
    }
    cursor.blanks();
    if is(&["bearer", "basic"]) {
        Some((Syntax::Header, cursor.bare(false)?))
    } else if is(&["identified"]) {
        if cursor.take("with ") {
            cursor.skip(40, |byte| byte > b' ').blanks();
        }
        cursor.take("by ").then_some(())?;
        Some((Syntax::Sql, cursor.blanks().quoted().or_else(|| cursor.bare(false))?))
    } else if is(&["mysql", "mysqldump", "mysqladmin"]) {
        // A word after a space is the database name, not the password.
        argument(option(Cursor::new(text, name.end), &[" -p"])?)
    } else if let Some((_, flag)) = PASSWORD_FLAGS.iter().find(|(programs, _)| is(programs)) {
        argument(*option(Cursor::new(text, name.end), &[flag])?.blanks())
    } else if is(&["ConvertTo-SecureString"]) {
        while cursor.take_any(&["-String ", "-AsPlainText ", "-Force "]).is_some() {}
        Some((Syntax::Command, cursor.quoted()?))
    } else if is(&["curl"]) {
        let mut option = option(Cursor::new(text, name.end), &[" -u ", " --user "])?;
        option.blanks().closing_quote();
        option.skip(100, |byte| byte > b' ' && byte != b':').take(":").then_some(())?;
        Some((Syntax::Command, option.bare(false)?))
    } else {
        None
    }
}

fn argument(mut cursor: Cursor<'_>) -> Option<(Syntax, Value)> {
    Some((Syntax::Command, cursor.quoted().or_else(|| cursor.bare(false))?))
}

/// Parses `echo value |` before the command that contains a position.
fn piped(text: &[u8], at: usize) -> Option<Value> {
    let before = line_before(text, at);
    let mut cursor = Cursor::new(&text[..at], at - before.len() + memchr::memmem::rfind(before, b"echo ")?);
    cursor.take_any(&["echo -n ", "echo "]);
    let value = cursor.blanks().quoted().or_else(|| cursor.bare(false))?;
    cursor.blanks().take("|").then_some(value)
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
