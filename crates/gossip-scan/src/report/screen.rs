//! The report for people: each secret once, with all places where it is.

use super::{Report, display};
use crate::item::{Found, Key};
use std::collections::BTreeMap;
use std::io::{self, Write};

impl Report {
    pub(super) fn write_text(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut groups: Vec<Vec<(&Key, &Found)>> = Vec::new();
        let mut group_of = BTreeMap::new();
        for (file, found) in self.findings() {
            // A file that is a secret by its name has no text to compare.
            let place = (found.start_line == 0).then_some(file);
            let group = *group_of.entry((&found.rule, found.secret, place)).or_insert(groups.len());
            if group == groups.len() {
                groups.push(Vec::new());
            }
            groups[group].push((file, found));
        }
        for group in groups {
            let Some((_, first)) = group.first() else { continue };
            let places = if group.len() == 1 { String::new() } else { format!(", {} places", group.len()) };
            writeln!(out, "{}{places}", display::plain(&first.rule))?;
            if let Some(rule) = self.rules.get(&first.rule).filter(|rule| !rule.description.is_empty()) {
                writeln!(out, "  {}", display::plain(&rule.description))?;
            }
            if let Some(text) = first.text.as_ref().filter(|text| !text.secret.is_empty()) {
                writeln!(out, "  secret: {}", display::plain(&text.secret))?;
            }
            for (file, found) in group {
                write!(out, "    {}", display::plain(&display::place(file, found)))?;
                if found.start_line > 0 {
                    write!(out, ":{}:{}", found.start_line, found.start_column)?;
                }
                if let Some(commit) = &found.commit {
                    let short = &commit.id[..commit.id.len().min(12)];
                    write!(out, " in {short} ({}, {})", display::plain(&commit.author), display::plain(&commit.date))?;
                }
                writeln!(out)?;
            }
            writeln!(out)?;
        }
        Ok(())
    }
}
