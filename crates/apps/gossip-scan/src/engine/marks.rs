//! `gitleaks:allow` comments, on the line of a finding or on the line before it.

use super::{Engine, Hit};
use crate::rules::Line;
use regex_automata::Span;

const ALLOW_MARK: &str = "gitleaks:allow";
/// How far before a finding the line with its comment may start.
const MAX_DISTANCE: usize = 4 << 10;

impl Engine {
    /// Drops the hits on a line that follows an allow comment. `text` is the file's text, not a decoded one.
    pub(crate) fn drop_after_marks(&self, text: &str, hits: &mut Vec<Hit>) {
        if self.obey_marks && !hits.is_empty() && text.contains(ALLOW_MARK) {
            // A value can be on the line after its name.
            let is_allowed = |hit: &Hit| {
                let blanks = text.as_bytes()[hit.start..].iter().take_while(|byte| byte.is_ascii_whitespace()).count();
                follows_mark(text, hit.start + blanks)
                    || (!hit.is_decoded && follows_mark(text, hit.secret_range.start))
            };
            hits.retain(|hit| !is_allowed(hit));
        }
    }
}

/// The comment must start with the mark. Otherwise it may be meant for a secret on its own line.
fn follows_mark(text: &str, at: usize) -> bool {
    let before = &text.as_bytes()[at.saturating_sub(MAX_DISTANCE)..at];
    let line = before.rsplit(|byte| *byte == b'\n').nth(1).unwrap_or_default();
    let line = line.trim_ascii_start();
    let line = [b"REM ", b"rem "].iter().find_map(|word| line.strip_prefix(*word)).unwrap_or(line);
    let opening = line.iter().take_while(|byte| b" \t#/*;:!<-%'{(".contains(byte)).count();
    line[opening..].starts_with(ALLOW_MARK.as_bytes())
}

/// Whether a comment in `line` applies to a match. A CR within `line` ends the comment.
pub(super) fn is_on_line(text: &str, found: Span, line: Line<'_>) -> bool {
    if !line.has(ALLOW_MARK, |line| line.contains(ALLOW_MARK)) {
        return false;
    }
    if !line.has("\r", |line| line.trim_end().contains('\r')) {
        return true;
    }
    let start = text[..found.start].rfind(['\r', '\n']).unwrap_or(0);
    let end = memchr::memchr2(b'\r', b'\n', &text.as_bytes()[found.end..]).map_or(text.len(), |end| found.end + end);
    text[start..end].contains(ALLOW_MARK)
}
