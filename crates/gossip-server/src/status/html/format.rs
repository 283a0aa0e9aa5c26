//! Formats numbers, durations and keys for people.

use std::time::Duration;

pub(super) use gossip_common::format::{count, number};

/// Longer keys are truncated to this many characters.
const MAX_KEY_CHARS: usize = 64;

/// Rounds down, so that unfinished work never shows as 100 %.
pub(super) fn percent(part: u64, total: u64) -> String {
    format!("{} %", (u128::from(part) * 100).checked_div(total.into()).unwrap_or(0))
}

/// At most two units, as in `3 h 20 min`.
pub(super) fn duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let pair = |large: u64, large_unit, small: u64, small_unit| match small {
        0 => format!("{large} {large_unit}"),
        _ => format!("{large} {large_unit} {small} {small_unit}"),
    };
    match seconds {
        0 => "< 1 s".into(),
        1..60 => format!("{seconds} s"),
        60..3_600 => pair(seconds / 60, "min", seconds % 60, "s"),
        3_600..172_800 => pair(seconds / 3_600, "h", seconds / 60 % 60, "min"),
        _ => count(seconds / 86_400, "day"),
    }
}

pub(super) fn rate(per_second: f64) -> String {
    gossip_common::format::rate(per_second, ["/s", "/min", "/h"])
}

pub(super) fn bytes(size: u64) -> String {
    let mebibytes = size as f64 / f64::from(1 << 20);
    if mebibytes < 1_024.0 { format!("{mebibytes:.1} MiB") } else { format!("{:.1} GiB", mebibytes / 1_024.0) }
}

pub(super) fn key(key: &[u8]) -> String {
    text_or_hex(key, MAX_KEY_CHARS)
}

/// Shows bytes as text if they are printable, and in hexadecimal otherwise.
pub(super) fn text_or_hex(bytes: &[u8], max_chars: usize) -> String {
    if let Ok(text) = std::str::from_utf8(bytes)
        && !text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace())
    {
        return truncate(text, max_chars);
    }
    truncate(&format!("0x{}", hex::encode(&bytes[..bytes.len().min(max_chars)])), max_chars)
}

pub(super) fn truncate(text: &str, max_chars: usize) -> String {
    text.char_indices().nth(max_chars).map_or_else(|| text.into(), |(end, _)| format!("{}…", &text[..end]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_durations_are_readable() {
        assert_eq!([0, 999, 1_000, 31_004, 1_000_000].map(number), ["0", "999", "1,000", "31,004", "1,000,000"]);
        let durations = [0, 59, 60, 61, 3_600, 12_000, 259_200].map(|seconds| duration(Duration::from_secs(seconds)));
        assert_eq!(durations, ["< 1 s", "59 s", "1 min", "1 min 1 s", "1 h", "3 h 20 min", "3 days"]);
        assert_eq!([1_234.4, 2.5, 0.5, 0.001].map(rate), ["1,234/s", "2.5/s", "30/min", "3.6/h"]);
    }

    #[test]
    fn only_finished_work_is_100_percent() {
        assert_eq!(percent(u64::MAX - 1, u64::MAX), "99 %");
        assert_eq!(percent(7, 7), "100 %");
        assert_eq!(percent(0, 0), "0 %");
    }

    #[test]
    fn keys_are_text_or_hexadecimal_and_have_a_limited_length() {
        assert_eq!(key("größe".as_bytes()), "größe");
        assert_eq!(key(b"\x00a\xff"), "0x0061ff");
        assert_eq!(key("ü".repeat(2_000).as_bytes()), format!("{}…", "ü".repeat(MAX_KEY_CHARS)));
        assert_eq!(key(&[0; 4_096]).chars().count(), MAX_KEY_CHARS + 1);
    }
}
