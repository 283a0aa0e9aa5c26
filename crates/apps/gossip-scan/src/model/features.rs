//! The inputs of the model. Changing one requires retraining.

use super::candidate::file_name;
use super::randomness::is_random;
use super::vocabulary::{self, Vocabulary, has_extension, normalize};
use super::words::{self, class, count_triples};
use crate::assignment::{self, Assignment, Syntax};
use base64::Engine as _;
use std::borrow::Cow;
use std::ops::Range;

/// How much text on each side of an assignment is its context.
const CONTEXT: usize = 120;
/// The same for signs of test vectors, which are often several long lines away.
const WIDE_CONTEXT: usize = 500;
/// How much of a value is searched for words.
const MAX_WORDS: usize = 48;

const SYNTAXES: [(&str, Syntax); 20] = [
    ("equals", Syntax::Equals),
    ("colon", Syntax::Colon),
    ("comparison", Syntax::Comparison),
    ("wrapped", Syntax::Wrapped),
    ("call", Syntax::Call),
    ("argument", Syntax::Argument),
    ("space", Syntax::Space),
    ("flag", Syntax::Flag),
    ("command", Syntax::Command),
    ("positional", Syntax::Positional),
    ("bytes", Syntax::Bytes),
    ("element", Syntax::Element),
    ("record", Syntax::Record),
    ("header", Syntax::Header),
    ("url", Syntax::Url),
    ("sql", Syntax::Sql),
    ("pair", Syntax::Pair),
    ("prose", Syntax::Prose),
    ("table", Syntax::Table),
    ("file", Syntax::File),
];

/// The numbers that describe a candidate.
#[derive(Debug)]
pub struct Features {
    pub values: Vec<f32>,
    /// Recorded only for [`Features::names`].
    names: Option<Vec<&'static str>>,
}

impl Features {
    pub(super) fn of(path: &str, text: &str, candidate: &Assignment) -> Self {
        Self::compute(path, text, candidate, None)
    }

