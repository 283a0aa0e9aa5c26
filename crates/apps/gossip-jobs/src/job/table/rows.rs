//! Splits a table's text into rows, and detects its separator.

use std::collections::BTreeMap;

use csv::StringRecord;

use crate::args::Quoting;
use crate::job::text::line_breaks;

const SEPARATORS: [u8; 4] = *b",;\t|";

/// The form of a table is detected from this many rows.
pub(super) const SAMPLE_ROWS: usize = 200;
const SAMPLE_BYTES: usize = 1 << 20;

/// A row that is not blank.
#[derive(Debug)]
pub(super) struct Row {
    /// The line on which it starts.
    pub(super) line: u64,
    pub(super) cells: StringRecord,
}

impl Row {
    /// The cell without surrounding spaces. It is empty if the row is too short.
    pub(super) fn cell(&self, index: usize) -> &str {
        self.cells.get(index).unwrap_or_default().trim_start_matches('\u{feff}').trim()
    }

    /// The indexes of the cells that are not blank.
    pub(super) fn filled(&self) -> impl Iterator<Item = usize> {
        (0..self.cells.len()).filter(|index| !self.cell(*index).is_empty())
    }

    /// The start of the row's text, for messages.
    pub(super) fn excerpt(&self) -> String {
        let text = self.filled().map(|index| self.cell(index)).collect::<Vec<_>>().join(", ");
        format!("{:?}", text.chars().take(60).collect::<String>())
    }
}

/// A table's text, prepared for the `csv` crate.
pub(super) struct Source {
    text: Vec<u8>,
    separator: u8,
    quoting: Quoting,
    first_line: u64,
    /// How many quoted cells span several lines, and how many do not.
    multiline_cells: u64,
    other_quoted_cells: u64,
    /// The line of the first quoted cell that has text after its closing quote.
    stray_quote: Option<u64>,
    /// The line of a quote that is never closed.
    open_quote: Option<u64>,
}

impl Source {
    /// Removes the spaces around quoted cells, and finds wrong quotes. The `csv` crate accepts those,
    /// and would join the following rows into one cell.
    pub(super) fn new(input: &[u8], separator: u8, quoting: Quoting, first_line: u64) -> Source {
        let mut source = Source {
            text: Vec::with_capacity(input.len()),
            separator,
            quoting,
            first_line,
            multiline_cells: 0,
            other_quoted_cells: 0,
            stray_quote: None,
            open_quote: None,
        };

        let is_end = |byte: &u8| [separator, b'\r', b'\n'].contains(byte);
        let spaces = |at: usize| input[at..].iter().take_while(|byte| **byte == b' ' && !is_end(byte)).count();
        let line = |at: usize| first_line + line_breaks(&input[..at]);

        let mut at = 0;
        while at < input.len() {
            // Concatenated files may each start with a byte order mark.
            at += if input[at..].starts_with("\u{feff}".as_bytes()) { 3 } else { 0 };
            let start = at + spaces(at);
            if quoting == Quoting::Csv && input.get(start) == Some(&b'"') {
                let Some(end) = after_closing_quote(input, start) else {
                    source.open_quote = Some(line(start));
                    break;
                };
                source.text.extend(&input[start..end]);
                match line_breaks(&input[start..end]) {
                    0 => source.other_quoted_cells += 1,
                    _ => source.multiline_cells += 1,
                }
                at = end + spaces(end);
                if source.stray_quote.is_none() && !input.get(at).is_none_or(is_end) {
                    source.stray_quote = Some(line(start));
                }
            }

            let end = input[at..].iter().position(is_end).map_or(input.len(), |length| at + length + 1);
            source.text.extend(&input[at..end]);
            at = end;
        }
        source
    }

    pub(super) fn check_quotes(&self) -> Result<(), String> {
        let rule =
            "Put the whole value in quotes, and double each quote inside it. If quotes are text, use --quoting none";
        match (self.stray_quote, self.open_quote) {
            (Some(line), _) => Err(format!("line {line} has a quote that does not enclose a whole value. {rule}")),
            (_, Some(line)) => Err(format!("line {line} has a quote that is never closed. {rule}")),
            _ => Ok(()),
        }
    }

