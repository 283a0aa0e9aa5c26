//! The rule that takes precedence over the model: a random value under a secret's name is a secret, in any file.

use super::candidate::file_name;
use super::features::{is_password_hash, is_variable};
use super::vocabulary::normalize;
use super::words::{self, class, count_triples};
use super::{is_source_code, well_known};
use crate::assignment::{Assignment, Syntax};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

/// A shorter value is too often random by accident.
const MIN_LENGTH: usize = 12;
/// How much of a value is tested.
const MAX_TESTED: usize = 64;

/// A name's last word may be joined to the one before it, as in `PGPASSWORD`.
const SECRET_ENDINGS: &str = "password passwd passphrase passwort kennwort secret apikey secretkey accesskey authtoken \
                              accesstoken apitoken storepass keypass requirepass";
const SECRET_WORDS: &str = "pass pwd pw psk senha contrasena token credential credentials";
/// The words that make `key` a secret's name.
const KEY_KINDS: &str =
    "api secret access auth app application signing encryption master private license admin service";
/// Words after a secret's name that do not change its meaning.
const SUFFIXES: &str = "prod production live dev development staging stage test qa old new value base v";
/// Directly before the last word, these describe a value that need not be secret. The model decides those.
const QUALIFIERS: &str = "public publishable hashed encrypted page next continuation pagination sync idempotency csrf xsrf \
                          authenticity";

pub(super) fn is_random_secret(path: &str, text: &str, found: &Assignment) -> bool {
    let value = &text[found.value.clone()];
    let is_named = || match found.syntax {
        Syntax::Url | Syntax::Command | Syntax::Sql | Syntax::Header | Syntax::Pair => true,
        Syntax::File => is_secret_name(file_name(path)),
        _ => is_secret_name(&text[found.name.clone()]),
    };
    let is_code = || !found.is_quoted && value.contains(['.', '(', '[', '>']) && is_source_code(path);
    value.len() >= MIN_LENGTH
        && is_random(value)
        && is_named()
        && !is_code()
        && !well_known::is_sample(value, found.syntax)
}

/// Only the last words count: `CERT_PASSWORD` is a password, and `PASSWORD_HASH` is not.
fn is_secret_name(name: &str) -> bool {
    let is_in = |list: &str, word: &str| list.split_ascii_whitespace().any(|other| other == word);
    let name = String::from_utf8(normalize(name.as_bytes())).unwrap_or_default();
    let words = name.rsplit('_').filter(|word| word.starts_with(|first: char| first.is_ascii_alphabetic()));
    let mut words = words.skip_while(|word| is_in(SUFFIXES, word));
    let (last, before) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    // The `PublicKeyToken` of .NET identifies an assembly's publisher.
    let is_publisher = [last, before] == ["token", "key"] && words.next() == Some("public");
    !is_in(QUALIFIERS, before)
        && !is_publisher
        && (is_in(SECRET_WORDS, last)
            || SECRET_ENDINGS.split_ascii_whitespace().any(|ending| last.ends_with(ending))
            || (last == "key" && is_in(KEY_KINDS, before)))
}

/// Whether a value looks like the output of a random generator. Base64 of text is judged by that text.
pub(crate) fn is_random(value: &str) -> bool {
    let bytes = &value.as_bytes()[..value.len().min(MAX_TESTED)];
    if bytes.len() < 8 || !has_no_pattern(bytes) {
        return false;
    }
    let is_reference = ["://", "${", "{{", "...", "***"].iter().any(|mark| value.contains(mark));
    if is_reference || is_password_hash(value) || (is_variable(value) && !value.contains(char::is_numeric)) {
        return false;
    }
    let decoded = BASE64_STANDARD.decode(bytes).ok();
    let text = decoded.filter(|text| text.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace()));
    text.is_none_or(|text| has_no_pattern(text.trim_ascii()))
}