    /// The name of each value.
    pub fn names() -> Vec<&'static str> {
        let candidate = Assignment { name: 0..3, value: 4..9, syntax: Syntax::Equals, is_quoted: false, first: None };
        Self::compute("", "key=value", &candidate, Some(Vec::new())).names.unwrap_or_default()
    }

    fn compute(path: &str, text: &str, candidate: &Assignment, names: Option<Vec<&'static str>>) -> Self {
        let mut this = Self { values: Vec::with_capacity(256), names };
        let value = &*literal(text, candidate);
        let value_words = normalize(&value.as_bytes()[..value.len().min(CONTEXT)]);
        let name = if candidate.syntax == Syntax::File { file_name(path) } else { &text[candidate.name.clone()] };
        this.add_statistics(value.as_bytes());
        this.add_shape(value);
        this.words(&vocabulary::VALUE, &value_words);
        this.add_words(value.as_bytes());
        this.add_name(name.as_bytes(), &value_words);
        this.add_context(text.as_bytes(), candidate, &value_words);
        for (feature, syntax) in SYNTAXES {
            this.flag(feature, candidate.syntax == syntax);
        }
        let is_code = has_extension(path, vocabulary::SOURCE_CODE);
        this.flag("quoted", candidate.is_quoted);
        this.flag("source_code", is_code);
        this.flag("unquoted_in_source_code", is_code && !candidate.is_quoted);
        this.flag("configuration", has_extension(path, vocabulary::CONFIGURATION));
        this.flag("script", has_extension(path, vocabulary::SCRIPTS));
        this.flag("document", has_extension(path, vocabulary::DOCUMENTS));
        this.flag("json", has_extension(path, "json"));
        this.flag("yaml", has_extension(path, "yml yaml"));
        this.flag("web_page", has_extension(path, "html htm"));
        for (feature, is_present) in vocabulary::PATH.search(&normalize(path.as_bytes())) {
            // A random value is not a translated label.
            this.flag(feature, is_present && !(feature == "path_translation" && is_random(value)));
        }
        this
    }

    fn push(&mut self, name: &'static str, value: f32) {
        self.values.push(value);
        if let Some(names) = &mut self.names {
            names.push(name);
        }
    }

    /// Values are rounded, so that they do not depend on the platform's logarithm.
    fn number(&mut self, name: &'static str, value: f32) {
        self.push(name, (value * 64.0).round() / 64.0);
    }

    fn share(&mut self, name: &'static str, part: usize, whole: usize) {
        self.number(name, part as f32 / whole.max(1) as f32);
    }

    fn count(&mut self, name: &'static str, count: usize) {
        self.push(name, count as f32);
    }

    fn flag(&mut self, name: &'static str, is_set: bool) {
        self.count(name, usize::from(is_set));
    }

    fn words(&mut self, vocabulary: &Vocabulary, text: &[u8]) {
        vocabulary.search(text).for_each(|(name, is_present)| self.flag(name, is_present));
    }

    fn add_statistics(&mut self, value: &[u8]) {
        let length = value.len() as f32;
        let mut counts = [0u16; 256];
        value.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
        let frequencies = counts.iter().filter(|count| **count > 0).map(|count| f32::from(*count) / length);
        let entropy: f32 = frequencies.map(|frequency| -frequency * frequency.log2()).sum();
        let alphabet: f32 = if value.iter().all(u8::is_ascii_hexdigit) { 16.0 } else { 64.0 };
        self.count("length", value.len());
        self.number("entropy", entropy);
        self.number("relative_entropy", entropy / length.min(alphabet).log2());
        let (common, rare) = count_triples(value);
        self.number("common_triples", common as f32 / length);
        self.share("rare_triples", rare, common + rare);
        let mut classes = 0;
        for (index, name) in ["lower_case", "upper_case", "digits", "punctuation"].into_iter().enumerate() {
            let count = value.iter().filter(|byte| class(**byte) == index).count();
            self.number(name, count as f32 / length);
            classes += usize::from(count > 0);
        }
        self.count("classes", classes);
        let pairs = |test: fn(u8, u8) -> bool| value.windows(2).filter(|pair| test(pair[0], pair[1])).count();
        self.number("class_changes", pairs(|a, b| class(a) != class(b)) as f32 / length);
        self.number("repeats", pairs(|a, b| a == b) as f32 / length);
        self.number("ascending", pairs(|a, b| a.wrapping_add(1) == b) as f32 / length);
        self.count("digits_before_letters", pairs(|a, b| a.is_ascii_digit() && b.is_ascii_alphabetic()).min(6));
        let periodic = value.windows(3).filter(|triple| triple[0] == triple[2]).count();
        self.number("period_two", periodic as f32 / length);
        self.count("longest_repeat", value.chunk_by(|a, b| a == b).map(<[u8]>::len).max().unwrap_or(0));
        self.number("most_frequent", f32::from(counts.iter().copied().max().unwrap_or(0)) / length);
        let longest_word = value.split(|byte| !byte.is_ascii_alphanumeric()).map(<[u8]>::len).max();
        self.count("longest_word", longest_word.unwrap_or(0));
        let count = |set: &[u8]| set.iter().map(|byte| usize::from(counts[usize::from(*byte)])).sum();
        for (name, set) in [
            ("spaces", &b" "[..]),
            ("dots", b"."),
            ("slashes", b"/"),
            ("underscores", b"_"),
            ("hyphens", b"-"),
            ("colons", b":"),
            ("brackets", b"()[]{}<>"),
            ("symbols", b"!@#$%^&*"),
            ("separators", b",;|\"'`"),
            ("backslashes", b"\\"),
        ] {
            self.count(name, count(set));
        }
    }

    fn add_shape(&mut self, value: &str) {
        let consists_of =
            |extra: &[u8]| value.bytes().all(|byte| byte.is_ascii_alphanumeric() || extra.contains(&byte));
        let is_hex = value.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
        let stem = value.trim_end_matches(|character: char| !character.is_ascii_alphabetic());
        let extension = value.rsplit_once('.').map_or("", |(_, extension)| extension);
        self.flag("generated", is_generated(value));
        self.flag("hex", is_hex);
        self.flag("uuid", is_hex && value.split('-').map(str::len).eq([8, 4, 4, 4, 12]));
        self.flag("hex_number", value.starts_with("0x"));
        self.flag("base64", consists_of(b"+/=_-"));
        self.flag("padded", value.ends_with('='));
        self.flag("inner_equals", value.trim_end_matches('=').contains('='));
        self.flag("identifier", consists_of(b"_.") && !value.starts_with(|first: char| first.is_ascii_digit()));
        self.flag("word_with_suffix", stem.len() < value.len() && stem.bytes().all(|byte| byte.is_ascii_alphabetic()));
        self.flag("capitalized", value.starts_with(|first: char| first.is_ascii_uppercase()));
        self.flag("variable", is_variable(value));
        self.count("final_digits", value.bytes().rev().take(8).take_while(u8::is_ascii_digit).count());
        self.flag("starts_like_path", value.starts_with(['.', '/', '~', '-', '_']));
        self.flag("ends_like_text", value.ends_with(['.', ':', ' ', '_', '-', '>', ')', ']', '}', '/']));
        self.flag("template", ["${", "#{", "{{", "%s", "%d", "%v", "{}", "{0"].iter().any(|mark| value.contains(mark)));
        self.flag("truncated", value.contains("...") || value.contains("***") || value.contains('…'));
        self.flag("has_url", value.contains("://"));
        self.flag("extension", (2..=4).contains(&extension.len()) && extension.bytes().all(|byte| class(byte) == 0));
        self.flag("password_hash", is_password_hash(value));
        self.flag("encoded_json", value.starts_with("eyJ"));
        self.flag(
            "encoded_public_key",
            ["MII", "MIG", "MFk", "AAAA", "LS0t"].iter().any(|start| value.starts_with(start)),
        );
        self.flag("non_ascii", !value.is_ascii());
        let has_hump = value.as_bytes().windows(2).any(|pair| class(pair[0]) == 0 && class(pair[1]) == 1);
        self.flag("camel_case", has_hump && value.bytes().all(|byte| byte.is_ascii_alphabetic()));
        self.flag("constant_name", value.contains('_') && value.bytes().all(|byte| class(byte) == 1 || byte == b'_'));
        let letters: Vec<u8> = value.bytes().take(CONTEXT).map(substituted_letter).collect();
        let gained = count_triples(&letters).0.saturating_sub(count_triples(&value.as_bytes()[..letters.len()]).0);
        self.number("substituted_letters", gained as f32 / letters.len() as f32);
    }

    fn add_words(&mut self, value: &[u8]) {
        let value = &value[..value.len().min(MAX_WORDS)];
        let lower = value.to_ascii_lowercase();
        let count_letters = |text: &[u8]| text.iter().filter(|byte| byte.is_ascii_alphabetic()).count();
        let letters = count_letters(&lower);
        let (fillers, known) = (words::in_fillers(&lower, 2), words::in_words(&lower, 3));
        let runs = || lower.chunk_by(|a, b| a.wrapping_add(1) == *b).map(<[u8]>::len);
        let in_runs: usize = runs().filter(|length| *length >= 3).sum();
        let alphanumeric = lower.iter().filter(|byte| byte.is_ascii_alphanumeric()).count();
        let substituted: Vec<u8> = lower.iter().copied().map(substituted_letter).collect();
        let repeated = lower
            .windows(3)
            .enumerate()
            .filter(|(at, triple)| lower.windows(3).take(*at).any(|other| other == *triple));
        self.share("fillers", fillers, letters);
        self.count("letters_outside_fillers", letters - fillers);
        self.count("original_characters", alphanumeric.saturating_sub(fillers + in_runs));
        self.count("substituted_fillers", words::in_fillers(&substituted, 3).saturating_sub(fillers));
        self.share("known_words", known, letters);
        self.share("long_known_words", words::in_words(&lower, 4), letters);
        self.count("letters_outside_words", letters - known);
        self.count("longest_sequence", runs().max().unwrap_or(0));
        self.share("sequences", in_runs, lower.len());
        self.share("repeated_triples", repeated.count(), lower.len());
        let is_escape = |bytes: &&[u8]| bytes[0] == b'%' && bytes[1..].iter().all(u8::is_ascii_hexdigit);
        self.count("percent_escapes", lower.windows(3).filter(is_escape).count());
        let decoded = base64::prelude::BASE64_STANDARD.decode(&value[..value.len() / 4 * 4]).unwrap_or_default();
        let is_text =
            decoded.len() >= 6 && decoded.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
        let decoded = if is_text { decoded.to_ascii_lowercase() } else { Vec::new() };
        self.flag("encodes_text", is_text);
        self.flag("encodes_pair", decoded.contains(&b':'));
        self.share("encodes_fillers", words::in_fillers(&decoded, 2), count_letters(&decoded));
    }

    fn add_name(&mut self, name: &[u8], value_words: &[u8]) {
        let mut words = normalize(name);
        // `password2` is a password too.
        while words.len() > 4 && words[words.len() - 3].is_ascii_digit() {
            words.remove(words.len() - 3);
        }
        words.dedup_by(|a, b| *a == b'_' && *b == b'_');
        self.words(&vocabulary::NAME, &words);
        self.count("name_length", name.len());
        self.flag("name_upper_case", !name.iter().any(u8::is_ascii_lowercase));
        self.flag("name_dotted", name.contains(&b'.'));
        let (common, rare) = count_triples(name);
        self.share("name_rare_triples", rare, common + rare);
        let parts = value_words.split(|byte| *byte == b'_').filter(|word| word.len() > 2);
        let is_in_name = |word: &&[u8]| words.windows(word.len()).any(|part| part == *word);
        self.share("value_repeats_name", parts.clone().filter(is_in_name).count(), parts.count());
    }

    fn add_context(&mut self, text: &[u8], candidate: &Assignment, value_words: &[u8]) {
        // An element's position in its list must not change its score.
        let candidate = candidate.of_first_element();
        let Range { start, end } = candidate.extent();
        let around = |distance: usize| {
            [&text[start.saturating_sub(distance)..start], &text[end..text.len().min(end + distance)]]
        };
        let [before, after] = around(CONTEXT);
        let line_before = before.rsplit(|byte| *byte == b'\n').next().unwrap_or_default().trim_ascii_start();
        let line_after = after.split(|byte| *byte == b'\n').next().unwrap_or_default().trim_ascii_end();
        let between = text.get(candidate.name.end.max(start)..candidate.value.start).unwrap_or_default();
        let next = line_after.get(usize::from(candidate.is_quoted)..).unwrap_or_default().trim_ascii_start();
        self.count("line_before", line_before.len());
        self.count("line_after", line_after.len());
        self.flag("comment", [&b"#"[..], b"//", b"*", b"/*", b">>>"].iter().any(|mark| line_before.starts_with(mark)));
        self.flag("in_query", line_before.ends_with(b"?") || line_before.ends_with(b"&"));
        self.flag("name_quoted", line_before.ends_with(b"\"") || line_before.ends_with(b"'"));
        self.flag("concatenated", next.first().is_some_and(|byte| b"+.%".contains(byte)));
        self.flag("before_word", next.first().is_some_and(u8::is_ascii_alphabetic));
        self.flag("before_key", next.first().is_some_and(|byte| b":=".contains(byte)));
        self.flag("before_semicolon", next.starts_with(b";"));
        self.flag("before_comma", next.first().is_some_and(|byte| b",)}]".contains(byte)));
        self.flag("name_in_path", line_before.ends_with(b"/"));
        self.flag("name_first", line_before.is_empty());
        self.flag("backticks", between.ends_with(b"`"));
        self.flag("spaced", between.starts_with(b" "));
        self.flag("value_on_next_line", between.contains(&b'\n'));
        let host = line_after.strip_prefix(b"@").unwrap_or_default().split(|byte| b":/\"' ".contains(byte)).next();
        self.words(&vocabulary::HOST, &normalize(host.unwrap_or_default()));
        self.words(&vocabulary::PREFIX, &normalize(&line_before[line_before.len().saturating_sub(24)..]));
        self.words(&vocabulary::OPERATOR, &normalize(between));
        let context = [before, b" ", after].concat();
        self.flag("binary", context.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace()));
        self.flag("near_non_ascii", !context.is_ascii());
        let is_between_words = |bytes: &&[u8]| bytes[1] == b' ' && class(bytes[0]) == 0 && class(bytes[2]) == 0;
        self.count("near_prose", context.windows(3).filter(is_between_words).count());
        let is_long_hex = |word: &&[u8]| word.len() >= 16;
        self.count("near_hex", context.split(|byte| !byte.is_ascii_hexdigit()).filter(is_long_hex).count());
        let value = &text[candidate.value.clone()];
        self.flag("value_in_context", memchr::memmem::find(&context, &value[..value.len().min(16)]).is_some());
        let context_words = normalize(&context);
        let own_words = value_words.split(|byte| *byte == b'_').take(8);
        let own_words = own_words.filter(|word| word.len() > 2 && words::in_fillers(word, 3) < word.len());
        let shared = own_words.clone().filter(|word| memchr::memmem::find(&context_words, word).is_some());
        self.share("words_in_context", shared.count(), own_words.count());
        self.words(&vocabulary::CONTEXT, &context_words);
        let wide = around(WIDE_CONTEXT).join(&b' ');
        let is_digest = |word: &&[u8]| word.len() >= 24;
        self.count("wide_hex", wide.split(|byte| !byte.is_ascii_hexdigit()).filter(is_digest).count());
        self.words(&vocabulary::WIDE_CONTEXT, &wide);
        self.words(&vocabulary::LINE, &normalize(&[line_before, b" ", line_after].concat()));
    }
}

