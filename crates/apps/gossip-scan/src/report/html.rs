//! A self-contained HTML page, grouped by secret.

use super::display::{self, plain};
use super::{Grouped, Report, best_evidence, ignored};
use crate::item::REDACTED;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use maud::{Html, html};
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
            writeln!(out, "{}", self.secret_section(group).into_string())?;
        }
        if !self.is_complete() {
            writeln!(out, "{}", self.unscanned_section().into_string())?;
        }
        writeln!(out, "<script>{SCRIPT}</script>\n</html>")
    }

    fn secret_section(&self, group: &[Grouped<'_>]) -> Html {
        let rule = &group[0].found.rule;
        let description = self.rules.get(rule).map_or("", |rule| &rule.description);
        html! {
            section class="secret" {
                h2 { (plain(rule)) " " small { (plain(description)) } " " small { "(" (best_evidence(group)) ")" } }
                ul { @for finding in group { "\n" (location_item(finding)) } }
            }
        }
    }

    fn unscanned_section(&self) -> Html {
        html! {
            section id="unscanned" {
                h2 { "Not scanned" }
                ul {
                    @for (file, reason) in self.skipped() {
                        "\n" li { (plain(&display::path(&file.0))) ": " (plain(reason)) }
                    }
                }
            }
        }
    }
}

fn location_item(finding: &Grouped<'_>) -> Html {
    let found = finding.found;
    let context = found.context.as_deref().unwrap_or_default();
    let secret = found.text.as_ref().map_or(REDACTED, |text| &text.secret);
    let fingerprint = ignored::stable_fingerprint(&display::place(finding.file, found), found);
    html! {
        li {
            (plain(&display::location(finding.file, found)))
            @if let Some(commit) = &found.commit { " " q { (plain(&commit.message)) } }
            @if found.start_line > 0 { code { (plain(context)) mark { (plain(secret)) } } }
            " " small { "To accept it, add to .gitleaksignore: " (plain(&fingerprint)) }
        }
    }
}
