//! The cells of CSV files and SQL dumps, with the names of their columns.
//!
//! Unlike other assignments, a cell can be any distance from its name.

use super::cursor::{Cursor, Value, is_name_byte};
use super::{Assignment, Syntax};
use std::ops::Range;

/// The words that mark an SQL statement with rows.
pub(crate) const KEYWORDS: [&str; 3] = ["insert ", "replace into", "from stdin"];
/// How many lines, such as a title, may precede the header of a CSV file.
const MAX_PREAMBLE: usize = 8;
const MAX_HEADER: usize = 8 << 10;
const MAX_COLUMNS: usize = 4096;
/// Shorter cells cannot be secrets, and would only take memory.
const MIN_CELL: usize = 4;
const MAX_TABLE_NAME: usize = 200;
/// How deeply calls may be nested in a cell. The limit keeps unclosed rows from being read once per statement.
const MAX_DEPTH: usize = 8;
const DELIMITERS: &[u8] = b",;\t|";

/// For each column, its name if its cells are wanted.
type Columns = Vec<Option<Range<usize>>>;

#[derive(Debug)]
pub(crate) struct Table {
    /// The cells of the wanted columns.
    pub(crate) cells: Vec<Assignment>,
    /// The text that precedes the first row and names the columns.
    header: Range<usize>,
    /// The keyword within the header. It is empty for a CSV file.
    keyword: Range<usize>,
    row_starts: Vec<usize>,
    end: usize,
}

/// A table that continues in the next part of a file.
#[derive(Debug)]
pub(crate) struct OpenTable {
    header: String,
    keyword: Range<usize>,
    /// How many bytes before the boundary between the parts a row starts.
    row_distance: usize,
}

impl Table {
    /// Reads a CSV file, if it has a wanted column.
    pub(crate) fn of_csv(text: &str, is_wanted: impl Fn(&str) -> bool) -> Option<Self> {
        let mut lines = Cursor::new(text.as_bytes(), 0);
        let next_line = || {
            let start = lines.skip(usize::MAX, |byte| byte.is_ascii_whitespace()).at;
            lines.at = line_end(lines.text, start);
            let count = |delimiter: &u8| memchr::memchr_iter(*delimiter, &lines.text[start..lines.at]).count();
            let delimiter = DELIMITERS.iter().copied().max_by_key(count).unwrap_or(b',');
            let mut cursor = Cursor::new(lines.text, start);
            (start, delimiter, delimited_row(&mut cursor, delimiter, true), cursor)
        };
        let mut lines: Vec<_> = std::iter::repeat_with(next_line).take(MAX_PREAMBLE + 1).collect();
        let has_names = |row: &[Value]| row.iter().filter(|cell| !cell.range.is_empty()).count() > 1;
        let header = lines.iter().position(|(_, _, row, _)| has_names(row));
        // A file of one column has no delimiter, but its values may contain one.
        let is_name =
            |cell: &Value| text.get(cell.range.clone()).is_some_and(|name| !name.contains(' ') && is_wanted(name));
        let is_single = matches!(&lines[0].2[..], [only] if is_name(only));
        let (start, delimiter, names, cursor) = lines.swap_remove(header.filter(|_| !is_single).unwrap_or(0));
        let columns = wanted(text, names.into_iter().map(|name| name.range), is_wanted)?;
        let delimiter = if columns.len() == 1 { 0 } else { delimiter };
        Some(Self::read(start, start..start, &columns, cursor, |cursor| {
            cursor.peek().map(|_| delimited_row(cursor, delimiter, true))
        }))
    }

