//! Tells the output of a random generator from text that a person wrote.
//!
//! A value is random unless one of three tests finds a pattern: language, words or sequences.

use super::features::{is_password_hash, is_variable, substituted_letter};
use super::words::{self, class};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

const MIN_LENGTH: usize = 8;
/// From this length, a value without a pattern is random. A shorter one is often a name such as `rabbitmq`.
pub(super) const RELIABLE_LENGTH: usize = 12;
/// So a shorter value must be this many times as likely to come from a generator as from a person.
const SHORT_ODDS: f64 = 1024.0;
/// How much of a value is tested.
const MAX_TESTED: usize = 64;
/// A random part of this length makes a value random, if it is at least half of it.
const MIN_PART: usize = 16;
const SEPARATORS: &[u8] = b"-_./: ";
/// The rows and the first columns of a keyboard.
const KEYBOARD: &[u8] = b"qwertyuiopasdfghjklzxcvbnm 1qaz2wsx3edc4rfv5tgb6yhn 1q2w3e4r5t6y";

/// The probability of each [`class`] of character in names and text. Each row is for what precedes the character.
const NEXT_CLASS: [[f64; 4]; 6] = [
    [0.82, 0.06, 0.04, 0.08], // lower case
    [0.80, 0.10, 0.04, 0.06], // one capital
    [0.06, 0.05, 0.78, 0.11], // a digit
    [0.50, 0.25, 0.20, 0.05], // punctuation
    [0.04, 0.81, 0.04, 0.11], // several capitals
    [0.55, 0.35, 0.07, 0.03], // the start
];
const CAPITALS: usize = 4;
const START: usize = 5;

/// Whether a value looks like the output of a random generator. Base64 of text is judged by that text.
pub(crate) fn is_random(value: &str) -> bool {
    let bytes = &value.as_bytes()[..value.len().min(MAX_TESTED)];
    if bytes.len() < MIN_LENGTH || !has_random_content(bytes) || is_reference(value) || is_hash(value) {
        return false;
    }
    let decoded = BASE64_STANDARD.decode(&bytes[..bytes.len() / 4 * 4]).ok();
    let text = decoded.filter(|text| text.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace()));
    text.is_none_or(|text| has_random_content(text.trim_ascii()))
}

/// Whether a value stands for another one: it is a variable or a URL, is shortened, or is written in escapes.
fn is_reference(value: &str) -> bool {
    let encloses = |start: &str, end: &str| value.split_once(start).is_some_and(|(_, rest)| rest.contains(end));
    encloses("${", "}")
        || encloses("{{", "}}")
        || ["://", "...", "***"].iter().any(|mark| value.contains(mark))
        || ["\\x", "\\u"].iter().any(|escape| value.starts_with(escape))
        || (is_variable(value) && !value.contains(char::is_numeric))
}

/// A generated password can contain `$` too, but does not start with the name of an algorithm.
fn is_hash(value: &str) -> bool {
    let algorithm = value.trim_start_matches('$').split('$').next().unwrap_or_default();
    let is_named = algorithm.len() == 1 || !algorithm.contains(char::is_uppercase);
    ["$argon2", "SCRAM-SHA-"].iter().any(|start| value.starts_with(start))
        || ((is_named || value.starts_with('{')) && is_password_hash(value))
}

/// Looks past what a generator adds to its random characters: a prefix, or the separators between groups.
fn has_random_content(text: &[u8]) -> bool {
    let text = text.strip_prefix(b"0x").unwrap_or(text);
    let foreign = text.iter().filter(|byte| !byte.is_ascii()).count();
    if foreign * 8 > text.len() || text.iter().any(u8::is_ascii_control) {
        return false;
    }
    let parts = || text.split(|byte| SEPARATORS.contains(byte));
    let longest = parts().max_by_key(|part| part.len()).unwrap_or_default();
    if longest.len() == text.len() {
        return has_no_pattern(text);
    }
    let is_grouped = parts().all(|part| part.len() >= 4 && (part.len() == longest.len() || is_hex(part)));
    if is_grouped && parts().count() > 2 {
        return has_no_pattern(&parts().collect::<Vec<_>>().concat());
    }
    if text.contains(&b' ') {
        return false;
    }
    // A generator whose alphabet has separators also has both cases, or other symbols.
    let has_both_cases = text.iter().any(u8::is_ascii_lowercase) && text.iter().any(u8::is_ascii_uppercase);
    let may_be_generated = has_both_cases || !parts().flatten().all(u8::is_ascii_alphanumeric);
    (longest.len() >= MIN_PART.max(text.len() / 2) && has_no_pattern(longest))
        || (may_be_generated && has_no_pattern(text))
}

