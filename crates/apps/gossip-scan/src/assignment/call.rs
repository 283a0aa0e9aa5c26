//! Credentials in source code that are not a string next to a name: positional arguments and arrays of bytes.

use super::cursor::{Cursor, Value, is_name_byte, line_before};
use std::ops::{Range, RangeInclusive};

/// The end of a function's name, and the indexes of the arguments that may be its credential, in order of preference.
const FUNCTIONS: &[(&[&str], &[usize])] = &[
    (&["fernet(", "cookieparser(", "hmac.new(", "unsafeplaintext(", "btoa("], &[0]),
    (&["login(", "authenticate(", "authentication(", "credential(", ".basic(", "auth=", "auth ="], &[1]),
    (&["jwt.sign(", "jwt.verify(", "jwt.encode(", "jwt.decode(", "createhmac(", "_bind_s(", "wifi.begin("], &[1]),
    (&["oauthhandler(", "oauth1userhandler(", "set_access_token("], &[1]),
    (&["getconnection(", "connect(", "mysqli(", "pdo(", "sequelize(", "hash_hmac(", "ldap_bind("], &[2]),
    (&["create_user(", "create_superuser(", "ftp(", "ftp_tls("], &[2]),
    (&["auth("], &[1, 0]),
    (&["credentials("], &[3, 1]),
];
/// Java's APIs take a password as an array of characters.
const CONVERSION: &str = "\".tochararray(";
const MAX_ARGUMENT: usize = 200;
/// The sizes of keys, in bytes.
const KEY_SIZES: RangeInclusive<usize> = 16..=64;
const MAX_ARRAY: usize = 1000;

pub(super) fn keywords() -> impl Iterator<Item = &'static str> {
    FUNCTIONS.iter().flat_map(|(functions, _)| *functions).copied().chain([CONVERSION])
}

/// Parses the credential at one of [`keywords`], as in `login("user", "value")` or `auth=("user", "value")`.
pub(super) fn credential(text: &[u8], keyword: Range<usize>) -> Option<Value> {
    let is_keyword = |function: &&str| text[keyword.clone()].eq_ignore_ascii_case(function.as_bytes());
    if is_keyword(&CONVERSION) {
        let length = line_before(text, keyword.start).iter().rev().position(|byte| *byte == b'"')?;
        return Some(Value::quoted(keyword.start - length..keyword.start));
    }
    let (_, indexes) = FUNCTIONS.iter().find(|(functions, _)| functions.iter().any(is_keyword))?;
    let mut cursor = Cursor::new(text, keyword.end);
    if text[keyword.end - 1] == b'=' {
        cursor.blanks().take("(").then_some(())?;
    }
    // Go's `PlainAuth` has an identity before the user name, which is usually empty.
    cursor.take("\"\",");
    let (index, value) = indexes.iter().find_map(|index| Some((*index, literal_at(cursor, *index)?)))?;
    // In `auth("token", "type")`, the credential is the first argument, which is much longer.
    let is_token = |first: &Value| {
        let first = &text[first.range.clone()];
        let is_name = !first.iter().any(u8::is_ascii_digit) || first.iter().any(|byte| b"@:=".contains(byte));
        first.len() > 2 * value.range.len() && !is_name
    };
    Some(literal_at(cursor, 0).filter(|first| index == 1 && is_token(first)).unwrap_or(value))
}

/// The item with this index in a comma-separated list, if it is a string.
fn literal_at(mut cursor: Cursor<'_>, index: usize) -> Option<Value> {
    for _ in 0..index {
        skip_argument(&mut cursor)?;
    }
    cursor.whitespace().quoted()
}

/// Parses `user, password = "name", "value"`, from the end of one of the names.
pub(super) fn in_tuple(mut cursor: Cursor<'_>, name: &Range<usize>) -> Option<Value> {
    let is_list_byte = |byte: u8| is_name_byte(byte) || b", $".contains(&byte);
    let is_in_list = cursor.peek() == Some(b',') || cursor.text[..name.start].ends_with(b", ");
    is_in_list.then(|| cursor.skip(MAX_ARGUMENT, is_list_byte).take_any(&["= ", ":= "])).flatten()?;
    let before = line_before(cursor.text, name.start).trim_ascii_start();
    before.iter().all(|byte| is_list_byte(*byte)).then_some(())?;
    cursor.blanks().take("(");
    literal_at(cursor, before.iter().filter(|byte| **byte == b',').count())
}

/// Parses `default="value"` in the remaining arguments of a call, or in the tag of a Go field.
pub(super) fn default_value(mut cursor: Cursor<'_>) -> Option<Value> {
    let rest = cursor.rest();
    let end = rest.iter().take(MAX_ARGUMENT).take_while(|byte| !b")}]\n".contains(byte)).count();
    cursor.at += memchr::memmem::find(&rest[..end], b"efault")? + "efault".len();
    cursor.take_any(&["Value", "_value"]);
    cursor.field_value(false).filter(|value| value.is_quoted)
}

/// Consumes an argument and the comma after it.
pub(super) fn skip_argument(cursor: &mut Cursor<'_>) -> Option<()> {
    let limit = cursor.at + MAX_ARGUMENT;
    let mut depth = 0usize;
    while cursor.at < limit {
        if matches!(cursor.peek()?, b'"' | b'\'' | b'`') {
            cursor.quoted().map(drop).or_else(|| cursor.take_any(&["\"\"", "''"]).map(drop))?;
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
            return Some(Value::bare(start..start + list.len()));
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
