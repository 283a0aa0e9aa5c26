//! The cells of CSV files and SQL dumps, with the names of their columns.
//!
//! Unlike other assignments, a cell can be any distance from its name.

use super::cursor::{Cursor, Value, is_name_byte};
use super::{Assignment, Syntax};
use std::ops::Range;

/// The starts of the SQL statements that contain rows.
pub(crate) const KEYWORDS: [&str; 4] = ["insert into", "insert ignore into", "replace into", "from stdin"];
const MAX_HEADER: usize = 8 << 10;
const MAX_TABLE_NAME: usize = 200;
/// How deeply calls may be nested in a cell. The limit keeps unclosed rows from being read once per statement.
const MAX_DEPTH: usize = 8;
const DELIMITERS: &[u8] = b",;\t|";

/// For each column, its name if its cells are wanted.
type Columns = Vec<Option<Range<usize>>>;

/// The cells of a CSV file, in the columns whose names are wanted.
pub(crate) fn in_csv(text: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<Assignment> {
    let bytes = text.as_bytes();
    // Spreadsheets may state the delimiter in an extra line.
    let start = if bytes.starts_with(b"sep=") { line_end(bytes, 0) } else { 0 };
    let mut cursor = *Cursor::new(bytes, start).whitespace();
    let header = &bytes[cursor.at..line_end(bytes, cursor.at)];
    let count = |delimiter: &&u8| header.iter().filter(|byte| byte == delimiter).count();
    let delimiter = DELIMITERS.iter().max_by_key(count).copied().unwrap_or(b',');
    let names = delimited_row(&mut cursor, delimiter);
    let columns = wanted(text, names.into_iter().map(|name| name.range), is_wanted);
    cells(&columns, || cursor.peek().map(|_| delimited_row(&mut cursor, delimiter)))
}

/// The cells of the statement at one of [`KEYWORDS`], in the columns whose names are wanted.
pub(crate) fn in_sql(text: &str, keyword: Range<usize>, is_wanted: impl Fn(&str) -> bool) -> Vec<Assignment> {
    let bytes = text.as_bytes();
    let is_copy = bytes[keyword.clone()].eq_ignore_ascii_case(b"from stdin");
    let before = &bytes[keyword.start.saturating_sub(MAX_HEADER)..keyword.start];
    let mut cursor = Cursor::new(bytes, keyword.end);
    if is_copy {
        cursor.at = keyword.start - before.iter().rev().take_while(|byte| !b"(\n".contains(byte)).count();
    } else {
        cursor.skip(MAX_TABLE_NAME, |byte| !b"(;".contains(&byte)).take("(");
    }
    let columns = wanted(text, column_names(&mut cursor).unwrap_or_default().into_iter(), is_wanted);
    if is_copy {
        cursor.at = line_end(bytes, keyword.end);
        cursor.whitespace();
        let ends_rows = |cell: &Value| {
            let cell = text[cell.range.clone()].to_ascii_lowercase();
            cell == "\\." || cell.contains("from stdin")
        };
        let is_row = |row: &Vec<Value>| row.len() == columns.len() && !row.iter().any(ends_rows);
        cells(&columns, || cursor.peek().map(|_| delimited_row(&mut cursor, b'\t')).filter(is_row))
    } else {
        cursor.whitespace().take_any(&["values", "value"]);
        cells(&columns, || tuple(&mut cursor))
    }
}

fn wanted(text: &str, names: impl Iterator<Item = Range<usize>>, is_wanted: impl Fn(&str) -> bool) -> Columns {
    names.map(|name| text.get(name.clone()).is_some_and(&is_wanted).then_some(name)).collect()
}

fn cells(columns: &Columns, next_row: impl FnMut() -> Option<Vec<Value>>) -> Vec<Assignment> {
    if columns.iter().all(Option::is_none) {
        return Vec::new();
    }
    let named =
        |(name, value): (&Option<Range<usize>>, Value)| Some(Assignment::new(name.clone()?, Syntax::Table, value));
    std::iter::from_fn(next_row).flat_map(|row| columns.iter().zip(row).filter_map(named)).collect()
}

fn line_end(text: &[u8], at: usize) -> usize {
    memchr::memchr2(b'\r', b'\n', &text[at..]).map_or(text.len(), |length| at + length)
}

/// Consumes a quoted cell, which may span lines. A doubled quote does not end it, nor, in SQL, one after a backslash.
fn quoted_cell(cursor: &mut Cursor<'_>, quote: u8, has_backslashes: bool) -> Option<Value> {
    let mut ahead = *cursor;
    ahead.next().filter(|byte| *byte == quote)?;
    loop {
        let byte = ahead.next()?;
        if (byte == b'\\' && has_backslashes) || (byte == quote && ahead.peek() == Some(quote)) {
            ahead.next();
        } else if byte == quote {
            let range = cursor.at + 1..ahead.at - 1;
            *cursor = ahead;
            return Some(Value { range, is_quoted: true });
        }
    }
}

/// Consumes a row and its line ending.
fn delimited_row(cursor: &mut Cursor<'_>, delimiter: u8) -> Vec<Value> {
    let mut row = Vec::new();
    loop {
        let start = cursor.skip(usize::MAX, |byte| byte == b' ').at;
        let quoted = quoted_cell(cursor, b'"', false);
        cursor.skip(usize::MAX, |byte| !matches!(byte, b'\r' | b'\n') && byte != delimiter);
        let range = start..start + cursor.text[start..cursor.at].trim_ascii_end().len();
        row.push(quoted.unwrap_or(Value { range, is_quoted: false }));
        if cursor.next() != Some(delimiter) {
            cursor.skip(usize::MAX, |byte| matches!(byte, b'\r' | b'\n'));
            return row;
        }
    }
}

/// Consumes `a, "b", [c])`.
fn column_names(cursor: &mut Cursor<'_>) -> Option<Vec<Range<usize>>> {
    let is_padding = |byte: u8| byte.is_ascii_whitespace() || b"\"`[]\\".contains(&byte);
    let limit = cursor.at + MAX_HEADER;
    let mut names = Vec::new();
    while cursor.at < limit {
        let start = cursor.skip(MAX_TABLE_NAME, is_padding).at;
        names.push(start..cursor.skip(MAX_TABLE_NAME, is_name_byte).at);
        match cursor.skip(MAX_TABLE_NAME, is_padding).next()? {
            b',' => {}
            b')' => return Some(names),
            _ => return None,
        }
    }
    None
}

/// Consumes `('a', 1, f('b')),`. The value of a cell is its first string, or else empty.
fn tuple(cursor: &mut Cursor<'_>) -> Option<Vec<Value>> {
    cursor.whitespace().take("(").then_some(())?;
    let mut row = Vec::new();
    let mut literal = None;
    let mut depth = 0usize;
    loop {
        if let quote @ (b'\'' | b'"') = cursor.peek()? {
            let value = quoted_cell(cursor, quote, true)?;
            literal = literal.or(Some(value));
            continue;
        }
        match cursor.next()? {
            b'(' | b'[' if depth < MAX_DEPTH => depth += 1,
            b')' | b']' if depth > 0 => depth -= 1,
            end @ (b',' | b')') if depth == 0 => {
                row.push(literal.take().unwrap_or(Value { range: cursor.at..cursor.at, is_quoted: false }));
                if end == b')' {
                    cursor.whitespace().take(",");
                    return Some(row);
                }
            }
            b'(' | b'[' | b';' | b'\\' => return None,
            _ => {}
        }
    }
}
