//! Access to EDN values.

use clojure_reader::edn::Edn;

pub(super) fn is_key(edn: &Edn<'_>, name: &str) -> bool {
    matches!(edn, Edn::Key(key) if key.trim_start_matches(':') == name)
}

pub(super) fn get<'a, 'e>(edn: &'a Edn<'e>, path: &[&str]) -> Option<&'a Edn<'e>> {
    path.iter().try_fold(edn, |at, name| {
        let Edn::Map(map) = at else { return None };
        map.iter().find(|(key, _)| is_key(key, name)).map(|(_, value)| value)
    })
}

pub(super) fn number(edn: &Edn<'_>) -> Option<f64> {
    match edn {
        Edn::Int(n) => Some(*n as f64),
        Edn::Double(n) => Some(n.0),
        Edn::Rational((n, d)) => Some(*n as f64 / *d as f64),
        _ => None,
    }
}
