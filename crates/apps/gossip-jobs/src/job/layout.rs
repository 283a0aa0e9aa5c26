//! The columns of a list's items: how they are stored, and how a name or a number selects one.

use gossip_ctl::show::printable;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Layout {
    /// An item is a row from [`join`]. A column without a name has its number as the name.
    Csv { columns: Vec<String>, has_header: bool },
    /// An item is a JSON value. `keys` has the keys of all items, or is `None` if they are too many.
    Json { keys: Option<Vec<String>> },
}

impl Layout {
    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a layout is always serializable")
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Layout> {
        serde_json::from_slice(bytes).ok()
    }

    pub(crate) fn names(&self) -> &[String] {
        match self {
            Layout::Csv { columns, .. } => columns,
            Layout::Json { keys } => keys.as_deref().unwrap_or_default(),
        }
    }

    /// A placeholder for each column, for messages.
    pub(crate) fn placeholders(&self) -> String {
        let placeholder = |(index, name): (usize, &String)| match simplified(name) {
            _ if is_name(name) => format!("{{{name}}}"),
            simple if !simple.is_empty() => format!("{{{simple}}}"),
            _ => format!("{{{}}}", index + 1),
        };
        printable(&self.names().iter().enumerate().map(placeholder).collect::<Vec<_>>().join(" "))
    }

    /// Fails if no item can have this column.
    pub(crate) fn check(&self, name: &str) -> Result<(), String> {
        match self {
            Layout::Json { keys: None } => Ok(()),
            _ => self.index(self.names(), name).map(drop).map_err(|error| match self.names() {
                [] => format!("{error}; the items have no columns"),
                _ => format!("{error}; the columns are {}", self.placeholders()),
            }),
        }
    }

    /// An exact name takes precedence over one that differs in case or punctuation.
    fn index(&self, names: &[String], wanted: &str) -> Result<usize, String> {
        let find = |is_match: &dyn Fn(&str) -> bool| -> Vec<usize> {
            (0..names.len()).filter(|index| is_match(&names[*index])).collect()
        };
        let mut found = find(&|name| name == wanted);
        if found.is_empty() {
            let simple = simplified(wanted);
            found = find(&|name| simplified(name) == simple);
        }
        // The keys of a JSON object have no order.
        if let (Layout::Csv { .. }, Ok(number)) = (self, wanted.parse::<usize>()) {
            found.extend(number.checked_sub(1).filter(|index| *index < names.len() && !found.contains(index)));
        }
        match found[..] {
            [index] => Ok(index),
            [] => Err(format!("there is no column {{{wanted}}}")),
            _ => Err(format!("{{{wanted}}} matches several columns")),
        }
    }

    /// The text of one column. A JSON value other than a string stays as it was written, so no number is rounded.
    pub(crate) fn column(&self, item: &[u8], name: &str) -> Result<String, String> {
        let damaged = || "the stored item is damaged".to_string();
        if let Layout::Csv { columns, .. } = self {
            let index = self.index(columns, name)?;
            return Ok(split(item, columns.len()).ok_or_else(damaged)?.swap_remove(index));
        }
        let members = std::str::from_utf8(item).ok().and_then(members).ok_or_else(damaged)?;
        let (keys, values): (Vec<_>, Vec<_>) = members.into_iter().unzip();
        let value = values[self.index(&keys, name).map_err(|error| format!("{error} in this item"))?];
        match serde_json::from_str::<String>(value) {
            Ok(text) if text.contains('\0') => Err(format!("{{{name}}} has a NUL, which no argument can have")),
            Ok(text) => Ok(text),
            Err(_) if value == "null" => Err(format!("{{{name}}} is null in this item")),
            Err(_) => Ok(value.into()),
        }
    }

    /// The names of an item's fields, in the order of the input.
    pub(crate) fn keys(&self, item: &[u8]) -> Option<Vec<String>> {
        match self {
            Layout::Csv { columns, .. } => Some(columns.clone()),
            Layout::Json { .. } => Some(members(str::from_utf8(item).ok()?)?.into_iter().map(|(key, _)| key).collect()),
        }
    }

    /// A row is an object of strings, or an array if the table has no header.
    pub(crate) fn fields(&self, item: &[u8]) -> Option<Value> {
        match self {
            Layout::Csv { columns, has_header: true } => {
                Some(columns.iter().cloned().zip(split(item, columns.len())?).collect())
            }
            Layout::Csv { columns, .. } => split(item, columns.len()).map(Value::from),
            Layout::Json { .. } => serde_json::from_slice(item).ok(),
        }
    }
}

fn is_letter(c: char) -> bool {
    c.is_ascii_alphanumeric() || !(c.is_ascii() || c.is_whitespace())
}

/// Whether a placeholder can have this name. Other text in braces is code, such as `{print $1}` or `{1..5}`.
pub(crate) fn is_name(text: &str) -> bool {
    let is_edge = |c: char| is_letter(c) || c == '_';
    text.starts_with(is_edge)
        && text.ends_with(is_edge)
        && text.chars().all(|c| is_edge(c) || " -.".contains(c))
        && !text.contains("..")
}

/// `Size (px)` becomes `size_px`.
fn simplified(name: &str) -> String {
    name.split(|c| !is_letter(c)).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_").to_lowercase()
}

/// A row as one CSV record with commas. A single cell is never quoted.
pub(super) fn join(cells: &[&str]) -> String {
    let quoted = |cell: &&str| {
        if cells.len() > 1 && cell.contains([',', '"', '\r', '\n', '\u{feff}']) {
            format!("\"{}\"", cell.replace('"', "\"\""))
        } else {
            cell.to_string()
        }
    };
    cells.iter().map(quoted).collect::<Vec<_>>().join(",")
}

/// The inverse of [`join`].
fn split(item: &[u8], width: usize) -> Option<Vec<String>> {
    if width == 1 {
        return Some(vec![String::from_utf8(item.to_vec()).ok()?]);
    }
    let record = csv::ReaderBuilder::new().has_headers(false).from_reader(item).into_records().next()?.ok()?;
    (record.len() == width).then(|| record.iter().map(String::from).collect())
}

/// The members of a valid JSON value, each with its original text. The keys of an array count from 1.
pub(super) fn members(json: &str) -> Option<Vec<(String, &str)>> {
    let mut members = Vec::new();
    let is_object = json.starts_with('{');
    let Some(mut rest) = json.strip_prefix(['{', '[']) else { return Some(members) };
    while !rest.trim_start().starts_with(['}', ']']) {
        let mut key = (members.len() + 1).to_string();
        if is_object {
            key = take(&mut rest)?.0;
            rest = rest.trim_start().strip_prefix(':')?;
        }
        members.push((key, take::<IgnoredAny>(&mut rest)?.1));
        rest = rest.trim_start().trim_start_matches(',');
    }
    Some(members)
}

/// Consumes one JSON value, and also returns its text.
fn take<'a, T: DeserializeOwned>(rest: &mut &'a str) -> Option<(T, &'a str)> {
    let mut values = serde_json::Deserializer::from_str(rest).into_iter();
    let value = values.next()?.ok()?;
    let (text, after) = rest.split_at_checked(values.byte_offset())?;
    *rest = after;
    Some((value, text.trim_start()))
}
