//! Converts byte offsets to lines and columns.

use crate::rules::LongLines;
use crate::text::{self, Part};
use regex_automata::Span;

/// The positions of line ends, computed on first use.
#[derive(Default)]
pub(crate) struct Lines {
    ends: Option<Vec<usize>>,
    /// The last offset and its column, so that a long line is counted once and not for each finding.
    last: Option<(usize, u64)>,
    /// Cached allowlist results for long lines.
    pub(super) long: LongLines,
}

impl Lines {
    fn ends(&mut self, text: &str) -> &[usize] {
        self.ends.get_or_insert_with(|| memchr::memchr_iter(b'\n', text.as_bytes()).collect())
    }

    /// The lines that a match touches, including the preceding line end, as a line allowlist sees them in gitleaks.
    pub(super) fn around(&mut self, text: &str, found: Span) -> Span {
        let ends = self.ends(text);
        let before = ends.partition_point(|end| *end <= found.start);
        let after = ends.partition_point(|end| *end < found.end.max(found.start + 1));
        Span {
            start: if before == 0 { 0 } else { ends[before - 1] },
            end: ends.get(after).copied().unwrap_or(text.len()),
        }
    }

    /// Line and column. A line end counts as the start of the next line.
    pub(crate) fn place(&mut self, part: &Part<'_>, at: usize) -> (u64, u64) {
        let ends = self.ends(part.text);
        let before = ends.partition_point(|end| *end <= at);
        let (line_start, column) = match before.checked_sub(1) {
            None => (0, part.column),
            Some(last) => (ends[last] + 1, 0),
        };
        let counted = self.last.filter(|(last, _)| (line_start..=at).contains(last));
        let (from, column) = counted.unwrap_or((line_start, column + 1));
        let column = column + text::characters(&part.text.as_bytes()[from.min(at)..at]);
        self.last = Some((at, column));
        (part.line + before as u64, column)
    }
}
