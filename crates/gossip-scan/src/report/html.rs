//! A self-contained HTML page, grouped by secret.

use super::{Report, best_evidence, display, ignored};
use crate::item::REDACTED;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use sha2::{Digest, Sha256};
use std::io::{self, Write};

const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

impl Report {
    pub(super) fn write_html(&self, out: &mut dyn Write) -> io::Result<()> {
        let findings = self.by_secret();
        let hash = |source: &str| BASE64_STANDARD.encode(Sha256::digest(source));
        let policy =
            format!("default-src 'none'; style-src 'sha256-{}'; script-src 'sha256-{}'", hash(STYLE), hash(SCRIPT));
        writeln!(out, "<!DOCTYPE html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">")?;
        writeln!(out, "<meta http-equiv=\"Content-Security-Policy\" content=\"{policy}\">")?;
        writeln!(out, "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">")?;
        writeln!(out, "<title>Secret scan report</title>\n<style>{STYLE}</style>\n<h1>Secret scan report</h1>")?;
        let secrets = findings.groups().count();
        writeln!(
            out,
            "<p>Secrets: {secrets}. Locations: {}. Accepted: {}.</p>",
            self.findings().count(),
            self.accepted
        )?;
        if !self.is_complete() {
            let count = self.skipped().count();
            writeln!(
                out,
                "<p class=\"incomplete\">The scan is incomplete. <a href=\"#unscanned\">Not scanned: {count}</a></p>"
            )?;
        }
        writeln!(
            out,
            "<p><label>Filter <input id=\"filter\" type=\"search\" placeholder=\"rule, file, author or confidence\"></label>"
        )?;
        writeln!(out, "<output id=\"shown\"></output></p>")?;
        for group in findings.groups() {
            let first = group[0].found;
            let description = self.rules.get(&first.rule).map_or("", |rule| &rule.description);
            writeln!(
                out,
                "<section class=\"secret\"><h2>{} <small>{}</small> <small>({})</small></h2><ul>",
                escape(&first.rule),
                escape(description),
                best_evidence(group)
            )?;
            for finding in group {
                write!(out, "<li>{}", escape(&display::location(finding.file, finding.found)))?;
                if let Some(commit) = &finding.found.commit {
                    write!(out, " <q>{}</q>", escape(&commit.message))?;
                }
                if finding.found.start_line > 0 {
                    let context = escape(finding.found.context.as_deref().unwrap_or_default());
                    let secret = escape(finding.found.text.as_ref().map_or(REDACTED, |text| &text.secret));
                    write!(out, "<code>{context}<mark>{secret}</mark></code>")?;
                }
                let fingerprint =
                    ignored::stable_fingerprint(&display::place(finding.file, finding.found), finding.found);
                writeln!(out, " <small>To accept it, add to .gitleaksignore: {}</small></li>", escape(&fingerprint))?;
            }
            writeln!(out, "</ul></section>")?;
        }
        if !self.is_complete() {
            writeln!(out, "<section id=\"unscanned\"><h2>Not scanned</h2><ul>")?;
            for (file, reason) in self.skipped() {
                writeln!(out, "<li>{}: {}</li>", escape(&display::path(&file.0)), escape(reason))?;
            }
            writeln!(out, "</ul></section>")?;
        }
        writeln!(out, "<script>{SCRIPT}</script>\n</html>")
    }
}

/// Escapes text for the content of an element. No scanned text is written into an attribute.
fn escape(text: &str) -> String {
    display::plain(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
