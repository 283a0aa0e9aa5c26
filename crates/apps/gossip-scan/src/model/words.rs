//! Measures how much of a text consists of words.

use foldhash::fast::FixedState;
use std::collections::HashSet;
use std::sync::LazyLock;

const WORDS: &str = include_str!("../../model/words.txt");
/// The words from which people make up placeholders and test values.
const FILLERS: &str = "my your our the an some any new old other another test tests testing fake dummy mock sample example \
    demo foo bar baz qux user users username name pass password passwd pwd pw word phrase secret secrets token key keys \
    api app client access auth admin root db database super very top secure strong random valid invalid wrong bad good \
    correct default dev local private public value string here is this not real id oauth consumer refresh session jwt \
    basic proxy server hello world abc xyz def change me goes";
const MAX_WORD: usize = 14;
const WORD_START: usize = 26;

static DICTIONARY: LazyLock<WordSet> = LazyLock::new(|| WordSet::new(WORDS));
static FILLER_SET: LazyLock<WordSet> = LazyLock::new(|| WordSet::new(FILLERS));

/// For each sequence of three letters, the number of words that contain it.
static TRIPLES: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut counts = vec![0u8; 26 * 26 * 26];
    for triple in WORDS.split_ascii_whitespace().flat_map(|word| word.as_bytes().windows(3)) {
        let count = &mut counts[triple_index(triple)];
        *count = count.saturating_add(1);
    }
    counts
});

/// For each letter, and last for the start of a word, the probability of each next letter.
///
/// Half of it comes from the dictionary. The other half only alternates vowels and consonants, as other languages do too.
static NEXT_LETTER: LazyLock<[[f64; 26]; 27]> = LazyLock::new(|| {
    let mut counts = [[0u32; 26]; 27];
    for word in WORDS.split_ascii_whitespace() {
        let mut previous = WORD_START;
        for letter in word.bytes().map(|byte| usize::from(byte - b'a')) {
            counts[previous][letter] += 1;
            previous = letter;
        }
    }
    let is_vowel = |letter: usize| b"aeiouy".contains(&(b'a' + letter as u8));
    std::array::from_fn(|previous| {
        let vowel = if previous == WORD_START {
            0.3
        } else if is_vowel(previous) {
            0.15
        } else {
            0.65
        };
        let total = f64::from(counts[previous].iter().sum::<u32>());
        std::array::from_fn(|next| {
            let alternating = if is_vowel(next) { vowel / 6.0 } else { (1.0 - vowel) / 20.0 };
            f64::midpoint(f64::from(counts[previous][next]) / total, alternating)
        })
    })
});

/// The probability of a letter after another one, or at the start of a word.
pub(super) fn letter_probability(previous: Option<u8>, letter: u8) -> f64 {
    let index = |letter: u8| usize::from(letter.to_ascii_lowercase() - b'a');
    NEXT_LETTER[previous.map_or(WORD_START, index)][index(letter)]
}

fn triple_index(letters: &[u8]) -> usize {
    letters.iter().fold(0, |index, letter| index * 26 + usize::from(letter.to_ascii_lowercase() - b'a'))
}

struct WordSet(HashSet<&'static [u8], FixedState>);

impl WordSet {
    fn new(words: &'static str) -> Self {
        Self(words.split_ascii_whitespace().map(str::as_bytes).collect())
    }

    /// The largest number of bytes that words of at least this length can cover without overlapping.
    fn coverage(&self, lower_case: &[u8], shortest: usize) -> usize {
        let mut best = vec![0; lower_case.len() + 1];
        let mut letters = 0;
        for end in 1..=lower_case.len() {
            letters = if lower_case[end - 1].is_ascii_lowercase() { letters + 1 } else { 0 };
            let words =
                (shortest..=letters.min(MAX_WORD)).filter(|length| self.0.contains(&lower_case[end - length..end]));
            best[end] = words.map(|length| best[end - length] + length).fold(best[end - 1], usize::max);
        }
        best[lower_case.len()]
    }
}

/// How many letters belong to common words of at least this length.
pub(super) fn in_words(lower_case: &[u8], shortest: usize) -> usize {
    DICTIONARY.coverage(lower_case, shortest)
}

/// How many letters belong to words such as `my`, `test` and `password`.
pub(super) fn in_fillers(lower_case: &[u8], shortest: usize) -> usize {
    FILLER_SET.coverage(lower_case, shortest)
}

/// 0 for lower case, 1 for upper case, 2 for a digit, and 3 for anything else.
pub(super) fn class(byte: u8) -> usize {
    match byte {
        b'a'..=b'z' => 0,
        b'A'..=b'Z' => 1,
        b'0'..=b'9' => 2,
        _ => 3,
    }
}

/// The numbers of common and of rare letter triples. Those that span two words in camel case do not count.
pub(super) fn count_triples(text: &[u8]) -> (usize, usize) {
    let counts = &*TRIPLES;
    let is_in_word = |triple: &&[u8]| {
        triple.iter().all(u8::is_ascii_alphabetic) && !triple.windows(2).any(|pair| class(pair[0]) < class(pair[1]))
    };
    let triples = text.windows(3).filter(is_in_word);
    let common = triples.clone().filter(|triple| counts[triple_index(triple)] >= 2).count();
    (common, triples.count() - common)
}

/// Whether a value without digits is unlikely to consist of words.
pub(super) fn looks_random(value: &str) -> bool {
    let (common, rare) = count_triples(value.as_bytes());
    value.len() >= 8 && (rare * 3 > common || common * 4 < value.len())
}
