//! Parses and prints durations, keys and shard specifications.

use std::time::Duration;

use bytesize::ByteSize;
use gossip_client::{Range, ShardSpec};

/// The bytes of a key. This is a newtype, because clap treats a bare `Vec` as a list of arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key(pub Vec<u8>);

/// A run's lease limit. This is a newtype, because clap treats a bare `Option` as an optional argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit(pub Option<u32>);

/// How long an ended run is kept. `None` means forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention(pub Option<Duration>);

/// A shard to register, with the argument that describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardArg {
    pub text: String,
    pub spec: ShardSpec,
}

/// A longer time has the same effect, but would overflow clocks and gRPC's timeouts.
const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

pub fn duration(text: &str) -> Result<Duration, String> {
    let time = humantime::parse_duration(text).map_err(|e| format!("{e}; use a duration such as 500ms, 30s, 5m"))?;
    Ok(time.min(CENTURY))
}

/// A duration greater than zero.
pub fn some_time(text: &str) -> Result<Duration, String> {
    let time = duration(text)?;
    if time.is_zero() { Err("must be more than zero; use a duration such as 500ms, 30s, 5m".into()) } else { Ok(time) }
}

/// A retention, or a lease that is long enough to start a command and to stop it in time.
pub fn at_least_a_second(text: &str) -> Result<Duration, String> {
    let time = duration(text)?;
    if time < Duration::from_secs(1) { Err("at least 1s".into()) } else { Ok(time) }
}

pub(super) fn retention(text: &str) -> Result<Retention, String> {
    if text == "forever" {
        return Ok(Retention(None));
    }
    at_least_a_second(text).map(|time| Retention(Some(time))).map_err(|why| format!("{why}, or `forever`"))
}

/// A number of shards or runs. `default` gives 0, as the service expects.
pub(super) fn quota(text: &str) -> Result<u64, String> {
    positive_or_default(text, text.parse().ok(), "a number")
}

/// Like [`quota`], with an optional unit.
pub(super) fn byte_quota(text: &str) -> Result<u64, String> {
    // A size that overflows is parsed as the maximum.
    let size = text.parse().ok().map(|size: ByteSize| size.as_u64()).filter(|size| *size < u64::MAX);
    positive_or_default(text, size, "a size such as 512MiB")
}

fn positive_or_default(text: &str, value: Option<u64>, form: &str) -> Result<u64, String> {
    match value {
        _ if text == "default" => Ok(0),
        Some(0) => Err("a quota is at least 1; `default` restores the default".into()),
        value => value.ok_or_else(|| format!("expected {form}, or `default`")),
    }
}

pub(super) fn op_id(text: &str) -> Result<u128, String> {
    let right = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let wrong = || format!("expected 32 hexadecimal digits, got {} characters", text.chars().count());
    if !right {
        return Err(wrong());
    }
    u128::from_str_radix(text, 16).map_err(|_| wrong())
}

/// Text, or hexadecimal digits after `0x`.
pub(super) fn key(text: &str) -> Result<Key, String> {
    bytes(text).map(Key)
}

fn bytes(text: &str) -> Result<Vec<u8>, String> {
    match text.strip_prefix("0x") {
        Some(digits) => hexadecimal(digits).map_err(|why| format!("{text:?}: after 0x {why}")),
        None => Ok(text.as_bytes().to_vec()),
    }
}

pub fn hexadecimal(digits: &str) -> Result<Vec<u8>, String> {
    hex::decode(digits).map_err(|_| "expected an even number of hexadecimal digits".into())
}

pub(super) fn limit(text: &str) -> Result<Limit, String> {
    let number = || text.parse().map_err(|_| "expected a number or `none`".to_string());
    Ok(Limit(if text == "none" { None } else { Some(number()?) }))
}

/// Formats a key so that [`key`] can parse it: text if that is unambiguous, otherwise hexadecimal digits.
pub(super) fn show_key(key: &[u8]) -> String {
    let plain = |text: &&str| text.chars().all(|c| !c.is_control() && !c.is_whitespace());
    let text = std::str::from_utf8(key).ok().filter(plain);
    match text.filter(|text| !text.starts_with("0x") && !text.contains("..")) {
        Some(text) => text.to_string(),
        None => format!("0x{}", hex::encode(key)),
    }
}

