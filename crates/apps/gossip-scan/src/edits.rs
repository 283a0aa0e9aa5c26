//! Locates the edits between two versions of a text file.
//!
//! The text between two edits is copied unchanged from the old version, in the same order. The edits need not be minimal: a
//! larger one only takes longer to scan.

use crate::archive;
use memchr::memmem;
use std::ops::Range;

/// The number of equal bytes that ends an edit.
const ANCHOR: usize = 64;
/// After this many searches for an anchor (a common substring), the remaining text counts as one edit. This keeps the
/// time linear.
const MAX_SEARCHES: usize = 200;
/// Slices of this length are compared at once, which is much faster than comparing bytes.
const BLOCK: usize = 256;

/// A text, and the ranges in which it differs from its previous version.
#[derive(Debug)]
pub(crate) struct Edited<'a> {
    pub(crate) text: &'a str,
    /// Sorted, and never empty.
    edits: Vec<Edit>,
}

#[derive(Debug)]
struct Edit {
    /// The range in the new version. It is empty for a deletion.
    start: usize,
    end: usize,
    /// Where the text after the edit is in the old version.
    old_end: usize,
}

impl<'a> Edited<'a> {
    /// Returns `None` for containers and other encodings, in which an edit can change how distant bytes are read.
    pub(crate) fn new(old: &[u8], new: &'a [u8]) -> Option<Self> {
        let is_plain = |content: &[u8]| {
            !archive::is_packed(content)
                && memchr::memchr(0, content).is_none()
                && !crate::text::has_cr_line_ends(content)
                && encoding_rs::Encoding::for_bom(content).is_none()
        };
        let text = std::str::from_utf8(new).ok().filter(|_| is_plain(old) && is_plain(new))?;
        Some(Self { text, edits: edits(old, new) })
    }

    /// The ranges between the edits, and the offset of each in the old version.
    pub(crate) fn copies(&self) -> impl Iterator<Item = (Range<usize>, usize)> {
        let starts = [(0, 0)].into_iter().chain(self.edits.iter().map(|edit| (edit.end, edit.old_end)));
        let ends = self.edits.iter().map(|edit| edit.start).chain([self.text.len()]);
        starts.zip(ends).map(|((start, old_start), end)| (start..end, old_start))
    }

    /// The edited lines, and the lines within `margin` bytes of them, as sorted and disjoint ranges.
    pub(crate) fn lines(&self, margin: usize) -> Vec<Range<usize>> {
        let text = self.text.as_bytes();
        let start = |at: usize| memchr::memrchr(b'\n', &text[..at]).map_or(0, |newline| newline + 1);
        let end = |at: usize| memchr::memchr(b'\n', &text[at..]).map_or(text.len(), |newline| at + newline);
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for edit in &self.edits {
            let range = start(start(edit.start).saturating_sub(margin))..end((end(edit.end) + margin).min(text.len()));
            match ranges.last_mut() {
                Some(last) if range.start <= last.end => last.end = range.end,
                _ => ranges.push(range),
            }
        }
        ranges
    }
}

fn edits(old: &[u8], new: &[u8]) -> Vec<Edit> {
    let suffix = common_suffix(old, new);
    let old_end = old.len() - suffix;
    let mut old = &old[..old_end];
    let new = &new[..new.len() - suffix];
    let mut edits = Vec::new();
    let mut searches = 0;
    let mut start = 0;
    loop {
        let equal = common_prefix(old, &new[start..]);
        old = &old[equal..];
        start += equal;
        // The distance to the next anchor doubles after each failed search.
        let offsets = std::iter::successors(Some(ANCHOR), |offset| offset.checked_mul(2)).map(|offset| start + offset);
        let anchors = offsets.map_while(|at| Some((at, new.get(at..at + ANCHOR)?)));
        let mut allowed = anchors.take(MAX_SEARCHES - searches).inspect(|_| searches += 1);
        let Some((at, found)) = allowed.find_map(|(at, anchor)| Some((at, memmem::find(old, anchor)?))) else {
            edits.push(Edit { start, end: new.len(), old_end });
            return edits;
        };
        let before = common_suffix(&old[..found], &new[start..at]);
        old = &old[found..];
        edits.push(Edit { start, end: at - before, old_end: old_end - old.len() - before });
        start = at;
    }
}

fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let (a_blocks, _) = a.as_chunks::<BLOCK>();
    let (b_blocks, _) = b.as_chunks::<BLOCK>();
    let blocks = a_blocks.iter().zip(b_blocks).take_while(|(a, b)| a == b).count() * BLOCK;
    blocks + a[blocks..].iter().zip(&b[blocks..]).take_while(|(a, b)| a == b).count()
}

fn common_suffix(a: &[u8], b: &[u8]) -> usize {
    let blocks = a.rchunks_exact(BLOCK).zip(b.rchunks_exact(BLOCK)).take_while(|(a, b)| a == b).count() * BLOCK;
    blocks + a.iter().rev().skip(blocks).zip(b.iter().rev().skip(blocks)).take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..Default::default() })]

        #[test]
        fn the_text_between_edits_is_copied_in_order(
            period in 1..900usize,
            changes in prop::collection::vec((0..4_000usize, 0..300usize, "[x0\n]{0,9}"), 0..6),
        ) {
            let old: String = (0..900).map(|number| format!("{:09}\n", number % period)).collect();
            let mut new = old.clone();
            changes.iter().for_each(|(at, removed, added)| new.replace_range(*at..at + removed, added));
            let copies: Vec<_> = Edited::new(old.as_bytes(), new.as_bytes()).expect("plain text").copies().collect();
            let mut old_end = 0;
            for (copy, old_start) in copies {
                prop_assert!(old_start >= old_end && old[old_start..].starts_with(&new[copy.clone()]));
                old_end = old_start + copy.len();
            }
            prop_assert_eq!(old_end, old.len());
        }
    }

    #[test]
    fn distant_edits_are_separate() {
        let old: String = (0..900).map(|number| format!("{number:09}\n")).collect();
        let new = old.replace("000000100", "changed").replace("000000700\n", "");
        let edited = Edited::new(old.as_bytes(), new.as_bytes()).expect("plain text");
        let lines: Vec<&str> = edited.lines(0).into_iter().map(|range| &new[range]).collect();
        assert_eq!(lines, ["changed", "000000699"]);
    }

    #[test]
    fn other_formats_have_no_edits() {
        for other in [&b"%PDF-1.7"[..], b"a\0b", b"\xff\xfea", b"\xef\xbb\xbfa"] {
            assert!(Edited::new(other, b"text").is_none() && Edited::new(b"text", other).is_none());
        }
    }
}
