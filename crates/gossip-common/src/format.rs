//! Formats numbers and rates for `gossipctl` and the status page.

/// Formats `1234567` as `1,234,567`.
pub fn number(value: u64) -> String {
    match value {
        0..1_000 => value.to_string(),
        _ => format!("{},{:03}", number(value / 1_000), value % 1_000),
    }
}

/// Formats a count with its noun: `1 shard`, `1,500 shards`.
pub fn count(value: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(value), if value == 1 { "" } else { "s" })
}

/// Shortens text to at most `max_bytes`, and ends it with `…` if anything is missing.
pub fn shortened(text: &str, max_bytes: usize) -> String {
    const MORE: &str = "…";
    if text.len() <= max_bytes {
        return text.into();
    }
    let end = (0..=max_bytes.saturating_sub(MORE.len())).rfind(|end| text.is_char_boundary(*end));
    format!("{}{MORE}", &text[..end.unwrap_or(0)])
}

/// Uses the shortest unit of time in which at least one item completes. `suffixes` are the labels for a second, a
/// minute and an hour.
pub fn rate(per_second: f64, suffixes: [&str; 3]) -> String {
    let [second, minute, hour] = suffixes;
    let (value, suffix) = match per_second {
        1.0.. => (per_second, second),
        _ if per_second * 60.0 >= 1.0 => (per_second * 60.0, minute),
        _ => (per_second * 3_600.0, hour),
    };
    if value < 10.0 { format!("{value:.1}{suffix}") } else { format!("{}{suffix}", number(value.round() as u64)) }
}
