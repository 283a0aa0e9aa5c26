//! The name that a report shows for a finding.

const MAX_NAME: usize = 64;

/// The name in a statement such as `export NAME="`, which `before` ends with.
pub(super) fn assigned_in(before: &str) -> Option<&str> {
    let start = before.bytes().rev().take(2 * MAX_NAME).position(|byte| byte == b'\n');
    let line =
        start.map(|length| &before[before.len() - length..]).or((before.len() < 2 * MAX_NAME).then_some(before))?;
    let name = line.trim_end_matches([' ', '"', '\'']).strip_suffix(['=', ':'])?.trim_matches([' ', '\t', '"', '\'']);
    Some(["export ", "const ", "ENV ", "- "].iter().find_map(|word| name.strip_prefix(word)).unwrap_or(name))
}

/// Names are stored and shown, so anything that could itself be a secret is omitted.
pub(super) fn shown(name: &str, secret: &str) -> Option<Box<str>> {
    let is_word = |word: &str| {
        word.bytes().all(|byte| byte.is_ascii_alphanumeric())
            && (word.len() < 8 || !word.trim_end_matches(char::is_numeric).contains(char::is_numeric))
            && !crate::model::is_random(word)
    };
    let is_safe = (1..=MAX_NAME).contains(&name.len()) && name.split(['_', '-', '.']).all(is_word);
    (is_safe && !name.contains(secret)).then(|| name.into())
}
