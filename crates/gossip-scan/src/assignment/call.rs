//! Credentials in source code that are not a string next to a name: positional arguments and arrays of bytes.

use super::cursor::{Cursor, Value, is_name_byte};
use std::ops::{Range, RangeInclusive};

/// The end of a function's name, and the number of arguments before the credential.
const FUNCTIONS: [(&str, usize); 15] = [
    ("login", 1),
    ("auth", 1),
    ("authenticate", 1),
    ("credential", 1),
    ("credentials", 1),
    ("getconnection", 2),
    ("mysql_connect", 2),
    ("mysqli_connect", 2),
    ("mysqli", 2),
    ("pdo", 2),
    ("mysqldb.connect", 2),
    ("jwt.sign", 1),
    ("jwt.verify", 1),
    ("jwt.encode", 1),
    ("jwt.decode", 1),
];
const MAX_ARGUMENT: usize = 200;
/// The sizes of keys, in bytes.
const KEY_SIZES: RangeInclusive<usize> = 16..=64;
const MAX_ARRAY: usize = 1000;

/// Parses the credential in `login("user", "value")` or `auth=("user", "value")`.
pub(super) fn argument(text: &[u8], name: &Range<usize>) -> Option<Value> {
    let mut cursor = Cursor::new(text, name.end);
    if cursor.blanks().take("=") {
        cursor.blanks();
    }
    cursor.take("(").then_some(())?;
    let is_called = |end: &str| name.len() >= end.len() && Cursor::new(text, name.end - end.len()).take(end);
    let (_, position) = FUNCTIONS.iter().find(|(end, _)| is_called(end))?;
    let mut first = cursor;
    let token =
        first.whitespace().quoted().filter(|first| !text[first.range.clone()].iter().any(|byte| b"@:".contains(byte)));
    for _ in 0..*position {
        skip_argument(&mut cursor)?;
    }
    let value = cursor.whitespace().quoted()?;
    // In `auth("token", "type")`, the credential is the first argument, which is much longer.
    (*position > 1 || token.is_none_or(|token| token.range.len() <= 2 * value.range.len())).then_some(value)
}

/// Consumes an argument and the comma after it.
fn skip_argument(cursor: &mut Cursor<'_>) -> Option<()> {
    let limit = cursor.at + MAX_ARGUMENT;
    let mut depth = 0usize;
    while cursor.at < limit {
        if matches!(cursor.peek()?, b'"' | b'\'' | b'`') {
            cursor.quoted()?;
            continue;
        }
        match cursor.next()? {
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => depth = depth.checked_sub(1)?,
            b',' if depth == 0 => return Some(()),
            _ => {}
        }
    }
    None
}

/// Parses an array of the size of a key, after its type or constructor: `new byte[] {0x1f, 200, ...}`.
pub(super) fn byte_array(mut cursor: Cursor<'_>) -> Option<Value> {
    if cursor.take("[u8;") {
        cursor.skip(20, |byte| byte != b'=' && byte != b'\n').take("=");
    }
    cursor.whitespace().take("new ");
    // Each round consumes a part of the constructor, such as `Buffer.from(` or `[`.
    for _ in 0..3 {
        cursor.skip(40, |byte| is_name_byte(byte) || b"]&!:".contains(&byte)).whitespace();
        cursor.next().filter(|byte| b"([{".contains(byte))?;
        let start = cursor.whitespace().at;
        let rest = &cursor.rest()[..cursor.rest().len().min(MAX_ARRAY)];
        let length = rest.iter().take_while(|byte| byte.is_ascii_hexdigit() || b"xX, \t\r\n".contains(byte)).count();
        let list = rest[..length].trim_ascii_end();
        let list = list.strip_suffix(b",").unwrap_or(list);
        let is_closed = rest.get(length).is_some_and(|byte| b")]}".contains(byte));
        if is_closed && bytes_of(list).is_some_and(|bytes| KEY_SIZES.contains(&bytes.len())) {
            return Some(Value { range: start..start + list.len(), is_quoted: false });
        }
    }
    None
}

/// The bytes of a comma-separated list of decimal or hexadecimal numbers.
pub(crate) fn bytes_of(list: &[u8]) -> Option<Vec<u8>> {
    let byte = |number: &str| match number.strip_prefix("0x").or_else(|| number.strip_prefix("0X")) {
        Some(digits) => u8::from_str_radix(digits, 16).ok(),
        None => number.parse().ok(),
    };
    str::from_utf8(list).ok()?.split(',').map(str::trim).map(byte).collect()
}
