//! The rule that takes precedence over the model: a random value under a secret's name is a secret, in any file.

use super::candidate::file_name;
use super::randomness::{RELIABLE_LENGTH, is_random};
use super::vocabulary::normalize;
use super::{is_source_code, well_known};
use crate::assignment::{Assignment, Syntax};

/// A name's last word may be joined to the one before it, as in `PGPASSWORD`.
const SECRET_ENDINGS: &str = "password passwd passphrase passwort kennwort pwd secret apikey secretkey accesskey \
                              storepass keypass requirepass dbpass rootpw bindpw";
const SECRET_WORDS: &str = "pass pw psk senha contrasena credential credentials";
/// The words that make `key` a secret's name.
const KEY_KINDS: &str =
    "api secret access auth app application signing encryption master private license admin service";
/// Words after a secret's name that do not change its meaning.
const SUFFIXES: &str = "prod production live dev development staging stage test qa old new value base v";
/// Directly before the last word, these describe a value that need not be secret. The model decides those.
const QUALIFIERS: &str = "public publishable hashed encrypted";
/// The same for `token` alone: `CSRF_SECRET` and `SYNC_PASSWORD` are secrets.
const TOKEN_QUALIFIERS: &str = "page next continuation pagination sync idempotency csrf xsrf authenticity postman";

pub(super) fn is_random_secret(path: &str, text: &str, found: &Assignment) -> bool {
    let (name, value) = (&text[found.name.clone()], &text[found.value.clone()]);
    // In `hash("password", "salt", 10)`, the first argument is not a name.
    let is_in_list = || {
        let rest = text[found.value.end..].trim_start_matches(['"', '\'']);
        rest.starts_with(',') && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    let is_named = || match found.syntax {
        Syntax::Url | Syntax::Command | Syntax::Sql | Syntax::Header | Syntax::Pair => true,
        Syntax::File => is_secret_name(file_name(path)),
        Syntax::Argument if is_in_list() => false,
        _ => is_secret_name(name),
    };
    let is_code = || !found.is_quoted && value.contains(['.', '(', '[', '>']) && is_source_code(path);
    value.len() >= RELIABLE_LENGTH
        && is_named()
        && !is_code()
        && is_random(value)
        && !well_known::is_sample(value, found.syntax)
}

/// Only the last words count: `CERT_PASSWORD` is a password, and `PASSWORD_HASH` is not.
fn is_secret_name(name: &str) -> bool {
    let list = |words: &'static str| words.as_bytes().split(|byte| *byte == b' ');
    let is_in = |words, word: &[u8]| list(words).any(|other| other == word);
    let name = normalize(name.as_bytes());
    let words = name.rsplit(|byte| *byte == b'_').filter(|word| word.first().is_some_and(u8::is_ascii_alphabetic));
    let mut words = words.skip_while(|word| is_in(SUFFIXES, word));
    let last = words.next().unwrap_or_default();
    let before = words.next().unwrap_or_default();
    // A list has a plural name. Without a kind, `tokens` are more often those of a parser.
    let is_secret = if is_in("key keys tokens", last) {
        is_in(KEY_KINDS, before)
    } else if let Some(joined) = last.strip_suffix(b"token") {
        let kind = if joined.is_empty() { before } else { joined };
        // The `PublicKeyToken` of .NET identifies an assembly's publisher.
        let is_publisher = joined == b"publickey" || (kind == b"key" && words.next() == Some(b"public"));
        !is_publisher && !list(TOKEN_QUALIFIERS).any(|word| kind == word || joined.ends_with(word))
    } else {
        let singular = last.strip_suffix(b"s").unwrap_or(last);
        is_in(SECRET_WORDS, last)
            || list(SECRET_ENDINGS).any(|ending| last.ends_with(ending) || singular.ends_with(ending))
    };
    is_secret && !is_in(QUALIFIERS, before)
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
    #[ignore = "slow"]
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
            let is_in = |list: &str| list.split(' ').any(|other| word.ends_with(other));
            let is_other_token = word == "public_key" || is_in(TOKEN_QUALIFIERS);
            for (name, is_exempt) in [(format!("{word}_TOKEN"), is_other_token), (format!("{word}_PASSWORD"), false)] {
                assert!(is_exempt || is_in(QUALIFIERS) || is_reported(".env", &name, &value), "{name} = {value}");
            }
        }
    }

    /// A few random values resemble words by chance. docs/use/scanning.md states these limits.
    #[test]
    #[ignore = "slow"]
    fn short_values_of_every_alphabet_are_reported() {
        const DIGITS: &str = "0123456789";
        const LOWER: &str = "abcdefghijklmnopqrstuvwxyz";
        const UPPER: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        for alphabet in [
            &[DIGITS][..],
            &[DIGITS, "abcdef"],
            &[LOWER],
            &[UPPER],
            &[LOWER, DIGITS],
            &[UPPER, DIGITS],
            &[LOWER, UPPER],
            &[LOWER, UPPER, DIGITS],
            &[LOWER, UPPER, DIGITS, "+/"],
            &[LOWER, UPPER, DIGITS, "-_"],
            &[LOWER, UPPER, DIGITS, "!@#$%^&*"],
        ] {
            let alphabet: Vec<char> = alphabet.concat().chars().collect();
            for (length, allowed) in [(12, 20), (16, 10), (24, 3)] {
                let values = (0..1000).map(|_| (0..length).filter_map(|_| alphabet.choose(&mut random)).collect());
                let names = ["DB_PASSWORD", "API_KEY", "NPM_PUBLISH_TOKEN", "CLIENT_SECRET"].into_iter().cycle();
                let is_missed = |(value, name): &(String, &str)| !is_reported("tests/locale/hash.py", name, value);
                let missed: Vec<_> = values.zip(names).filter(is_missed).collect();
                assert!(missed.len() <= allowed, "{missed:?}");
            }
        }
    }

    #[test]
    fn a_prefix_or_groups_do_not_hide_a_random_value() {
        for value in ["production_9f27c41be08d5a63", "0x9f27c41be08d", "kqzv-xmrt-wjhp", "kqzv xmrt wjhp dgfn"] {
            assert!(is_reported("tests/locale/hash.py", "DB_PASSWORD", value), "{value}");
        }
    }

    #[test]
    fn the_last_words_of_a_name_decide() {
        for name in
            ["PASSWORD_HASH", "public_key", "nextPageToken", "csrftoken", "cache_key", "bypass", "PublicKeyToken"]
        {
            assert!(!is_secret_name(name), "{name}");
        }
        for name in ["GHTOKEN", "JWTToken", "DBPWD", "CSRF_SECRET", "SYNC_PASSWORD", "API_KEY_PROD_2"] {
            assert!(is_secret_name(name), "{name}");
        }
    }
}