fn has_no_pattern(text: &[u8]) -> bool {
    !is_language(text) && !is_sequence(&text.to_ascii_lowercase()) && !is_words(text)
}

fn is_hex(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_hexdigit)
}

/// The size of the smallest usual alphabet that has all of a text's characters.
fn alphabet_size(text: &[u8]) -> f64 {
    let has = |test: fn(&u8) -> bool| u8::from(text.iter().any(test));
    let cases = has(u8::is_ascii_lowercase) + has(u8::is_ascii_uppercase);
    f64::from(if text.iter().all(u8::is_ascii_alphanumeric) {
        if cases == 1 && is_hex(text) { 16 } else { 26 * cases + 10 * has(u8::is_ascii_digit) }
    } else if text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+/=-_".contains(byte)) {
        64
    } else {
        80
    })
}

/// Whether a person is more likely to write a text than a generator is to draw it from its alphabet.
fn is_language(text: &[u8]) -> bool {
    let alphabet = alphabet_size(text);
    let (mut odds, mut row, mut previous) = (1.0, START, None);
    for &byte in text {
        let class = class(byte);
        let within_class = match class {
            0 | 1 => words::letter_probability(previous.filter(|_| class == 0 || row != 0), byte),
            2 => 0.1,
            _ if SEPARATORS.contains(&byte) => 0.2,
            _ => 0.02,
        };
        odds *= NEXT_CLASS[row][class] * within_class * alphabet;
        row = if class == 1 && matches!(row, 1 | CAPITALS) { CAPITALS } else { class };
        previous = (class < 2).then_some(byte);
    }
    odds * if text.len() < RELIABLE_LENGTH { SHORT_ODDS } else { 1.0 } >= 1.0
}

/// Whether most characters follow from earlier ones in the same way.
fn is_sequence(lower_case: &[u8]) -> bool {
    let is_next = |a: u8, b: u8| a.wrapping_add(1) == b || [a, b] == *b"90";
    let is_usual = |follows: &dyn Fn(&[u8], u8) -> bool| {
        let count = (1..lower_case.len()).filter(|at| follows(&lower_case[..*at], lower_case[*at])).count();
        count * 2 >= lower_case.len() + 4
    };
    let has_pair = |text: &[u8], pair: [u8; 2]| text.windows(2).any(|other| other == pair);
    // `a1b2c3` and `987654`
    is_usual(&|before, byte| {
        let last = before.iter().rfind(|other| other.is_ascii_digit() == byte.is_ascii_digit());
        last.is_some_and(|last| is_next(*last, byte) || is_next(byte, *last))
    })
        // `111222` and `010203`
        || is_usual(&|before, byte| matches!(before, [.., other, _] if *other == byte || is_next(*other, byte)))
        // `aaabbb1234`
        || is_usual(&|before, byte| matches!(before, [.., last] if *last == byte || is_next(*last, byte)))
        // `neo4jneo4j`
        || lower_case.ends_with(&lower_case[..lower_case.len().div_ceil(2)])
        // `qwerty`
        || is_usual(&|before, byte| has_pair(KEYBOARD, [before[before.len() - 1], byte]))
        // `k7xk7xk7x`
        || is_usual(&|before, byte| {
            let earlier = before.windows(2).rfind(|pair| before.last() == pair.first());
            earlier.is_some_and(|pair| pair[1] == byte)
        })
}

/// Whether half of a text is in English words, or a third in words such as `admin`. Digits may stand for letters.
fn is_words(text: &[u8]) -> bool {
    let letters: Vec<u8> = text.iter().map(|byte| substituted_letter(byte.to_ascii_lowercase())).collect();
    words::in_words(&letters, 4).max(words::in_fillers(&letters, 3)) * 2 >= text.len()
        || words::in_fillers(&letters, 4) * 3 >= text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_sequences_and_references_are_not_random() {
        let values = "mariadb rabbitmq influxdb keycloak1 MotDePasseOublie Salasanavahvistus wachtwoordvergeten postgres123 my-secret-name-2 \
                      bWFyaWFkYi1wYXNzd29yZA== abcdef0123456789 123456789012 987654321098 111122223333 0102030405060708 \
                      a1b2c3d4e5f6 aaabbb123456 neo4jneo4j rabbitmqadmin 1qaz2wsx3edc qwertyuiopasdf k7xk7xk7xk7x s3cr3tp4ssw0rd pg_cfg_ssl_pwd $MYSQL_ROOT_PWD \
                      k8s-tls-v1-jwt x8Kq2Vm7${Zt4} x8Kq2Vm7Zt4... 11111111-2222-3333-4444-555555555555";
        for value in values.split(' ') {
            assert!(!is_random(value), "{value}");
        }
    }
}