    /// Reads the statement at one of [`KEYWORDS`], if it has a wanted column.
    pub(crate) fn of_sql(text: &str, keyword: Range<usize>, is_wanted: impl Fn(&str) -> bool) -> Option<Self> {
        if text[keyword.clone()].eq_ignore_ascii_case("from stdin") {
            return Self::of_copy(text, keyword, is_wanted);
        }
        let mut cursor = Cursor::new(text.as_bytes(), keyword.end);
        cursor.skip(MAX_TABLE_NAME, |byte| !b"(;".contains(&byte)).take("(").then_some(())?;
        let columns = wanted(text, column_names(&mut cursor)?.into_iter(), is_wanted)?;
        let is_mysql = text.as_bytes()[keyword.end..cursor.at].contains(&b'`');
        // Clauses such as `OVERRIDING SYSTEM VALUE` may precede `VALUES`.
        cursor.skip(MAX_TABLE_NAME, |byte| is_name_byte(byte) || byte.is_ascii_whitespace());
        let quoting = if is_mysql { Quoting::Backslashes } else { Quoting::Unknown };
        Some(Self::read(keyword.start, keyword, &columns, cursor, |cursor| tuple(cursor, quoting)))
    }

    /// Reads `COPY table (columns) FROM stdin;` and the lines after it.
    fn of_copy(text: &str, keyword: Range<usize>, is_wanted: impl Fn(&str) -> bool) -> Option<Self> {
        let bytes = text.as_bytes();
        let before = bytes[..keyword.start].iter().rev().take(MAX_HEADER);
        let start = keyword.start - before.take_while(|byte| !b"(\n".contains(byte)).count();
        let columns = wanted(text, column_names(&mut Cursor::new(bytes, start))?.into_iter(), is_wanted)?;
        let ends_rows = |cell: &Value| {
            let cell = text[cell.range.clone()].to_ascii_lowercase();
            cell == "\\." || cell.contains("from stdin")
        };
        let mut cursor = Cursor::new(bytes, line_end(bytes, keyword.end));
        cursor.take_any(&["\r\n", "\n", "\r"]);
        Some(Self::read(start, keyword, &columns, cursor, |cursor| {
            let row = cursor.peek().map(|_| delimited_row(cursor, b'\t', false));
            row.filter(|row| row.len() == columns.len() && !row.iter().any(ends_rows))
        }))
    }

    fn read(
        start: usize,
        keyword: Range<usize>,
        columns: &Columns,
        mut cursor: Cursor<'_>,
        next_row: impl Fn(&mut Cursor<'_>) -> Option<Vec<Value>>,
    ) -> Self {
        let header = start..cursor.at;
        let mut row_starts = vec![cursor.at];
        let mut cells = Vec::new();
        while let Some(row) = next_row(&mut cursor) {
            let filled = columns.iter().zip(row).filter(|(_, value)| value.range.len() >= MIN_CELL);
            let named = filled.filter_map(|(name, value)| Some((name.clone()?, value)));
            cells.extend(named.map(|(name, value)| Assignment::new(name, Syntax::Table, value)));
            row_starts.push(cursor.at);
        }
        Self { cells, header, keyword, row_starts, end: cursor.at }
    }

    /// The state that the next part needs, if the table spans the boundary.
    pub(crate) fn open_at(&self, text: &str, boundary: usize) -> Option<OpenTable> {
        let row = self.row_starts.iter().rfind(|start| **start <= boundary).filter(|_| self.end > boundary)?;
        let keyword = self.keyword.start - self.header.start..self.keyword.end - self.header.start;
        Some(OpenTable { header: text.get(self.header.clone())?.to_owned(), keyword, row_distance: boundary - row })
    }
}

impl OpenTable {
    /// The next part's text, in which the header replaces the rows that were already read, and the header's keyword.
    /// The remaining rows keep their positions.
    pub(crate) fn resume(&self, text: &str, boundary: usize) -> Option<(String, Range<usize>)> {
        let row = boundary.checked_sub(self.row_distance)?;
        let start = row.checked_sub(self.header.len())?;
        let resumed = [&"\n".repeat(start), &self.header, text.get(row..)?].concat();
        Some((resumed, start + self.keyword.start..start + self.keyword.end))
    }
}

fn wanted(text: &str, names: impl Iterator<Item = Range<usize>>, is_wanted: impl Fn(&str) -> bool) -> Option<Columns> {
    let columns: Columns = names.map(|name| text.get(name.clone()).is_some_and(&is_wanted).then_some(name)).collect();
    columns.iter().any(Option::is_some).then_some(columns)
}

fn line_end(text: &[u8], at: usize) -> usize {
    memchr::memchr2(b'\r', b'\n', &text[at..]).map_or(text.len(), |length| at + length)
}

/// How a quote is written within a string, other than by doubling it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quoting {
    Doubled,
    Backslashes,
    /// A backslash precedes it, unless the cell seems to end there, as in `'C:\',`.
    Unknown,
}

