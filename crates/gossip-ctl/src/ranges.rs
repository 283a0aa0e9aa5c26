//! Catches ranges in `shard register` that probably do not mean what the user intended.

use gossip_client::{Error, Range, Reason, ShardSpec};

use crate::invoked::GOSSIPCTL;
use crate::parse::{ShardArg, show_range};

fn numbers_hint() -> String {
    format!(
        "Keys are compared as bytes, not as numbers, so 9 is after 10. Pad numbers with zeros, or use \
         `{GOSSIPCTL} run create RUN --ids FROM..TO`"
    )
}

/// Returns warnings, or an error for an argument that would most likely be misread.
pub(crate) fn validate(shards: &[ShardArg]) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    for shard in shards {
        warnings.extend(check_equals_sign(shard, shards)?);
    }
    let mut ranges = shards.iter().map(|shard| &shard.spec.range);
    if let Some(range) = ranges.find(|range| has_unpadded_numbers(range) && !is_reversed(range)) {
        warnings.push(format!("{} is not a range of numbers. {}", show_range(range), numbers_hint()));
    }
    Ok(warnings)
}

/// `a:dt=1..` is the shard `a:dt` from key `1`, but the user may mean the shard `a` from key `dt=1`.
fn check_equals_sign(shard: &ShardArg, all: &[ShardArg]) -> Result<Option<String>, String> {
    let ShardArg { text, spec: ShardSpec { shard: name, range, .. } } = shard;
    let Some((short_name, prefix)) = name.split_once(':') else { return Ok(None) };
    let hint = format!("If the `=` belongs to the key, write {short_name}={}", &text[short_name.len() + 1..]);
    let signs = |key: &[u8]| key.iter().filter(|byte| **byte == b'=').count();
    let prefix = format!("{prefix}=");
    let mut keys = all.iter().flat_map(|other| [&other.spec.range.start, &other.spec.range.end]);
    let is_suspicious = signs(&range.end) > signs(&range.start) || keys.any(|key| key.starts_with(prefix.as_bytes()));
    // A range with an empty start cannot come from an `=` that belongs to the key.
    match range.start.is_empty() {
        true => Ok(None),
        false if is_suspicious => {
            Err(format!("{text} is ambiguous. {hint}. Otherwise specify the keys in hexadecimal"))
        }
        false => Ok(Some(format!("{text} is parsed as the shard {name} with the range {}. {hint}", show_range(range)))),
    }
}

fn has_unpadded_numbers(range: &Range) -> bool {
    let is_number = |key: &[u8]| !key.is_empty() && key.iter().all(u8::is_ascii_digit);
    is_number(&range.start) && is_number(&range.end) && range.start.len() != range.end.len()
}

fn is_reversed(range: &Range) -> bool {
    !range.end.is_empty() && range.start >= range.end
}

/// Adds the likely cause to a rejected registration.
pub(crate) fn explain(mut error: Error, shards: &[ShardArg]) -> Error {
    let is_range_error = matches!(error.kind(), Reason::InvalidArgument | Reason::ShardOverlap);
    if is_range_error
        && shards.iter().map(|shard| &shard.spec.range).any(|range| is_reversed(range) || has_unpadded_numbers(range))
    {
        error.message = format!("{}. {}", error.message, numbers_hint());
    }
    error
}

#[cfg(test)]
mod tests {
    fn check(line: &str) -> Result<Vec<String>, String> {
        super::validate(&line.split(' ').map(|text| crate::parse::shard(text).unwrap()).collect::<Vec<_>>())
    }

    #[test]
    fn an_equals_sign_never_changes_a_range_silently() {
        assert!(check("a:dt=2024-03..dt=2024-04").unwrap_err().contains("write a=dt=2024-03..dt=2024-04"));
        assert!(check("a:..dt=03 b:dt=03..").is_err() && check("a:x=1..y=2").is_err());
        assert!(check("a:dt=03..").unwrap()[0].contains("the shard a:dt with the range 03.."));
        assert!(check("a:b=k=1..k=2").is_ok());
        assert_eq!(check("a=dt=03..dt=04 b:..m c:d=..x"), Ok(vec![]));
    }

    #[test]
    fn numbers_of_different_lengths_get_a_warning() {
        assert!(check("a:1..100000").unwrap()[0].contains("--ids"));
        assert_eq!(check("a:..100 b:100..200 c:200.."), Ok(vec![]));
    }
}
