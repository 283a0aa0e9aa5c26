//! The text report: each secret once, with all its locations.

use super::{Report, best_evidence, display, ignored};
use std::io::{self, Write};

impl Report {
    pub(super) fn write_text(&self, out: &mut dyn Write) -> io::Result<()> {
        for group in self.by_secret().groups() {
            let first = group[0].found;
            let places = if group.len() == 1 { String::new() } else { format!(", {} places", group.len()) };
            writeln!(out, "{}{places}", display::plain(&first.rule))?;
            if let Some(rule) = self.rules.get(&first.rule).filter(|rule| !rule.description.is_empty()) {
                writeln!(out, "  {}", display::plain(&rule.description))?;
            }
            writeln!(out, "  {}", best_evidence(group))?;
            if let Some(text) = first.text.as_ref().filter(|text| !text.secret.is_empty()) {
                writeln!(out, "  secret: {}", display::plain(&text.secret))?;
            }
            for finding in group {
                writeln!(out, "    {}", display::plain(&display::location(finding.file, finding.found)))?;
                let path = display::place(finding.file, finding.found);
                for (label, text) in [
                    ("name", finding.found.name.as_deref()),
                    ("fingerprint", Some(ignored::fingerprint(&path, finding.found).as_str())),
                    ("stable fingerprint", Some(ignored::stable_fingerprint(&path, finding.found).as_str())),
                ] {
                    text.map_or(Ok(()), |text| writeln!(out, "      {label}: {}", display::plain(text)))?;
                }
            }
            writeln!(out)?;
        }
        Ok(())
    }
}