/// The value's text. An array of bytes is converted to hexadecimal, so that it is described like other keys.
fn literal<'a>(text: &'a str, candidate: &Assignment) -> Cow<'a, str> {
    let value = &text[candidate.value.clone()];
    match (candidate.syntax == Syntax::Bytes).then(|| assignment::bytes_of(value.as_bytes())).flatten() {
        Some(bytes) => bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
        None => Cow::Borrowed(value),
    }
}

/// Whether a value is long, has no pattern, and mixes characters as a random generator does.
fn is_generated(value: &str) -> bool {
    let bytes = value.as_bytes();
    let pairs = |test: fn(u8, u8) -> bool| bytes.windows(2).filter(|pair| test(pair[0], pair[1])).count();
    let (common, _) = count_triples(bytes);
    bytes.len() >= 14
        && bytes.iter().all(u8::is_ascii_graphic)
        && common * 4 < bytes.len()
        && pairs(|a, b| class(a) != class(b)) * 4 > bytes.len()
        && pairs(|a, b| a == b || a.wrapping_add(1) == b) * 3 < bytes.len()
}

/// Whether a value is a name with a sigil or in brackets, such as `$name` or `<name>`. A generated password may start with the same
/// characters, but does not continue with words.
pub(super) fn is_variable(value: &str) -> bool {
    let name = value.trim_start_matches(['$', '%', '<', '{', '[', '#', '@', '*', ':', '&', '!', '(']);
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.:/ %@>}])[('\",;".contains(&byte));
    let (common, rare) = count_triples(name.as_bytes());
    let changes = name.as_bytes().windows(2).filter(|pair| class(pair[0]) != class(pair[1])).count();
    name.len() < value.len() && is_name && (common > rare * 2 && common * 4 > name.len() || changes * 3 < name.len())
}

/// Recognizes `$id$salt$hash`, `algorithm$salt$hash` and `{SCHEME}hash`.
pub(super) fn is_password_hash(value: &str) -> bool {
    let is_scheme = |name: &str| name.len() > 2 && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let has_scheme =
        value.strip_prefix('{').and_then(|rest| rest.split_once('}')).is_some_and(|(name, _)| is_scheme(name));
    let is_encoded = value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"$./+=,_-:{}".contains(&byte));
    is_encoded && (has_scheme || value.len() >= 24 && value.matches('$').count() >= 2)
}

/// The letter that people replace with a digit or symbol, as in `p@ssw0rd`.
pub(super) fn substituted_letter(byte: u8) -> u8 {
    b"4@310$5".iter().position(|other| *other == byte).map_or(byte, |index| b"aaeioss"[index])
}
