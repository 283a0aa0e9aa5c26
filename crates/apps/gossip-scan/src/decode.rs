//! Finds secrets in encoded text: base64, hex, escape sequences, and UTF-16 inside binary files.
//!
//! Each line with encoded text is scanned again with that text decoded in place, because a rule may need its context.

mod escapes;
mod runs;
mod wide;

use crate::confidence::Reason;
use crate::edits::Edited;
use crate::engine::{Hit, Lines, Scanner};
use crate::rules::FileContext;
use crate::text::Part;
use encoding_rs::Encoding;
use std::collections::HashMap;
use std::ops::Range;
use wide::{narrow_strings, wide_strings};

/// The maximum depth of nested encodings.
const MAX_LAYERS: usize = 3;

/// A range of encoded text and its decoded form.
struct Piece {
    source: Range<usize>,
    text: String,
    /// Whether this piece directly continues the previous one. The line break between them is then dropped.
    continues: bool,
}

impl Piece {
    fn new(source: Range<usize>, text: String) -> Self {
        Self { source, text, continues: false }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// Runs of base64 or hex. A hit is reported at the first run that it overlaps.
    Runs,
    /// UTF-16 strings in binary data. Handled like `Runs`, but the rest of each line is dropped.
    Wide,
    /// Escape sequences. A hit is reported at its exact position, even if it is only adjacent to an escape that
    /// obscured a word boundary.
    Escapes,
}

/// The lines that contain encoded text, with that text decoded.
struct Decoded {
    kind: Kind,
    text: String,
    /// For each piece, its range in `text` and its range in the source.
    segments: Vec<(Range<usize>, Range<usize>)>,
}

impl Decoded {
    fn new(source: &str, kind: Kind, pieces: impl Iterator<Item = Piece>) -> Self {
        let mut this = Self { kind, text: String::new(), segments: Vec::new() };
        let rest_of_line = |from: usize| match kind {
            Kind::Wide => "",
            _ => source[from..].split('\n').next().unwrap_or_default(),
        };
        let mut copied = 0;
        for piece in pieces {
            if !piece.continues {
                let gap = if kind == Kind::Wide { "\n" } else { &source[copied..piece.source.start] };
                let line_start = gap.rfind('\n').map_or(0, |end| end + 1);
                if line_start > 0 && !this.segments.is_empty() {
                    this.text.extend([rest_of_line(copied), "\n"]);
                }
                this.text.push_str(&gap[line_start..]);
            }
            copied = piece.source.end;
            this.segments.push((this.text.len()..this.text.len() + piece.text.len(), piece.source));
            this.text.push_str(&piece.text);
        }
        if !this.segments.is_empty() {
            this.text.push_str(rest_of_line(copied));
        }
        this
    }

