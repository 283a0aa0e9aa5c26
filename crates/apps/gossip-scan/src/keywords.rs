//! Finds the keywords of all rules in one pass over a text, ignoring case.
//!
//! This is a custom Aho-Corasick automaton. With the built-in keywords, the fastest one of the `aho-corasick` crate
//! takes seven times as long to build, and three times as long to search. Each step waits for a memory load, so several
//! slices (lanes) of the text are searched in an interleaved loop.

mod versions;

use std::collections::VecDeque;
use std::io;
use versions::Versions;

const LANES: usize = 6;
/// Shorter lanes are not worth interleaving.
const MIN_LANE: usize = 128;
/// Set in a state at which a keyword ends.
const MATCH: u32 = 1 << 31;

#[derive(Debug)]
pub(crate) struct Keywords {
    /// The column of each byte. Column 0 is for the bytes that are in no keyword.
    columns: [u8; 256],
    width: usize,
    /// A row of next states for each state. A state is the offset of its row, and the first state is 0.
    table: Vec<u32>,
    /// For each row, the keywords that end there.
    outputs: Vec<Vec<usize>>,
    lengths: Vec<usize>,
    longest: usize,
    versions: Versions,
}

/// A keyword's index and position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keyword {
    pub(crate) number: usize,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

impl Keywords {
    pub(crate) fn new(words: &[&str]) -> io::Result<Self> {
        let lengths: Vec<usize> = words.iter().map(|word| word.len()).collect();
        let mut columns = [0; 256];
        let mut width = 1;
        for byte in words.iter().flat_map(|word| word.bytes()) {
            if columns[usize::from(byte)] == 0 {
                columns[usize::from(byte.to_ascii_lowercase())] = width;
                columns[usize::from(byte.to_ascii_uppercase())] = width;
                width += 1;
            }
        }
        let width = usize::from(width);
        let capacity = (lengths.iter().sum::<usize>() + 1) * width;
        if capacity >= MATCH as usize {
            return Err(io::Error::other("the rules have too many keywords"));
        }
        let longest = lengths.iter().copied().max().unwrap_or(0);
        let mut table = Vec::with_capacity(capacity);
        table.resize(width, 0);
        let mut this =
            Self { columns, width, table, outputs: vec![Vec::new()], lengths, longest, versions: Versions::default() };
        words.iter().enumerate().for_each(|(number, word)| this.insert(number, word));
        this.complete();
        Ok(this)
    }

    /// Adds a keyword to the trie.
    fn insert(&mut self, number: usize, word: &str) {
        let mut row = 0;
        for byte in word.bytes() {
            let cell = row + usize::from(self.columns[usize::from(byte)]);
            if self.table[cell] == 0 {
                self.table[cell] = self.table.len() as u32;
                self.table.resize(self.table.len() + self.width, 0);
                self.outputs.push(Vec::new());
            }
            row = self.table[cell] as usize;
        }
        self.outputs[row / self.width].push(number);
    }

    /// Adds the failure transitions: each state inherits the transitions and keywords of its longest suffix in the
    /// trie, shortest states first.
    fn complete(&mut self) {
        let mut pending = VecDeque::from([(0, 0)]);
        while let Some((row, suffix)) = pending.pop_front() {
            for column in 0..self.width {
                let child = self.table[row + column] as usize;
                let fallback = if row == 0 { 0 } else { self.table[suffix + column] };
                if child == 0 {
                    self.table[row + column] = fallback;
                    continue;
                }
                let child_suffix = (fallback & !MATCH) as usize;
                let inherited = self.outputs[child_suffix / self.width].clone();
                let outputs = &mut self.outputs[child / self.width];
                outputs.extend(inherited);
                if !outputs.is_empty() {
                    self.table[row + column] |= MATCH;
                }
                pending.push_back((child, child_suffix));
            }
        }
    }

    fn keyword(&self, number: usize, end: usize) -> Keyword {
        Keyword { number, start: end - self.lengths[number], end }
    }

    fn step(&self, state: u32, byte: u8) -> u32 {
        self.table[(state & !MATCH) as usize + usize::from(self.columns[usize::from(byte)])]
    }

    /// Reports all keywords in a text, ordered by their end.
    pub(crate) fn each(&self, text: &[u8], mut found: impl FnMut(Keyword)) {
        let mut report = |end: usize, state: u32| {
            for &number in &self.outputs[(state & !MATCH) as usize / self.width] {
                found(self.keyword(number, end));
            }
        };
        // An empty keyword occurs in every text.
        report(0, 0);
        let length = text.len() / LANES;
        let mut state = 0;
        let mut start = 0;
        if length >= MIN_LANE.max(self.longest) {
            let mut ends = Default::default();
            state = self.search_lanes(text, length, &mut ends);
            start = LANES * length;
            ends.into_iter().flatten().for_each(|(end, state)| report(end, state));
        }
        for (at, byte) in text.iter().enumerate().skip(start) {
            state = self.step(state, *byte);
            if state & MATCH != 0 {
                report(at + 1, state);
            }
        }
    }

    /// Collects each lane's matching states and their offsets. Returns the state after the last lane.
    fn search_lanes(&self, text: &[u8], length: usize, ends: &mut [Vec<(usize, u32)>; LANES]) -> u32 {
        let lanes: [&[u8]; LANES] = std::array::from_fn(|lane| &text[lane * length..][..length]);
        // A keyword may start in the previous lane.
        let mut states: [u32; LANES] = std::array::from_fn(|lane| {
            let before = &text[(lane * length).saturating_sub(self.longest)..lane * length];
            before.iter().fold(0, |state, byte| self.step(state, *byte))
        });
        for at in 0..length {
            let mut combined = 0;
            for (state, lane) in states.iter_mut().zip(lanes) {
                *state = self.step(*state, lane[at]);
                combined |= *state;
            }
            if combined & MATCH != 0 {
                record(ends, states, length, at);
            }
        }
        states[LANES - 1]
    }
}

/// Not inlined, so that the search loop keeps its states in registers.
#[cold]
#[inline(never)]
fn record(ends: &mut [Vec<(usize, u32)>; LANES], states: [u32; LANES], length: usize, at: usize) {
    for (lane, state) in states.into_iter().enumerate().filter(|(_, state)| state & MATCH != 0) {
        ends[lane].push((lane * length + at + 1, state));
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
