//! Finds the keywords of all rules in one pass over a text, ignoring case.
//!
//! Each step of the automaton waits for a memory load, so four quarters of the text are searched in an interleaved loop.

use aho_corasick::automaton::{Automaton, StateID};
use aho_corasick::dfa::DFA;
use aho_corasick::{Anchored, BuildError, MatchKind};

/// Shorter quarters are not worth interleaving.
const MIN_QUARTER: usize = 1 << 10;

#[derive(Debug)]
pub(crate) struct Keywords {
    dfa: DFA,
    start: StateID,
    longest: usize,
}

/// A keyword's index and position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keyword {
    pub(crate) number: usize,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

impl Keywords {
    pub(crate) fn new(words: &[&str]) -> Result<Self, BuildError> {
        let dfa = DFA::builder()
            .match_kind(MatchKind::Standard)
            .ascii_case_insensitive(true)
            .prefilter(false)
            .build(words)?;
        let start = dfa.start_state(Anchored::No).unwrap_or_default();
        Ok(Self { start, longest: words.iter().map(|word| word.len()).max().unwrap_or(0), dfa })
    }

    /// Reports all keywords in a text, ordered by their end.
    pub(crate) fn each(&self, text: &[u8], mut found: impl FnMut(Keyword)) {
        let part = text.len() / 4;
        if part < MIN_QUARTER.max(self.longest) {
            self.walk(self.start, text, 0, &mut found);
            return;
        }
        let (first, rest) = text.split_at(part);
        let (second, rest) = rest.split_at(part);
        let (third, rest) = rest.split_at(part);
        let (fourth, rest) = rest.split_at(part);
        // A keyword may start in the previous quarter.
        let state_at = |at: usize| self.walk(self.start, &text[at - self.longest..at], 0, &mut |_| ());
        let mut states = [self.start, state_at(part), state_at(2 * part), state_at(3 * part)];
        let mut ends: [Vec<(usize, StateID)>; 4] = Default::default();
        for (at, (((first, second), third), fourth)) in first.iter().zip(second).zip(third).zip(fourth).enumerate() {
            for (state, byte) in states.iter_mut().zip([first, second, third, fourth]) {
                *state = self.dfa.next_state(Anchored::No, *state, *byte);
            }
            if states.iter().any(|state| self.dfa.is_special(*state)) {
                for (number, state) in states.iter().enumerate().filter(|(_, state)| self.dfa.is_match(**state)) {
                    ends[number].push((number * part + at + 1, *state));
                }
            }
        }
        for (end, state) in ends.into_iter().flatten() {
            self.report_matches(state, end, &mut found);
        }
        self.walk(states[3], rest, 4 * part, &mut found);
    }

    /// Continues from a state. `before` is the offset of `text` in the whole text.
    fn walk(&self, mut state: StateID, text: &[u8], before: usize, found: &mut impl FnMut(Keyword)) -> StateID {
        for (at, byte) in text.iter().enumerate() {
            state = self.dfa.next_state(Anchored::No, state, *byte);
            if self.dfa.is_special(state) && self.dfa.is_match(state) {
                self.report_matches(state, before + at + 1, found);
            }
        }
        state
    }

    fn report_matches(&self, state: StateID, end: usize, found: &mut impl FnMut(Keyword)) {
        for index in 0..self.dfa.match_len(state) {
            let pattern = self.dfa.match_pattern(state, index);
            found(Keyword { number: pattern.as_usize(), start: end - self.dfa.pattern_len(pattern), end });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn interleaved_search_equals_a_naive_search() {
        let words = ["key", "keyring", "ring", "a", "aab", "secret_access_key"];
        let keywords = Keywords::new(&words).expect("few words");
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        for _ in 0..200 {
            let mut text = String::new();
            while text.len() < random.random_range(0..20_000) {
                text.push_str(
                    ["key", "KeyRing", "secret_access_key", "a", "b", " ", "x", "secret_"][random.random_range(0..8)],
                );
            }
            let lower = text.to_lowercase();
            let mut expected: Vec<(usize, usize)> = Vec::new();
            for (number, word) in words.iter().enumerate() {
                expected.extend(
                    (0..lower.len()).filter(|at| lower[*at..].starts_with(word)).map(|at| (at + word.len(), number)),
                );
            }
            let mut found = Vec::new();
            keywords.each(text.as_bytes(), |keyword| {
                assert_eq!(lower[keyword.start..keyword.end], *words[keyword.number]);
                found.push((keyword.end, keyword.number));
            });
            assert!(found.is_sorted_by_key(|(end, _)| *end));
            found.sort_unstable();
            expected.sort_unstable();
            assert_eq!(found, expected);
        }
    }
}
