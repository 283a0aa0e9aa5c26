//! SARIF 2.1.0, with all that GitHub requires beyond it: texts of each rule, and a region of each result.

use super::{Report, display};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::io::{self, Write};

/// What GitHub takes of a description.
const LONGEST_TEXT: usize = 1_024;
const HELP: &str = "Anyone who can read the file can use the secret. Revoke it, keep its replacement in a secret store, and \
                    remove it from the file. It stays in the history of the repository.";

impl Report {
    pub(super) fn write_sarif(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut used: Vec<&String> = self.findings().map(|(_, found)| &found.rule).collect();
        used.sort_unstable();
        used.dedup();
        let rules: Vec<Value> = used
            .iter()
            .map(|id| {
                let rule = self.rules.get(*id);
                let text = rule.map(|rule| &rule.description).filter(|text| !text.is_empty()).unwrap_or(*id);
                let tags = rule.map_or(&[][..], |rule| rule.tags.as_slice());
                let tags = [&["security".to_owned()][..], tags].concat();
                let text = text.chars().take(LONGEST_TEXT).collect::<String>();
                let mut described = json!({
                    "id": id,
                    "shortDescription": { "text": text },
                    "fullDescription": { "text": text },
                    "help": { "text": HELP },
                    "defaultConfiguration": { "level": "error" },
                    // By this number GitHub tells findings about security from others, and calls them high.
                    "properties": { "tags": tags, "security-severity": "8.0" },
                });
                if let Some(rule) = rule.filter(|rule| !rule.documentation.is_empty()) {
                    described["helpUri"] = json!(rule.documentation);
                }
                described
            })
            .collect();
        let results = self.findings().map(|(file, found)| {
            let record = self.record(file, found);
            // The start of the file stands for the file, and for a place within an archive, which the message names.
            let region = json!({ "startLine": 1, "startColumn": 1, "endLine": 1, "endColumn": 1 });
            let mut location = json!({ "artifactLocation": { "uri": uri(&file.0) }, "region": region });
            if found.start_line > 0 && found.member.is_none() {
                // The end column of SARIF is the one behind the text.
                location["region"] = json!({
                    "startLine": found.start_line,
                    "startColumn": found.start_column,
                    "endLine": found.end_line,
                    "endColumn": found.end_column + 1,
                });
                if let Some(text) = &found.text {
                    location["region"]["snippet"] = json!({ "text": text.secret });
                }
            }
            json!({
                "ruleId": found.rule,
                "ruleIndex": used.binary_search(&&found.rule).unwrap_or_default(),
                "level": "error",
                "message": { "text": format!("{} has found a secret in {}.", found.rule, record.file) },
                "locations": [{ "physicalLocation": location }],
                "partialFingerprints": { "gossipScan/v1": record.fingerprint },
            })
        });
        let skipped = self.skipped().map(|(file, reason)| {
            json!({
                "level": "error",
                "message": { "text": format!("Not scanned: {}: {reason}", display::path(&file.0)) },
                "locations": [{ "physicalLocation": { "artifactLocation": { "uri": uri(&file.0) } } }],
            })
        });
        let log = json!({
            "$schema": "https://json.schemastore.org/sarif-2.1.0.json",
            "version": "2.1.0",
            "runs": [{
                "tool": { "driver": {
                    "name": "gossip-scan",
                    "semanticVersion": env!("CARGO_PKG_VERSION"),
                    "rules": rules,
                } },
                "columnKind": "unicodeCodePoints",
                "invocations": [{
                    "executionSuccessful": self.skipped().next().is_none(),
                    "toolExecutionNotifications": skipped.collect::<Vec<_>>(),
                }],
                "results": results.collect::<Vec<_>>(),
            }],
        });
        writeln!(out, "{}", display::json(&log)?)
    }
}

/// A path as an address: every byte that could mean something else is escaped.
fn uri(path: &[u8]) -> String {
    let bucket = path.strip_prefix(b"s3://");
    let mut uri = String::from(if path.starts_with(b"/") { "file://" } else { bucket.map_or("", |_| "s3://") });
    for byte in bucket.unwrap_or(path) {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' | b'/' => uri.push(char::from(*byte)),
            _ => _ = write!(uri, "%{byte:02X}"),
        }
    }
    uri
}
