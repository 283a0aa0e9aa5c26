//! Tests whether the edits to a text can have added a secret, without evaluating the matches that are far from them.

use super::{Lines, Scanner};
use crate::assignment;
use crate::edits::Edited;
use crate::model;
use crate::rules::{Assigned, FileContext};
use crate::text::Part;
use regex_automata::Span;

/// How far the assignment parser and the model read beyond the line of a value.
const VALUE_CONTEXT: usize = 512;
/// How far the parser and the model read from a name, not counting the line of its value.
const NAME_CONTEXT: usize = 1_536;

impl Scanner<'_> {
    /// Whether a rule has a match that may depend on the edited lines. Ignores encoded text.
    ///
    /// Every search that runs is the same as in [`Self::scan`], so that both find the same matches. `ids` identify
    /// the content of the old and the new version.
    pub(crate) fn has_match_near(&mut self, place: FileContext<'_>, edited: &Edited<'_>, ids: [&str; 2]) -> bool {
        let part = Part::whole(edited.text);
        let mut ranges = edited.lines(VALUE_CONTEXT);
        // An element of a long list is far from its name.
        let mut previous_end = 0;
        for range in &mut ranges {
            range.start = assignment::list_start(edited.text.as_bytes(), previous_end, range.start);
            previous_end = range.end;
        }
        let is_near = |span: &Span| {
            let next = ranges.partition_point(|range| range.end + NAME_CONTEXT < span.start);
            ranges.get(next).is_some_and(|range| range.start <= span.end + NAME_CONTEXT)
        };
        self.find_spans_with(part.text.as_bytes(), |keywords, found| keywords.each_in_version(edited, ids, found));
        self.add_file_spans(place.path, part.text);
        // A row can be any distance from the start of its table.
        let is_table = |span: &Span| span.is_empty() || part.text.get(span.range()).is_some_and(model::starts_table);
        let mut lines = Lines::default();
        let mut hits = Vec::new();
        while let Some(number) = self.scratch.touched.pop() {
            let rule = &self.engine.rules.as_slice()[number];
            let mut spans = std::mem::take(&mut self.scratch.spans[number]);
            if rule.required.is_empty() && !matches!(rule.assigned, Some(Assigned::KubernetesSecret { .. })) {
                spans.retain(|span| is_near(span) || is_table(span));
            }
            if hits.is_empty() && !spans.is_empty() {
                self.search(number, Some(place), &part, &spans, &mut lines, &mut hits);
            }
            spans.clear();
            self.scratch.spans[number] = spans;
        }
        !hits.is_empty()
    }
}