/// Whether a text has few words, repetitions and sequences.
fn has_no_pattern(text: &[u8]) -> bool {
    let pairs = |test: fn(u8, u8) -> bool| text.windows(2).filter(|pair| test(pair[0], pair[1])).count();
    let (common, rare) = count_triples(text);
    let count = |test: fn(&u8) -> bool| text.iter().filter(|byte| test(byte)).count();
    // The dictionary has only English words.
    let is_pronounceable =
        || count(u8::is_ascii_digit) == 0 && count(|byte| b"aeiouAEIOU".contains(byte)) * 5 >= text.len() * 2;
    let is_mixed = || pairs(|a, b| class(a) != class(b) && class(a).max(class(b)) < 3) * 5 >= text.len();
    let has_few_words = || {
        let lower = text.to_ascii_lowercase();
        words::in_words(&lower, 4).max(words::in_fillers(&lower, 3)) * 5 < text.len() * 2
    };
    common * 3 < text.len()
        && count(|byte| byte.is_ascii_whitespace() || byte.is_ascii_control()) == 0
        && count(|byte| !byte.is_ascii()) * 8 <= text.len()
        && !is_pronounceable()
        && (is_mixed() || (rare >= 7 && rare > common) || is_dense_in_symbols(text))
        && pairs(|a, b| a == b || a.wrapping_add(1) == b) * 5 < text.len() * 2
        && has_few_words()
}

/// Names and paths have separators, but not several kinds of other symbols.
fn is_dense_in_symbols(text: &[u8]) -> bool {
    b"!@#$%^&*+=?~".iter().filter(|symbol| text.contains(symbol)).count() >= 3
}

#[cfg(test)]
mod tests {
    use super::super::{Kind, score, vocabulary};
    use super::*;
    use crate::confidence::HIGH_SCORE;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    fn is_reported(path: &str, name: &str, value: &str) -> bool {
        let text = format!("{name} = \"{value}\"\n");
        [Kind::Password, Kind::Secret].into_iter().any(|kind| {
            let lower = name.to_ascii_lowercase();
            let keywords = kind.keywords().flat_map(|word| lower.match_indices(word));
            let found = kind.candidates(path, &text, keywords.map(|(at, word)| at..at + word.len()));
            found.iter().any(|found| score(path, &text, found, HIGH_SCORE).is_some())
        })
    }

    #[test]
    fn no_word_in_the_path_or_name_hides_a_random_value() {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let alphabet: Vec<char> = ('a'..='z').chain('A'..='Z').chain('0'..='9').collect();
        let names = ["DB_PASSWORD", "API_KEY", "DEPLOY_TOKEN", "CLIENT_SECRET"];
        let words = vocabulary::all_words();
        assert!(words.len() > 400);
        for word in words {
            let length = random.random_range(24..48);
            let value: String = (0..length).filter_map(|_| alphabet.choose(&mut random)).collect();
            for name in names {
                for path in [format!("src/{word}/settings.py"), format!("{word}_agent.ts"), format!("{word}/.env")] {
                    assert!(is_reported(&path, name, &value), "{path}: {name} = {value}");
                }
                assert!(is_reported(".env", &format!("{word}_{name}"), &value), "{word}_{name} = {value}");
            }
            let is_qualifier =
                word == "public_key" || QUALIFIERS.split_ascii_whitespace().any(|other| word.ends_with(other));
            for name in [format!("{word}_TOKEN"), format!("{word}_PASSWORD")] {
                assert!(is_qualifier || is_reported(".env", &name, &value), "{name} = {value}");
            }
        }
    }

    #[test]
    fn words_and_references_are_not_random() {
        for value in [
            "mariadb",
            "MotDePasseOublie",
            "Salasanavahvistus",
            "postgres123",
            "my-secret-name-2",
            "bWFyaWFkYi1wYXNzd29yZA==",
            "abcdef0123456789",
        ] {
            assert!(!is_random(value), "{value}");
        }
        for name in ["PASSWORD_HASH", "public_key", "nextPageToken", "cache_key", "bypass", "PublicKeyToken"] {
            assert!(!is_secret_name(name), "{name}");
        }
    }
}
