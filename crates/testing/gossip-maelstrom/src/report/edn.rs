//! Access to EDN values.

use gossip_edn::Value;

pub(super) fn is_key(edn: &Value, name: &str) -> bool {
    matches!(edn, Value::Keyword(key) if key == name)
}

pub(super) fn get<'a>(edn: &'a Value, path: &[&str]) -> Option<&'a Value> {
    path.iter().try_fold(edn, |map, name| map.get(name))
}

/// A map's entries, sorted by key, so that the report does not depend on Clojure's hash order.
pub(super) fn sorted_entries(edn: &Value) -> Vec<(&Value, &Value)> {
    let mut entries: Vec<_> = edn.as_map().into_iter().flat_map(|map| map.iter()).collect();
    entries.sort_by_cached_key(|(key, _)| key.to_string());
    entries
}

pub(super) fn number(edn: &Value) -> Option<f64> {
    match edn {
        Value::Int(n) => Some(*n as f64),
        Value::Float(n) => Some(*n),
        // The parser keeps a ratio, such as `3/4`, as a symbol.
        Value::Symbol(ratio) => {
            let (numerator, denominator) = ratio.split_once('/')?;
            Some(numerator.parse::<i64>().ok()? as f64 / denominator.parse::<i64>().ok()? as f64)
        }
        _ => None,
    }
}