    /// Looks for a quoted value whose lines could also be rows, as between a quotation mark and a later inch mark.
    ///
    /// That is an error if the file was probably written without quoting, and otherwise a note.
    pub(super) fn check_joined_rows(&self) -> Result<Option<String>, String> {
        if self.multiline_cells == 0 {
            return Ok(None);
        }
        let separator = char::from(self.separator).to_string();
        let mut note = None;
        let mut previous_width = 0;
        for row in self.rows() {
            let row = row?;
            let width = row.cells.len().max(previous_width);
            previous_width = row.cells.len();
            let text = row.cells.iter().collect::<Vec<_>>().join(&separator);
            let lines: Vec<_> = text.split(['\r', '\n']).filter(|line| !line.is_empty()).collect();
            let whole_rows = lines.iter().filter(|line| line.split(&separator).count() == width).count();
            if whole_rows < 2 {
                continue;
            }
            let cause = format!("line {} has a quote that joins {} lines into one row", row.line, lines.len());
            let remedy = "If each line is a row, use --quoting none";
            if self.are_rows(&lines, width) {
                return Err(format!("{cause}. {remedy}, and otherwise --quoting csv"));
            }
            note.get_or_insert_with(|| format!("{cause}. {remedy}"));
        }
        Ok(note)
    }

    /// Whether the lines that a quote joins are more like rows of `width` cells than like text.
    fn are_rows(&self, lines: &[&str], width: usize) -> bool {
        let [first, .., last] = lines else { return false };
        let separator = char::from(self.separator);
        // Code is indented with tabs, and prose has a space after a comma.
        let style = |line: &str| (line.starts_with(separator), line.contains(&format!("{separator} ")));
        let is_row = |line: &str| line.split(separator).count() == width && style(line) == style(first);
        let rows = lines.iter().filter(|line| is_row(line)).count();
        if width > 1 && !b",;".contains(&self.separator) {
            return rows >= 2;
        }
        // Any line fits a single column, so only a lone quote that could be an inch mark is a sign there.
        let may_be_inch_mark = self.multiline_cells == 1 && last.ends_with(|c: char| c.is_ascii_digit());
        self.other_quoted_cells == 0 && rows == lines.len() && rows > 2 && (width > 1 || may_be_inch_mark)
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Result<Row, String>> {
        let text = &self.text[..];
        let reader = csv::ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(self.separator)
            .quoting(self.quoting == Quoting::Csv)
            .from_reader(text);
        let (mut counted, mut line) = (0, self.first_line);
        let rows = reader.into_records().map(move |cells| {
            let cells = cells.map_err(|error| error.to_string())?;
            // A record's position is before any empty lines, and its line number ignores CR.
            let position = cells.position().map_or(counted, |position| position.byte() as usize);
            let start = position + text[position..].iter().take_while(|byte| b"\r\n".contains(byte)).count();
            line += line_breaks(&text[counted..start]);
            counted = start;
            Ok(Row { line, cells })
        });
        rows.filter(|row| !row.as_ref().is_ok_and(|row| row.filled().next().is_none()))
    }
}

fn after_closing_quote(text: &[u8], opening: usize) -> Option<usize> {
    let mut at = opening;
    while text.get(at) == Some(&b'"') {
        at += text[at + 1..].iter().position(|byte| *byte == b'"')? + 2;
    }
    Some(at)
}

/// Picks the separator that gives the most rows the same number of cells. A single column gets a comma.
pub(super) fn detect_separator(text: &[u8], quoting: Quoting) -> Result<u8, String> {
    let score = |separator: u8| {
        let source = Source::new(&text[..text.len().min(SAMPLE_BYTES)], separator, quoting, 1);
        let widths = source.rows().map_while(Result::ok).take(SAMPLE_ROWS).map(|row| row.cells.len());
        let widths: Vec<_> = widths.skip_while(|width| *width == 1).collect();
        let mut rows = BTreeMap::new();
        widths.iter().filter(|width| **width > 1).for_each(|width| *rows.entry(width).or_insert(0) += 1);
        let is_common = rows.values().sum::<usize>() * 2 >= widths.len();
        let most = rows.into_values().max().filter(|_| is_common)?;
        Some(((most, source.stray_quote.is_none()), separator))
    };
    let mut scores: Vec<_> = SEPARATORS.into_iter().filter_map(score).collect();
    scores.sort_unstable();
    match scores[..] {
        [] => Ok(b','),
        [.., (second, one), (best, other)] if second == best => Err(format!(
            "the separator could be {:?} or {:?}; choose one with --separator",
            char::from(one),
            char::from(other)
        )),
        [.., (_, separator)] => Ok(separator),
    }
}