/// Consumes a quoted cell, which may span lines.
fn quoted_cell(cursor: &mut Cursor<'_>, quote: u8, quoting: Quoting) -> Option<Value> {
    let mut ahead = *cursor;
    ahead.next().filter(|byte| *byte == quote)?;
    loop {
        let byte = ahead.next()?;
        let is_last = || matches!(ahead.rest(), [next, b',' | b')', ..] if *next == quote);
        let is_escape =
            byte == b'\\' && (quoting == Quoting::Backslashes || (quoting == Quoting::Unknown && !is_last()));
        if is_escape || (byte == quote && ahead.peek() == Some(quote)) {
            ahead.next();
        } else if byte == quote {
            let range = cursor.at + 1..ahead.at - 1;
            *cursor = ahead;
            return Some(Value::quoted(range));
        }
    }
}

/// Consumes a row and its line ending.
fn delimited_row(cursor: &mut Cursor<'_>, delimiter: u8, has_quotes: bool) -> Vec<Value> {
    let is_in_cell = |byte: u8| !matches!(byte, b'\r' | b'\n') && byte != delimiter;
    let mut row = Vec::new();
    loop {
        let start = cursor.skip(usize::MAX, |byte| byte == b' ').at;
        let mut ahead = *cursor;
        let quoted = has_quotes.then(|| quoted_cell(&mut ahead, b'"', Quoting::Doubled)).flatten();
        // A stray quote must not hide the rows up to the next one.
        let quoted = quoted.filter(|_| !ahead.skip(usize::MAX, |byte| byte == b' ').peek().is_some_and(is_in_cell));
        cursor.at = if quoted.is_some() { ahead.at } else { cursor.skip(usize::MAX, is_in_cell).at };
        let range = start..start + cursor.text[start..cursor.at].trim_ascii_end().len();
        if row.len() < MAX_COLUMNS {
            row.push(quoted.unwrap_or(Value::bare(range)));
        }
        if cursor.next() != Some(delimiter) {
            cursor.skip(usize::MAX, |byte| matches!(byte, b'\r' | b'\n'));
            return row;
        }
    }
}

/// Consumes `a, "b", [c d])`.
fn column_names(cursor: &mut Cursor<'_>) -> Option<Vec<Range<usize>>> {
    let is_padding = |byte: u8| byte.is_ascii_whitespace() || b"\"`[]\\".contains(&byte);
    let limit = cursor.at + MAX_HEADER;
    let mut names = Vec::new();
    while cursor.at < limit {
        let start = cursor.skip(MAX_TABLE_NAME, is_padding).at;
        let name = &cursor.text[start..cursor.skip(MAX_TABLE_NAME, |byte| !b",()';".contains(&byte)).at];
        names.push(start..cursor.at - name.iter().rev().take_while(|byte| is_padding(**byte)).count());
        match cursor.next()? {
            b',' => {}
            b')' => return Some(names),
            _ => return None,
        }
    }
    None
}

/// Consumes `('a', 1, f('b')),`. The value of a cell is its first string, or else empty.
fn tuple(cursor: &mut Cursor<'_>, quoting: Quoting) -> Option<Vec<Value>> {
    cursor.whitespace().take("(").then_some(())?;
    let mut row = Vec::new();
    let mut literal = None;
    let mut depth = 0usize;
    loop {
        if let quote @ (b'\'' | b'"') = cursor.peek()? {
            let value = quoted_cell(cursor, quote, quoting)?;
            literal = literal.or(Some(value));
            continue;
        }
        match cursor.next()? {
            b'(' | b'[' if depth < MAX_DEPTH => depth += 1,
            b')' | b']' if depth > 0 => depth -= 1,
            end @ (b',' | b')') if depth == 0 => {
                row.push(literal.take().unwrap_or(Value::bare(cursor.at..cursor.at)));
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