    /// Maps a range of `text` to the source. Returns `None` if decoding did not affect it.
    ///
    /// An escape affects a range that is less than `margin` bytes away.
    fn source_range(&self, range: &Range<usize>, margin: usize) -> Option<Range<usize>> {
        let margin = if self.kind == Kind::Escapes { margin } else { 0 };
        let first = self.segments.partition_point(|(decoded, _)| decoded.end + margin <= range.start);
        let end = self.segments.partition_point(|(decoded, _)| decoded.start < range.end + margin);
        let touched = self.segments.get(first..end)?;
        if self.kind != Kind::Escapes {
            return Some(touched.first()?.1.clone());
        }
        // Lines without escapes were dropped, so an offset is measured from an escape on its own line.
        let is_one_line =
            |range: Range<usize>| self.text.as_bytes().get(range).is_some_and(|gap| !gap.contains(&b'\n'));
        let locate = |offset: usize| {
            let (before, after) = touched.split_at(touched.partition_point(|(decoded, _)| decoded.end <= offset));
            let previous = before.last().filter(|(decoded, _)| is_one_line(decoded.end..offset));
            let next = after.first().filter(|(decoded, _)| is_one_line(offset..decoded.start));
            let from_previous = previous.map(|(decoded, source)| source.end + (offset - decoded.end));
            from_previous.or(next.map(|(decoded, source)| source.start - (decoded.start - offset)))
        };
        let start = locate(range.start).or(touched.first().map(|(_, source)| source.start))?;
        Some(start..locate(range.end).or(touched.last().map(|(_, source)| source.end))?.max(start + 1))
    }
}

/// Finds the secrets that only decoding reveals. `plain` holds the hits that were found without decoding.
pub(crate) fn scan(
    scanner: &mut Scanner<'_>,
    place: FileContext<'_>,
    part: &Part<'_>,
    plain: &mut Vec<Hit>,
) -> Vec<Hit> {
    // In quoted-printable text, such a hit may be a fragment, or start with the `3D` of `=3D`. Its decoded form replaces it.
    let is_quoted_printable = !plain.is_empty() && escapes::is_quoted_printable(part.text);
    let has_escape = |hit: &mut Hit| {
        is_quoted_printable && part.text.as_bytes()[hit.start..part.text.len().min(hit.end + 1)].contains(&b'=')
    };
    let undecoded: Vec<Hit> = plain.extract_if(.., has_escape).collect();
    let mut hits = scan_layer(scanner, place, part.text, part.utf16, None, plain, 1);
    let replaced = Coverage::new(hits.iter());
    plain.extend(undecoded.into_iter().filter(|hit| !replaced.overlaps(&hit.secret_range)));
    hits.retain(|hit| part.own.contains(&hit.start));
    hits.sort_by_key(|hit| hit.start);
    let mut lines = Lines::default();
    for hit in &mut hits {
        (hit.start_line, hit.start_column) = lines.place(part, hit.start);
    }
    // A separate pass, because positions on one line are cheap to compute only in ascending order.
    for hit in &mut hits {
        (hit.end_line, hit.end_column) = lines.place(part, hit.end.min(part.text.len()).saturating_sub(1));
    }
    hits
}

/// Whether the edits touch encoded text, and the file has a secret that only decoding reveals.
pub(crate) fn may_add_secret(scanner: &mut Scanner<'_>, place: FileContext<'_>, edited: &Edited<'_>) -> bool {
    let is_quoted_printable = escapes::is_quoted_printable(edited.text);
    let is_encoded =
        |lines: &str| !escapes::pieces(lines, is_quoted_printable).is_empty() || runs::may_have_piece(lines.as_bytes());
    // The adjacent lines are included, because an edit can join or split a wrapped block.
    edited.lines(1).into_iter().any(|range| is_encoded(&edited.text[range]))
        && !scan_layer(scanner, place, edited.text, None, None, &[], 1).is_empty()
}

/// Returns hits with ranges in `text`. If `text` was itself decoded, only its newly decoded parts are decoded further.
fn scan_layer(
    scanner: &mut Scanner<'_>,
    place: FileContext<'_>,
    text: &str,
    utf16: Option<&Encoding>,
    outer: Option<&Decoded>,
    plain: &[Hit],
    layer: usize,
) -> Vec<Hit> {
    let (single, wrapped) = runs::pieces(text.as_bytes());
    let wide = if outer.is_none() { wide_strings(text.as_bytes()) } else { Vec::new() };
    let narrow = utf16.map(|encoding| narrow_strings(text, encoding)).unwrap_or_default();
    let mut found: Vec<Hit> = Vec::new();
    for (kind, pieces) in [
        (Kind::Runs, wrapped),
        (Kind::Runs, single),
        (Kind::Wide, wide),
        (Kind::Wide, narrow),
        (Kind::Escapes, escapes::pieces(text, escapes::is_quoted_printable(text))),
    ] {
        // The lines of a wrapped block are kept or dropped together.
        let mut is_new = true;
        let pieces = pieces.into_iter().filter(|piece| {
            if !piece.continues {
                is_new = outer.is_none_or(|outer| outer.source_range(&piece.source, 1).is_some());
            }
            is_new
        });
        let decoded = Decoded::new(text, kind, pieces);
        if decoded.segments.is_empty() {
            continue;
        }
        let mut hits = scanner.scan(place, &Part::whole(&decoded.text));
        if layer < MAX_LAYERS {
            let deeper = scan_layer(scanner, place, &decoded.text, None, Some(&decoded), &hits, layer + 1);
            scanner.add_decoded(&mut hits, deeper);
        }
        // Unescaping changes the text of a secret that was already found, so any overlapping hit is a duplicate.
        let earlier = Coverage::new(found.iter().chain(plain).filter(|_| kind == Kind::Escapes));
        let mut known = HashMap::<_, Vec<(usize, String)>>::new();
        found.iter().for_each(|hit| known.entry(hit.start).or_default().push((hit.rule, hit.secret.clone())));
        let relocate = |hit: Hit| {
            // In a doubly escaped text such as `%253D`, the rest of the inner escape precedes the hit.
            let margin = if hit.is_decoded { escapes::MAX_LENGTH } else { 1 };
            let range = decoded.source_range(&(hit.start..hit.end), margin).filter(|range| !earlier.overlaps(range))?;
            // One line of a wrapped block yields only the start of a secret that continues on the next line.
            // The model can accept such a fragment of any rule's secret.
            let is_scored = matches!(hit.evidence.reason, Reason::Score(_));
            let mut secrets = known.get(&range.start).into_iter().flatten();
            let is_repeat =
                secrets.any(|(rule, secret)| (is_scored || *rule == hit.rule) && secret.starts_with(&hit.secret));
            (!is_repeat).then_some(Hit { start: range.start, end: range.end, is_decoded: true, ..hit })
        };
        found.extend(hits.into_iter().filter_map(relocate));
    }
    found
}

/// The ranges in which a secret has already been found.
struct Coverage(Vec<Range<usize>>);

impl Coverage {
    fn new<'a>(hits: impl Iterator<Item = &'a Hit>) -> Self {
        let mut ranges: Vec<_> = hits.map(|hit| hit.start..hit.end).collect();
        ranges.sort_by_key(|range| range.start);
        let mut end = 0;
        for range in &mut ranges {
            end = range.end.max(end);
            range.end = end;
        }
        Self(ranges)
    }

