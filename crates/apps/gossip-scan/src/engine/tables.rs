//! Continues a table from one part of a large file in the next, which does not contain its header.

use super::{Hit, Lines, Scanner, assigned};
use crate::rules::FileContext;
use crate::text::Part;
use regex_automata::Span;

impl Scanner<'_> {
    /// The hits in tables that started in an earlier part. Call it for each part, before the spans are consumed.
    pub(super) fn continue_tables(&mut self, place: FileContext<'_>, part: &Part<'_>, lines: &mut Lines) -> Vec<Hit> {
        let mut hits = Vec::new();
        // Decoded text is scanned between the parts, and must not change the state.
        if part.own == (0..part.text.len()) {
            return hits;
        }
        let engine = self.engine;
        for &(number, kind) in &engine.scored {
            let rule = &engine.rules.as_slice()[number];
            if rule.skips_file(place) {
                continue;
            }
            let previous = self.open_tables.remove(&number);
            let resumed = previous.and_then(|table| table.resume(part.text, part.own.start));
            let open_at = |text, keyword| kind.table(place.path, text, keyword)?.open_at(text, part.own.end);
            let started = || self.scratch.spans[number].iter().rev().find_map(|span| open_at(part.text, span.range()));
            if part.own.end < part.text.len() {
                let open = resumed.as_ref().and_then(|(text, keyword)| open_at(text, keyword.clone())).or_else(started);
                self.open_tables.extend(open.map(|table| (number, table)));
            }
            if let Some((text, keyword)) = &resumed {
                for found in assigned::matches(rule, place.path, text, &[Span::from(keyword.clone())]) {
                    hits.extend(self.filter(number, Some(place), part, found, lines));
                }
            }
        }
        hits
    }
}
