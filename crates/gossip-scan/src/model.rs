//! Estimates whether a value under a suspicious name is a secret. `model/README.md` describes the training.

mod candidate;
mod features;
mod trees;
mod vocabulary;
mod well_known;
mod words;

use crate::assignment::Assignment;
use crate::confidence::MEDIUM_SCORE;
use std::ops::Range;

pub(crate) use candidate::{Kind, starts_table};
pub use features::Features;

/// Whether a path has the extension of a language in which string literals need quotes.
pub(crate) fn is_source_code(path: &str) -> bool {
    vocabulary::has_extension(path, vocabulary::SOURCE_CODE)
}

/// A candidate's score from 0 to 100, if it reaches the minimum.
///
/// Medium and high scores come mostly from the strict model. Below those, the score is the lenient model's.
pub(crate) fn score(path: &str, text: &str, candidate: &Assignment, minimum: u8) -> Option<u8> {
    let features = Features::of(path, text, candidate);
    let strict = trees::STRICT.log_odds(&features);
    if strict < trees::CUTOFF && minimum >= MEDIUM_SCORE {
        return None;
    }
    let lenient = trees::LENIENT.log_odds(&features);
    let mut score = trees::percent((2 * strict + lenient) / 3);
    if score < MEDIUM_SCORE || well_known::is_sample(&text[candidate.value.clone()], candidate.syntax) {
        score = trees::percent(lenient).max(score).min(MEDIUM_SCORE - 1);
    }
    (score >= minimum).then_some(score)
}

/// A candidate, as input for training.
#[derive(Debug)]
pub struct Sample {
    /// The byte range of the value.
    pub value: Range<usize>,
    pub features: Features,
}

/// All candidates that a scan of this file would score, sorted by position.
pub fn samples(path: &str, text: &str) -> Vec<Sample> {
    let lower = text.to_ascii_lowercase();
    let of_kind = |kind: Kind| {
        let keywords = kind.keywords().flat_map(|word| lower.match_indices(word));
        let file = kind.applies_to_file(path, text).then_some(0..0);
        kind.candidates(path, text, keywords.map(|(at, word)| at..at + word.len()).chain(file))
    };
    let mut found = [Kind::Password, Kind::Secret].map(of_kind).concat();
    found.sort_by_key(|found| (found.value.start, found.name.start));
    found.dedup();
    found.into_iter().map(|found| Sample { features: Features::of(path, text, &found), value: found.value }).collect()
}