    fn overlaps(&self, range: &Range<usize>) -> bool {
        let before = &self.0[..self.0.partition_point(|other| other.start < range.end)];
        before.last().is_some_and(|other| other.end > range.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;

    #[test]
    fn lines_with_base64_are_decoded_in_place() {
        let secret = BASE64_STANDARD.encode("token: tok_0123456789abcdef");
        let text =
            format!("plain\nkey: {secret} # end\nmore\nsome_long_identifier_of_code\n\"{secret}\" and {secret}\nplain");
        let decoded = Decoded::new(&text, Kind::Runs, runs::pieces(text.as_bytes()).0.into_iter());
        let expected =
            "key: token: tok_0123456789abcdef # end\n\"token: tok_0123456789abcdef\" and token: tok_0123456789abcdef";
        assert_eq!(decoded.text, expected);
        for (now, before) in &decoded.segments {
            assert!(decoded.text[now.clone()].starts_with("token") && text[before.clone()] == secret);
        }
        assert!(runs::pieces(b"nothing to decode here").0.is_empty());
    }

    #[test]
    fn wide_text_between_other_bytes_is_found() {
        let wide_text = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let first = wide_text("key = tok_0123456789abcdef\r\nпароль: tok_fedcba9876543210\n");
        for before in [&b""[..], b"\0", b"\0\0\0", b"x\0", b"\x7f\x01\0\x02"] {
            let bytes = [before, &first, b"\0\0\x01abc\0d\0short"].concat();
            let decoded = Decoded::new("", Kind::Wide, wide_strings(&bytes).into_iter());
            assert!(decoded.text.ends_with("key = tok_0123456789abcdef\n: tok_fedcba9876543210"), "{}", decoded.text);
            for (now, before) in &decoded.segments {
                assert_eq!(wide_text(&decoded.text[now.clone()]), bytes[before.clone()]);
            }
        }
        assert!([&b"plain text"[..], &[0; 100], b""].iter().all(|bytes| wide_strings(bytes).is_empty()));
    }
}
