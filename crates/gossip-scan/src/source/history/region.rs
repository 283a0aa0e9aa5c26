//! Finds the part of a large text file that an edit can affect.
//!
//! The engine needs at most [`OVERLAP`] bytes to recognize a secret, because two consecutive chunks of a large file overlap by
//! only that much. So a secret that an edit adds lies within that distance of the edit.

use crate::archive;
use crate::text::OVERLAP;
use std::ops::Range;

/// In a smaller file, the region would cover most of the text.
pub(super) const MIN_SIZE: u64 = 3 * OVERLAP as u64;
/// Slices of this length are compared at once, which is much faster than comparing bytes.
const BLOCK: usize = 256;

/// The whole lines of `new` that are near a difference from `old`. `None` if the whole file must be scanned.
pub(super) fn changed_region(old: &[u8], new: &[u8]) -> Option<Range<usize>> {
    let prefix = old.chunks(BLOCK).zip(new.chunks(BLOCK)).take_while(|(a, b)| a == b).map(|(a, _)| a.len()).sum();
    let blocks = old[prefix..].rchunks(BLOCK).zip(new[prefix..].rchunks(BLOCK));
    let suffix: usize = blocks.take_while(|(a, b)| a == b).map(|(a, _)| a.len()).sum();
    let start = prefix.saturating_sub(OVERLAP);
    let start = memchr::memrchr(b'\n', &new[..start]).map_or(0, |newline| newline + 1);
    let end = (new.len() - suffix + OVERLAP).min(new.len());
    let end = memchr::memchr(b'\n', &new[end..]).map_or(new.len(), |newline| end + newline + 1);
    (end - start <= new.len() / 4 * 3 && is_plain_text(old) && is_plain_text(new)).then_some(start..end)
}

/// Excludes containers and other encodings, in which an edit can change how distant bytes are read.
fn is_plain_text(content: &[u8]) -> bool {
    !archive::is_packed(content) && memchr::memchr(0, content).is_none() && std::str::from_utf8(content).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..Default::default() })]

        #[test]
        fn the_region_covers_the_edit_and_its_context(at in 0..500_000usize, removed in 0..999usize, added in "[x\n]{0,9}") {
            let old: String = (0..60_000).map(|number| format!("{number:09}\n")).collect();
            let new = format!("{}y{added}y{}", &old[..at], &old[at + removed..]);
            let region = changed_region(old.as_bytes(), new.as_bytes()).expect("a small edit");
            prop_assert!(region.start <= at.saturating_sub(OVERLAP) && region.end >= at + added.len() + 2 + OVERLAP);
            prop_assert!(new[region.clone()].ends_with('\n') && region.start.is_multiple_of(10));
        }
    }

    #[test]
    fn distant_edits_and_other_formats_have_no_region() {
        let text = "line\n".repeat(100_000);
        let region = |old: &str, new: &str| changed_region(old.as_bytes(), new.as_bytes());
        assert!(region(&text, &format!("a{text}")).is_some());
        assert_eq!(region(&text, &format!("a{text}a")), None);
        assert_eq!(region(&format!("%PDF-{text}"), &text), None);
        assert_eq!(region(&text, &format!("\0{text}")), None);
    }
}
