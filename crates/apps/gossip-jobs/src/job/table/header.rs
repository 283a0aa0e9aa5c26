//! Finds the header among the first rows of a table.

use super::rows::Row;

/// Words that stand for a missing number.
const MISSING: [&str; 8] = ["", "-", "n/a", "na", "nan", "null", "none", "inf"];

/// More rows of one value than this look like a list.
const MAX_TITLES: usize = 3;

/// Returns the index of the header. Fails unless the rows above it are clearly titles or comments,
/// and the rows below it are clearly data.
pub(super) fn find(rows: &[Row]) -> Result<usize, String> {
    let data = || rows.iter().filter(|row| !row.cell(0).starts_with('#'));
    let has_columns = data().any(|row| row.filled().count() > 1);
    let first_column = data().filter_map(|row| row.filled().next()).min().unwrap_or(0);
    let is_title = |row: &Row| has_columns && row.filled().eq([first_column]);
    let is_comment = |row: &Row| {
        let text = row.cell(0);
        text.starts_with('#') && (text.contains(": ") || (text.starts_with("# ") && row.filled().count() == 1))
    };
    let index = rows.iter().position(|row| !is_title(row) && !is_comment(row)).ok_or("the table has no header")?;
    let (above, header, below) = (&rows[..index], &rows[index], &rows[index + 1..]);
    let line = header.line;
    let unclear = |cause: String| {
        Err(format!("{cause}. Give the line with the column names as --header-line N, or use --no-header"))
    };

    // One word directly above the table may be the header of a single column whose values contain separators.
    if let Some(title) = above.last().filter(|row| row.line + 1 == line && !is_comment(row))
        && title.cells.len() == 1
        && !title.cell(0).contains(' ')
    {
        return unclear(format!("line {} ({}) could be a title or the header", title.line, title.excerpt()));
    }
    let titles: Vec<&Row> = above.iter().filter(|row| !is_comment(row)).collect();
    if !are_titles(&titles, header, below) {
        let first = titles[0];
        return unclear(format!(
            "the header could be line {} ({}) or line {line} ({})",
            first.line,
            first.excerpt(),
            header.excerpt()
        ));
    }
    let Some(next) = below.first() else { return Ok(index) };
    if !has_columns && next.line > line + 1 && below.get(1).is_some_and(|row| row.line == next.line + 1) {
        return unclear(format!("line {line} ({}) could be a title or the header", header.excerpt()));
    }
    if header.filled().any(|column| is_data(header, below, column)) {
        return unclear(format!("line {line} ({}) looks like data, and not like column names", header.excerpt()));
    }
    // Some programs give a first column of row numbers no name.
    let is_unnamed = |column: &usize| *column > 0 && *column < header.cells.len() && header.cell(*column).is_empty();
    if let Some(column) = below.iter().flat_map(Row::filled).find(is_unnamed) {
        return unclear(format!("line {line} ({}) has no name for column {}", header.excerpt(), column + 1));
    }
    if is_second_header(next, &below[1..]) {
        return Err(format!(
            "line {} ({}) has text above columns of numbers, like a second header or units. Remove it, or give the line \
             with the column names as --header-line N",
            next.line,
            next.excerpt()
        ));
    }
    Ok(index)
}

/// Whether these rows of one value are clearly titles. They could also be the start of a single column, in which the
/// supposed header is the first row with a remark beside it.
fn are_titles(titles: &[&Row], header: &Row, below: &[Row]) -> bool {
    let Some(last) = titles.last() else { return true };
    let wide_rows = below.iter().filter(|row| row.filled().count() > 1).count();
    // The rows of a single column would all end with a separator, or none would.
    let is_padded = |row: &Row| row.cells.len() > 1;
    if wide_rows < below.len() && below.iter().all(is_padded) && !titles.iter().copied().any(is_padded) {
        return true;
    }
    let is_set_apart = last.line + 1 < header.line;
    if is_set_apart && titles.len() == 1 {
        return wide_rows > 0;
    }
    let labels_numbers = header.filled().any(|column| {
        let numbers = below.iter().filter(|row| is_number(row.cell(column))).count();
        !is_number(header.cell(column)) && numbers * 2 > below.len()
    });
    let is_phrase = |row: &&Row| row.filled().all(|column| row.cell(column).contains(' '));
    let is_table_full = wide_rows == below.len() && wide_rows >= titles.len();
    let has_strong_sign = titles.len() == 1 || labels_numbers || header.filled().count() > 2;
    let weak_signs = [is_set_apart, is_table_full, titles.len() <= MAX_TITLES, titles.iter().all(is_phrase)];
    let has_two_weak_signs = weak_signs.into_iter().filter(|sign| *sign).count() >= 2;
    // In a list, few rows have a remark.
    wide_rows * 2 > below.len() && (has_strong_sign || has_two_weak_signs)
}

pub(super) fn repeats(header: &Row, row: &Row) -> bool {
    (0..header.cells.len().max(row.cells.len())).all(|column| header.cell(column) == row.cell(column))
}

/// Also true for dates and times.
fn is_number(cell: &str) -> bool {
    cell.contains(|c: char| c.is_ascii_digit()) && !cell.contains(char::is_alphabetic)
}

/// Whether a cell of the header resembles the values below it.
fn is_data(header: &Row, below: &[Row], column: usize) -> bool {
    let name = header.cell(column);
    let without_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    let extension = |text: &str| text.rsplit_once('.').map(|(_, end)| end.to_lowercase()).filter(|end| !end.is_empty());
    let resembles = |value: &str| {
        (is_number(name) && is_number(value))
            || (name != without_digits(name) && without_digits(name) == without_digits(value))
            || (extension(name).is_some() && extension(name) == extension(value))
            || ["://", "@"].iter().any(|part| name.contains(part) && value.contains(part))
            || (name.starts_with(['/', '.']) && value.contains('/'))
    };
    below.iter().filter(|row| !repeats(header, row)).any(|row| resembles(row.cell(column)))
}

fn is_second_header(row: &Row, below: &[Row]) -> bool {
    let is_label = |column: usize| !MISSING.contains(&row.cell(column).to_lowercase().as_str());
    below.len() >= 2
        && !row.cells.iter().any(|cell| cell.contains(|c: char| c.is_ascii_digit()))
        && row.filled().any(|column| is_label(column) && below.iter().all(|row| is_number(row.cell(column))))
}

/// Whether the last row of a table sums up the others.
pub(super) fn is_total(row: &Row) -> bool {
    let mut cells = row.filled().map(|column| row.cell(column));
    let label = cells.next().unwrap_or_default().trim_end_matches(':').to_lowercase();
    ["total", "totals", "grand total", "sum", "summe", "gesamt", "totale", "totaal", "合计", "合計"]
        .contains(&&label[..])
        && cells.any(is_number)
}
