//! The values of a Kubernetes Secret in YAML or JSON, with its fields in any order.

use super::cursor::{Cursor, is_name_byte, line_before};
use super::{Assignment, Syntax, record};
use std::ops::Range;

/// How far the data may be from the `kind` field.
const MAX_DISTANCE: usize = 32 << 10;

/// The entries of `data` and `stringData`, if `kind` is the key of `kind: Secret`.
pub(crate) fn secret_values(text: &str, kind: Range<usize>) -> Vec<Assignment> {
    let text = text.as_bytes();
    let mut cursor = Cursor::new(text, kind.end);
    if cursor.field_value(false).is_none_or(|value| &text[value.range] != b"Secret") {
        return Vec::new();
    }
    let field = kind.start - text[..kind.start].iter().rev().take(8).take_while(|byte| b"\"'\\".contains(byte)).count();
    let prefix = line_before(text, field);
    let keys = if prefix.iter().all(|byte| b" \t-".contains(byte)) {
        record::siblings(text, field, prefix.len(), MAX_DISTANCE)
    } else if matches!(prefix.trim_ascii_end().last(), Some(b'{' | b',')) {
        flow_siblings(text, field)
    } else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for key in keys {
        let mut cursor = Cursor::new(text, key);
        cursor.quote();
        if cursor.take_any(&["data", "stringData"]).is_some() {
            cursor.quote();
            if cursor.blanks().take(":") {
                entries(cursor, line_before(text, key).len(), &mut found);
            }
        }
    }
    found.sort_by_key(|entry| entry.name.start);
    found
}

/// The start offsets of the keys in the `{...}` mapping that has a key at `field`.
fn flow_siblings(text: &[u8], field: usize) -> Vec<usize> {
    let mut keys = Vec::new();
    let mut walk = |positions: &mut dyn Iterator<Item = usize>, deeper: u8, shallower: u8| {
        let mut depth = 0;
        for at in positions.take(MAX_DISTANCE) {
            depth += i32::from(text[at] == deeper) - i32::from(text[at] == shallower);
            if (depth == 0 && text[at] == b',') || (depth < 0 && text[at] == b'{') {
                keys.push(Cursor::new(text, at + 1).whitespace().at);
            }
            if depth < 0 {
                break;
            }
        }
    };
    walk(&mut (field..text.len()), b'{', b'}');
    walk(&mut (0..field).rev(), b'}', b'{');
    keys
}

/// Parses the mapping that follows a key in the given column.
fn entries(mut cursor: Cursor<'_>, column: usize, found: &mut Vec<Assignment>) {
    let end = cursor.text.len().min(cursor.at + MAX_DISTANCE);
    let is_flow = cursor.blanks().take("{");
    let mut entry_column = None;
    while cursor.whitespace().at < end {
        let indentation = line_before(cursor.text, cursor.at).len();
        let is_comment = cursor.peek() == Some(b'#');
        if !is_flow && !is_comment && indentation <= column {
            return;
        }
        // Lines that are indented further continue a value.
        if is_flow || (!is_comment && *entry_column.get_or_insert(indentation) == indentation) {
            cursor.quote();
            let name = cursor.at..cursor.skip(253, is_name_byte).at;
            if let Some(value) = cursor.field_value(!is_flow) {
                found.extend(Assignment::each(name, Syntax::Colon, value));
            }
        }
        let is_separator = |byte: u8| if is_flow { b",}".contains(&byte) } else { byte == b'\n' };
        if cursor.skip(MAX_DISTANCE, |byte| !is_separator(byte)).next() == Some(b'}') {
            return;
        }
    }
}
