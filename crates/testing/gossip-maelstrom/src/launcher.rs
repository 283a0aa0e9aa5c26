//! Reads the command line of the parent Maelstrom process.

use std::fs;
use std::os::unix::process::parent_id;

use serde_json::{Value, json};

/// The result of a read before any add, if the parent process is Maelstrom and its arguments specify the workload.
///
/// Sets and counters use the same read request, so the workload cannot be inferred from it.
pub(crate) fn empty_value() -> Option<Value> {
    let command = fs::read(format!("/proc/{}/cmdline", parent_id())).ok()?;
    let command = String::from_utf8_lossy(&command);
    match option(command.split('\0'), &["-w", "--workload"])? {
        "g-set" => Some(json!([])),
        "g-counter" | "pn-counter" => Some(json!(0)),
        _ => None,
    }
}

/// The value of an option, given as `--name value` or `--name=value`.
pub(crate) fn option<'a>(mut words: impl Iterator<Item = &'a str>, names: &[&str]) -> Option<&'a str> {
    while let Some(word) = words.next() {
        if names.contains(&word) {
            return words.next();
        }
        if let Some((name, value)) = word.split_once('=')
            && names.contains(&name)
        {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::option;

    #[test]
    fn an_option_is_found_in_both_forms() {
        let find = |line: &'static str| option(line.split(' '), &["-w", "--workload"]);
        assert_eq!(find("test -w g-set --bin x"), Some("g-set"));
        assert_eq!(find("test --bin x --workload=g-counter"), Some("g-counter"));
        assert_eq!(find("test --bin x"), None);
        assert_eq!(find("test -w"), None);
    }
}
