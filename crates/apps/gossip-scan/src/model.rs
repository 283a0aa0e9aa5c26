//! Estimates whether a value under a suspicious name is a secret. `model/README.md` describes the training.

mod candidate;
mod exclusions;
mod features;
mod random;
mod randomness;
mod trees;
mod vocabulary;
mod well_known;
mod words;

use crate::assignment::{Assignment, Syntax};
use crate::confidence::{HIGH_SCORE, MEDIUM_SCORE};
use std::ops::Range;

pub(crate) use candidate::{Kind, starts_table};
pub(crate) use exclusions::is_encrypted_or_public;
pub use features::Features;
pub(crate) use randomness::is_random;

const MAX_SCORE: u8 = 99;

/// Whether a path has the extension of a language in which string literals need quotes.
pub(crate) fn is_source_code(path: &str) -> bool {
    vocabulary::has_extension(path, vocabulary::SOURCE_CODE)
}

/// A candidate's score from 0 to 100, if it reaches the minimum.
///
/// A random value under a secret's name always has a high score, and a value that is not random never has.
pub(crate) fn score(path: &str, text: &str, candidate: &Assignment, minimum: u8) -> Option<u8> {
    let score = if random::is_random_secret(path, text, candidate) {
        MAX_SCORE
    } else {
        let score = model_score(path, text, candidate, minimum)?;
        let may_be_high = || candidate.syntax == Syntax::Bytes || is_random(&text[candidate.value.clone()]);
        if score >= HIGH_SCORE && !may_be_high() { HIGH_SCORE - 1 } else { score }
    };
    (score >= minimum).then_some(score)
}

/// Medium and high scores come mostly from the strict model. Below those, the score is the lenient model's.
fn model_score(path: &str, text: &str, candidate: &Assignment, minimum: u8) -> Option<u8> {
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
    Some(score)
}

/// Whether a path belongs to tests, examples or documentation.
pub(crate) fn is_test_or_manual(path: &str) -> bool {
    const WORDS: &str =
        "_test_ _tests_ _testing_ _testdata_ _spec_ _specs_ _fixture _mock _example _sample _demo_ _doc_ _docs_";
    candidate::has_word(path, WORDS) || vocabulary::has_extension(path, "md mdx rst adoc")
}

/// A candidate, as input for training.
#[derive(Debug)]
pub struct Sample {
    /// The byte range of the value.
    pub value: Range<usize>,
    pub features: Features,
    /// The lowest and the highest score that the fixed rules allow, as far as they decide whether it is reported.
    pub bounds: (u8, u8),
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
    let sample = |found: Assignment| {
        let lowest = if random::is_random_secret(path, text, &found) { MAX_SCORE } else { 0 };
        let is_sample = well_known::is_sample(&text[found.value.clone()], found.syntax);
        let bounds = (lowest, if is_sample { MEDIUM_SCORE - 1 } else { MAX_SCORE });
        Sample { features: Features::of(path, text, &found), value: found.value, bounds }
    };
    found.into_iter().map(sample).collect()
}
