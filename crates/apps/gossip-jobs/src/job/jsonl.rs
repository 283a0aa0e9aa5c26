//! Reads a job's items from JSON Lines.

use std::collections::BTreeSet;

use serde_json::Value;

use super::layout::{self, Layout};
use super::list::List;

/// Every block stores the keys, so beyond this size they are left out.
const MAX_KEY_BYTES: usize = 2_048;

pub(super) fn parse(text: &str) -> Result<List, String> {
    let mut list = List::default();
    let mut keys = Some(Vec::new());
    let mut last = Value::Null;
    for (number, line) in (1..).zip(text.split(if text.contains('\n') { '\n' } else { '\r' })) {
        // Concatenated files may each start with a byte order mark.
        let line = line.trim_start_matches('\u{feff}').trim_ascii();
        if line.is_empty() {
            continue;
        }
        list.push(line.as_bytes(), number)?;
        last = serde_json::from_str(line).map_err(|error| invalid(number, &error))?;

        let members = layout::members(line).unwrap_or_default();
        let mut seen = BTreeSet::new();
        for (key, _) in &members {
            if !seen.insert(key) {
                return Err(format!("line {number} has the key {key:?} twice"));
            }
            if let Some(known) = keys.as_mut().filter(|known| !known.contains(key)) {
                known.push(key.clone());
                keys = keys.filter(|known| known.iter().map(|key| key.len() + 3).sum::<usize>() <= MAX_KEY_BYTES);
            }
        }
    }

    const CONVERT: &str = "To make each element an item, convert the file with: jq -c '.[]'";
    match (list.count, last.as_array()) {
        (0, _) => return Err("the list is empty".into()),
        (1, Some(elements)) if elements.iter().all(Value::is_object) => {
            return Err(format!("the file is one JSON array, and not one value per line. {CONVERT}"));
        }
        (1, Some(_)) => list.notes.push(format!("the only item is an array. {CONVERT}")),
        _ => {}
    }
    Ok(List { layout: Some(Layout::Json { keys }), ..list })
}

fn invalid(line: u64, error: &serde_json::Error) -> String {
    // The error's own line number is always 1.
    let cause = error.to_string().replace(" at line 1 column ", " at column ");
    let hint = if error.is_eof() { ". Each value must be on one line; `jq -c` writes that" } else { "" };
    format!("line {line} is not valid JSON: {cause}{hint}")
}
