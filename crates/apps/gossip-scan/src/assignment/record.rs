//! Records that hold a name and a value in separate fields, in either order.

use super::cursor::{Cursor, Value, is_name_byte, line_before};
use std::ops::Range;

const NAME_FIELDS: [&str; 5] = ["name", "key", "variable", "ParameterKey", "id"];
const VALUE_FIELDS: [&str; 5] = ["value", "defaultValue", "default", "ParameterValue", "content"];
/// How far apart the two fields may be.
const MAX_DISTANCE: usize = 600;

/// The value of the record whose name field contains `name`.
pub(super) fn value(text: &[u8], name: &Range<usize>) -> Option<Value> {
    let mut after = Cursor::new(text, name.end);
    let is_quoted = after.quote();
    if after.take("</") {
        return next_element(after);
    }
    let is_complete = is_quoted || matches!(after.blanks().peek(), None | Some(b'\r' | b'\n' | b',' | b'}' | b'#'));
    let field = is_complete.then(|| name_field(text, name.start)).flatten()?;
    let prefix = line_before(text, field);
    if after.blanks().take("{") {
        return in_brackets(text, after.at..after.at);
    }
    let previous = text[field.saturating_sub(MAX_DISTANCE)..field].trim_ascii_end().last();
    let is_indentation = prefix.iter().all(|byte| b" \t-".contains(byte));
    let is_yaml = is_indentation && text[field..name.start].contains(&b':') && !matches!(previous, Some(b'{' | b','));
    if is_yaml { in_block(text, field, prefix.len()) } else { in_brackets(text, field..after.at) }
}

/// The start of the field whose value begins at `value`, if it is one of [`NAME_FIELDS`].
fn name_field(text: &[u8], value: usize) -> Option<usize> {
    let count_back = |end: usize, is_counted: &dyn Fn(u8) -> bool| {
        end - text[..end].iter().rev().take(60).take_while(|byte| is_counted(**byte)).count()
    };
    // The name may be the last part of a path, such as `/production/db/password`.
    let value = count_back(value, &|byte| byte == b'/' || is_name_byte(byte));
    let end = count_back(value, &|byte| b" \t\"'\\:=>".contains(&byte));
    let start = count_back(end, &|byte| byte.is_ascii_alphanumeric());
    let is_name_field = NAME_FIELDS.iter().any(|field| text[start..end].eq_ignore_ascii_case(field.as_bytes()));
    is_name_field.then(|| count_back(start, &|byte| b"\"'\\".contains(&byte)))
}

/// Parses `name><value>text</value>`, as in Hadoop's configuration and in property lists.
fn next_element(mut cursor: Cursor<'_>) -> Option<Value> {
    cursor.take_any(&["name>", "key>"])?;
    cursor.whitespace().take_any(&["<value>", "<string>"])?;
    cursor.element_text()
}

/// Parses one of [`VALUE_FIELDS`] at a position.
fn value_field(text: &[u8], at: usize, is_statement: bool) -> Option<Value> {
    let mut cursor = Cursor::new(text, at);
    cursor.quote();
    cursor.take_any(&VALUE_FIELDS)?;
    cursor.field_value(is_statement)
}

/// Searches the object or tag around the name field.
fn in_brackets(text: &[u8], field: Range<usize>) -> Option<Value> {
    let is_inside = |at: &usize| !b"{}<>".contains(&text[*at]) || text[..=*at].ends_with(b"=>");
    let after = (field.end..text.len()).take(MAX_DISTANCE).take_while(is_inside);
    let before = (0..field.start).rev().take(MAX_DISTANCE).take_while(is_inside);
    let starts_word = |at: &usize| text[*at].is_ascii_alphabetic() && (*at == 0 || !is_name_byte(text[at - 1]));
    // Without brackets, the next name field starts another record.
    let is_same_record = |at: &usize| {
        let mut cursor = Cursor::new(text, *at);
        cursor.take_any(&NAME_FIELDS[..2]).is_none() || cursor.field_value(false).is_none()
    };
    let value_at = |at| value_field(text, at, false);
    let later = after.filter(starts_word).take_while(is_same_record).find_map(value_at);
    later.or_else(|| before.filter(starts_word).take_while(is_same_record).find_map(value_at))
}

/// The value field of the object that starts at the cursor.
pub(super) fn in_object(mut cursor: Cursor<'_>) -> Option<Value> {
    cursor.take("{").then(|| in_brackets(cursor.text, cursor.at..cursor.at)).flatten()
}

/// The value field of the YAML mapping whose first key is at `first`.
pub(super) fn in_mapping(text: &[u8], first: usize, column: usize) -> Option<Value> {
    let later = || siblings(text, first, column, MAX_DISTANCE).into_iter().filter(|at| *at > first);
    value_field(text, first, true).or_else(|| later().find_map(|at| value_field(text, at, true)))
}

fn in_block(text: &[u8], field: usize, column: usize) -> Option<Value> {
    siblings(text, field, column, MAX_DISTANCE).into_iter().find_map(|at| value_field(text, at, true))
}

/// The start offsets of the other keys in the YAML mapping that has a key at `field`, within `limit` bytes of that key.
pub(super) fn siblings(text: &[u8], field: usize, column: usize, limit: usize) -> Vec<usize> {
    let indentation = |line: &[u8]| line.iter().take_while(|byte| b" \t".contains(byte)).count();
    let is_blank = |line: &[u8]| matches!(line.trim_ascii_start().first(), None | Some(b'#'));
    let is_outside = |line: &[u8]| line.starts_with(b"---") || (!is_blank(line) && indentation(line) < column);
    let mut keys = Vec::new();
    let mut start = field;
    for (index, line) in text[field..text.len().min(field + limit)].split_inclusive(|byte| *byte == b'\n').enumerate() {
        if index > 0 && is_outside(line) {
            break;
        }
        if index > 0 && !is_blank(line) && indentation(line) == column {
            keys.push(start + column);
        }
        start += line.len();
    }
    let mut start = field - column;
    if text[start..field].contains(&b'-') {
        return keys;
    }
    for line in text[start.saturating_sub(limit)..start].split_inclusive(|byte| *byte == b'\n').rev() {
        start -= line.len();
        let starts_item = line.get(..column).is_some_and(|prefix| prefix.trim_ascii() == b"-");
        if starts_item || (!is_blank(line) && !is_outside(line) && indentation(line) == column) {
            keys.push(start + column);
        }
        if is_outside(line) {
            break;
        }
    }
    keys
}
