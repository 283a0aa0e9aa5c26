//! Normalizes the keys of a rules file. The build script uses this module too.

/// The config parser that gitleaks uses does not distinguish `secretGroup` from `secretgroup`.
pub(crate) fn lower_case_keys(value: toml::Value) -> toml::Value {
    match value {
        toml::Value::Table(table) => toml::Value::Table(
            table.into_iter().map(|(key, value)| (key.to_lowercase(), lower_case_keys(value))).collect(),
        ),
        toml::Value::Array(array) => toml::Value::Array(array.into_iter().map(lower_case_keys).collect()),
        other => other,
    }
}
