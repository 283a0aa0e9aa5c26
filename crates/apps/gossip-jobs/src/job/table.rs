//! Reads a job's items from a table, as spreadsheets save it.
//!
//! Whatever is assumed or left out gets a note, except blank rows. A file is refused if its usual reading would
//! probably drop or join rows.

mod header;
mod rows;

use std::collections::BTreeSet;

use gossip_common::format::count;

use super::layout::{self, Layout};
use super::list::List;
use crate::args::{CsvOptions, Quoting};
use rows::{Row, SAMPLE_ROWS, Source};

pub(super) fn parse(text: &str, options: &CsvOptions) -> Result<List, String> {
    let mut list = List::default();
    let source = source(text, options)?;
    if options.quoting.is_none() {
        list.notes.extend(source.check_joined_rows()?);
    }

    let sample: Vec<Row> = source.rows().take(SAMPLE_ROWS).collect::<Result<_, _>>()?;
    let first = sample.first().ok_or_else(|| match options.header_line {
        Some(line) => format!("there is no row on line {line} or below it"),
        None => "the table is empty".into(),
    })?;

    let header = match options.header_line {
        _ if options.no_header => None,
        Some(line) if first.line != line => return Err(format!("line {line} is empty, so it is not the header")),
        Some(_) => Some(0),
        None => Some(header::find(&sample)?),
    };
    for row in &sample[..header.unwrap_or(0)] {
        let line = row.line;
        list.notes.push(format!(
            "line {line} is above the header, and is not an item: {}. If it is the header, use --header-line {line}",
            row.excerpt()
        ));
    }

    let columns = match header {
        Some(index) => names(&sample[index], &sample[index + 1..])?,
        None => (1..=first.cells.len()).map(|number| number.to_string()).collect(),
    };

    let form = Form {
        first: header.map_or(first, |index| &sample[index]),
        width: columns.len(),
        has_header: header.is_some(),
        is_detected: options.header_line.is_none() && !options.no_header,
    };
    form.read(source.rows().skip(header.map_or(0, |index| index + 1)), &mut list)?;
    Ok(List { layout: Some(Layout::Csv { columns, has_header: header.is_some() }), ..list })
}

/// Skips the lines above `--header-line`, and a first line such as `sep=;`, which tells Excel the separator.
fn source(text: &str, options: &CsvOptions) -> Result<Source, String> {
    let mut text = text.as_bytes();
    let hint = match text {
        [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] if separator.is_ascii() => Some(*separator),
        _ => None,
    };
    let first_line = options.header_line.unwrap_or(1 + u64::from(hint.is_some()));
    for _ in 1..first_line {
        let Some(end) = text.iter().position(|byte| b"\r\n".contains(byte)) else {
            return Err(format!("the file has no line {first_line}"));
        };
        text = &text[end + if text[end..].starts_with(b"\r\n") { 2 } else { 1 }..];
    }
    let quoting = options.quoting.unwrap_or(Quoting::Csv);
    let separator = options.separator.or(hint).map_or_else(|| rows::detect_separator(text, quoting), Ok)?;
    let source = Source::new(text, separator, quoting, first_line);
    source.check_quotes()?;
    Ok(source)
}

/// Empty columns at the right edge are dropped.
fn names(header: &Row, below: &[Row]) -> Result<Vec<String>, String> {
    let used = below.iter().chain([header]).flat_map(Row::filled).filter(|column| *column < header.cells.len());
    let name = |column: usize| match header.cell(column) {
        "" => (column + 1).to_string(),
        name => name.into(),
    };
    let names: Vec<String> = (0..=used.max().unwrap_or(0)).map(name).collect();
    let mut seen = BTreeSet::new();
    match names.iter().find(|name| !seen.insert(*name)) {
        Some(name) => {
            Err(format!("line {} has two columns named {name:?}; rename one, or use --no-header", header.line))
        }
        None => Ok(names),
    }
}

struct Form<'a> {
    /// The header, or else the first row.
    first: &'a Row,
    width: usize,
    has_header: bool,
    /// No flag says where the items start, so a doubtful row is an error.
    is_detected: bool,
}

impl Form<'_> {
    fn read(&self, rows: impl Iterator<Item = Result<Row, String>>, list: &mut List) -> Result<(), String> {
        // As in `a, b, c`. Otherwise spaces belong to the value, which may be a file name.
        let is_padded = self.has_header && self.first.cells.iter().skip(1).any(|cell| cell.starts_with(' '));
        let mut repeated = Vec::new();
        let mut with_spaces = None;
        let mut last = None;

        for row in rows {
            let row = row?;
            if self.is_detected && header::repeats(self.first, &row) {
                if self.width == 1 {
                    return Err(format!(
                        "line {} ({}) could be a value or a repeated header. Remove it, or use --header-line {} to \
                         make it an item",
                        row.line,
                        row.excerpt(),
                        self.first.line
                    ));
                }
                repeated.push(row.line);
                continue;
            }

            self.check_width(&row)?;
            let cell = |index| if is_padded { row.cell(index) } else { row.cells.get(index).unwrap_or_default() };
            let cells: Vec<&str> = (0..self.width).map(cell).collect();
            with_spaces = with_spaces.or_else(|| cells.iter().any(|cell| cell.trim() != *cell).then_some(row.line));
            list.push(layout::join(&cells).as_bytes(), row.line)?;
            last = Some(row);
        }

        let line = self.first.line;
        let last = last.ok_or_else(|| format!("the table has no rows below its header on line {line}"))?;
        if self.is_detected && header::is_total(&last) {
            return Err(format!(
                "line {} ({}) looks like a row of totals. Remove it, or use --header-line {line} to make it an item",
                last.line,
                last.excerpt()
            ));
        }

        if let Some(first) = repeated.first() {
            let times = count(repeated.len() as u64, "time");
            list.notes.push(format!("the header is repeated {times}, first on line {first}, and is not an item"));
        }
        list.notes.extend(with_spaces.map(|line| format!("spaces around values are kept, as on line {line}")));
        Ok(())
    }

    fn check_width(&self, row: &Row) -> Result<(), String> {
        let may_be_short = self.has_header && !self.is_detected;
        let remedy = if row.filled().any(|column| column >= self.width) {
            "Put quotes around a value that contains the separator, or use --separator or --header-line".into()
        } else if row.cells.len() >= self.width || may_be_short {
            return Ok(());
        } else if self.has_header {
            format!("Correct it, or use --header-line {} to make the missing values empty", self.first.line)
        } else {
            "Correct it, or use --separator".into()
        };
        Err(format!(
            "line {} ({}) has {}, but line {} has {}. {remedy}",
            row.line,
            row.excerpt(),
            count(row.cells.len() as u64, "column"),
            self.first.line,
            self.width
        ))
    }
}