/// Formats a key for display: like [`show_key`], but text with spaces is quoted instead of hexadecimal.
pub fn readable_key(key: &[u8]) -> String {
    let shown = show_key(key);
    match std::str::from_utf8(key) {
        Ok(text) if text != shown && !text.starts_with("0x") && !text.contains(char::is_control) => format!("'{text}'"),
        _ => shown,
    }
}

/// Formats a range so that [`shard`] can parse it.
pub(super) fn show_range(range: &Range) -> String {
    format!("{}..{}", show_key(&range.start), show_key(&range.end))
}

/// Parses `NAME:START..END`, or `NAME=START..END` if the name contains a colon.
pub(super) fn shard(text: &str) -> Result<ShardArg, String> {
    const FORM: &str = "expected NAME:START..END, for example a:..m";
    let (head, end) = text.split_once("..").ok_or(FORM)?;
    let (name, start) = head.split_once('=').or_else(|| head.split_once(':')).ok_or(FORM)?;
    if name.is_empty() {
        return Err(FORM.into());
    }
    Ok(ShardArg { text: text.into(), spec: ShardSpec::new(name, bytes(start)?, bytes(end)?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_is_rejected_as_a_timeout() {
        assert_eq!(duration("0s"), Ok(Duration::ZERO));
        assert!(some_time("0s").unwrap_err().contains("more than zero"));
        assert_eq!(some_time("500ms"), Ok(Duration::from_millis(500)));
    }

    #[test]
    fn keys_are_text_or_hexadecimal() {
        assert_eq!(key("dog"), Ok(Key(b"dog".to_vec())));
        assert_eq!(key("0x00ff"), Ok(Key(vec![0, 255])));
        assert_eq!(key("0x"), Ok(Key(vec![])));
        for wrong in ["0x0", "0xzz", "0x+1", "0xé"] {
            assert!(key(wrong).unwrap_err().contains("hexadecimal"), "{wrong}");
        }
    }

    #[test]
    fn a_printed_key_parses_to_the_same_bytes() {
        for bytes in [&b"dog"[..], b"", b"0xdog", b"a b", b"a..b", b"\x00\xff", "schl\u{fc}ssel".as_bytes(), b"\n"] {
            let text = show_key(bytes);
            assert_eq!(key(&text), Ok(Key(bytes.to_vec())), "{text}");
        }
        assert_eq!(show_key(b"dog"), "dog");
        assert_eq!([&b"dog"[..], b"a b", b"a\n"].map(readable_key), ["dog", "'a b'", "0x610a"]);
        assert_eq!(show_range(&Range::new("", "m")), "..m");
    }

    #[test]
    fn shards_are_name_and_range() {
        let shard = |text| shard(text).map(|shard| shard.spec);
        assert_eq!(shard("a:..m"), Ok(ShardSpec::new("a", "", "m")));
        assert_eq!(shard("b:m.."), Ok(ShardSpec::new("b", "m", "")));
        assert_eq!(shard("all:.."), Ok(ShardSpec::new("all", "", "")));
        assert_eq!(shard("x:0x00..0xff"), Ok(ShardSpec::new("x", [0], [255])));
        assert_eq!(shard("a:b=k:1..k:2"), Ok(ShardSpec::new("a:b", "k:1", "k:2")));
        for wrong in ["a", "a:", "a:m", "..", ":a..b", "a:0x0.."] {
            assert!(shard(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn errors_name_the_expected_form() {
        assert_eq!(op_id("000000000000000000000000000000ff"), Ok(255));
        for wrong in ["ff", "+00000000000000000000000000000ff", ""] {
            assert!(op_id(wrong).unwrap_err().contains("32 hexadecimal digits"), "{wrong}");
        }
        assert_eq!(duration("1m 30s"), Ok(Duration::from_secs(90)));
        assert!(duration("30").unwrap_err().contains("30s"));
    }
}
