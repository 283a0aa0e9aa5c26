//! SARIF 2.1.0, with the additional fields that GitHub requires. Results are written one at a time.

use super::{Report, display};
use crate::item::{Found, Key};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, Write};

/// GitHub's limits. It truncates descriptions, shows only some results, and rejects a file that exceeds the other limits.
const MAX_DESCRIPTION: usize = 1_024;
const MAX_SHOWN_RESULTS: usize = 5_000;
const MAX_RESULTS: usize = 25_000;
const MAX_TAGS: usize = 20;

const HELP: &str = "Anyone who can read the file can use the secret. Revoke it, keep its replacement in a secret store, and \
                    remove it from the file. It stays in the history of the repository.";

impl Report {
    pub(super) fn sarif_warning(&self) -> Option<String> {
        let count = self.findings().count();
        let limits =
            format!("GitHub shows only {MAX_SHOWN_RESULTS}, and rejects more than {MAX_RESULTS} or 10 MB gzipped");
        (count > MAX_SHOWN_RESULTS).then(|| format!("the SARIF report has {count} results. {limits}"))
    }

    pub(super) fn write_sarif(&self, out: &mut dyn Write) -> io::Result<()> {
        let used: BTreeSet<&str> = self.findings().map(|(_, found)| found.rule.as_str()).collect();
        let used = Vec::from_iter(used);
        let rules: Vec<Value> = used.iter().map(|id| self.sarif_rule(id)).collect();
        let tool = json!({ "driver": { "name": "gossip-scan", "semanticVersion": env!("CARGO_PKG_VERSION"), "rules": rules } });
        write!(out, r#"{{"$schema":"https://json.schemastore.org/sarif-2.1.0.json","version":"2.1.0","runs":[{{"#)?;
        write!(out, r#""tool":{},"columnKind":"unicodeCodePoints","invocations":[{{"#, display::json(&tool)?)?;
        write!(out, r#""executionSuccessful":{},"toolExecutionNotifications":"#, self.is_complete())?;
        write_array(out, self.skipped().map(|(file, reason)| notification(file, reason)))?;
        write!(out, r#"}}],"results":"#)?;
        let index = |found: &Found| used.binary_search(&found.rule.as_str()).unwrap_or_default();
        write_array(out, self.findings().map(|(file, found)| self.sarif_result(file, found, index(found))))?;
        writeln!(out, "}}]}}")
    }

    fn sarif_rule(&self, id: &str) -> Value {
        let rule = self.rules.get(id);
        let text = rule.map(|rule| rule.description.as_str()).filter(|text| !text.is_empty()).unwrap_or(id);
        let text: String = text.chars().take(MAX_DESCRIPTION).collect();
        // The schema requires distinct tags.
        let mut seen = BTreeSet::new();
        let tags = std::iter::once("security").chain(rule.into_iter().flat_map(|rule| &rule.tags).map(String::as_str));
        let tags: Vec<&str> = tags.filter(|tag| seen.insert(*tag)).take(MAX_TAGS).collect();
        let mut described = json!({
            "id": id,
            "shortDescription": { "text": text },
            "fullDescription": { "text": text },
            "help": { "text": HELP },
            "defaultConfiguration": { "level": "error" },
            // GitHub shows this number as the severity "high".
            "properties": { "tags": tags, "security-severity": "8.0" },
        });
        if let Some(link) = rule.and_then(|rule| help_uri(&rule.documentation)) {
            described["helpUri"] = json!(link);
        }
        described
    }

    fn sarif_result(&self, file: &Key, found: &Found, rule_index: usize) -> Value {
        let record = self.record(file, found);
        // A finding for a whole file, or inside an archive, is shown at the start of the file.
        let mut region = json!({ "startLine": 1, "startColumn": 1, "endLine": 1, "endColumn": 1 });
        if found.start_line > 0 && found.member.is_none() {
            region = json!({
                "startLine": found.start_line,
                "startColumn": found.start_column,
                "endLine": found.end_line,
                // SARIF's end column is exclusive.
                "endColumn": found.end_column + 1,
            });
            if let Some(text) = &found.text {
                region["snippet"] = json!({ "text": text.secret });
            }
        }
        json!({
            "ruleId": found.rule,
            "ruleIndex": rule_index,
            "level": "error",
            "message": { "text": format!("{} detected a secret in {}.", found.rule, record.file) },
            "locations": [{ "physicalLocation": { "artifactLocation": { "uri": uri(&file.0) }, "region": region } }],
            "partialFingerprints": { "gossipScan/v1": record.fingerprint },
            "properties": { "confidence": record.confidence, "confidenceReason": record.confidence_reason },
        })
    }
}

fn notification(file: &Key, reason: &str) -> Value {
    json!({
        "level": "error",
        "message": { "text": format!("Not scanned: {}: {reason}", display::path(&file.0)) },
        "locations": [{ "physicalLocation": { "artifactLocation": { "uri": uri(&file.0) } } }],
    })
}

fn write_array(out: &mut dyn Write, values: impl Iterator<Item = Value>) -> io::Result<()> {
    out.write_all(b"[")?;
    for (index, value) in values.enumerate() {
        write!(out, "{}{}", if index > 0 { "," } else { "" }, display::json(&value)?)?;
    }
    out.write_all(b"]")
}

/// A rule's documentation, if it is a valid HTTP URL. Rule files can have any text there.
fn help_uri(documentation: &str) -> Option<&str> {
    let rest = documentation.strip_prefix("https://").or_else(|| documentation.strip_prefix("http://"))?;
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/?#!$&'()*+,;=%".contains(&byte);
    let is_escape =
        |text: &str| text.get(..2).is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    (rest.bytes().all(is_valid) && rest.matches('#').count() < 2 && rest.split('%').skip(1).all(is_escape))
        .then_some(documentation)
}

/// Percent-encodes a path. The scheme and host of a bucket or repository URL are kept.
fn uri(path: &[u8]) -> String {
    let (origin, path) = path.split_at(display::origin_length(path));
    let mut uri = String::from(if origin.is_empty() && path.starts_with(b"/") { "file://" } else { "" });
    for (text, kept) in [(origin, &b"-._~/:@+"[..]), (path, b"-._~/")] {
        for byte in text {
            if byte.is_ascii_alphanumeric() || kept.contains(byte) {
                uri.push(char::from(*byte));
            } else {
                _ = write!(uri, "%{byte:02X}");
            }
        }
    }
    uri
}
