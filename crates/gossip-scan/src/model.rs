//! Estimates whether a value under a suspicious name is a secret. `model/README.md` describes the training.

mod features;
mod trees;
mod vocabulary;

use crate::assignment::{self, Assignment, Syntax};
use std::ops::Range;

pub use features::Features;

/// The parts of a name that suggest a password, and the words that precede one in URLs, SQL and commands.
pub(crate) const PASSWORD_KEYWORDS: [&str; 20] = [
    "pass",
    "pw",
    "psk",
    "://",
    "@tcp(",
    "identified",
    "mysql",
    "curl ",
    "login ",
    "login(",
    "redis-cli ",
    "securestring ",
    "getconnection(",
    "pdo(",
    "sqlcmd ",
    "ldapsearch ",
    "ldapadd ",
    "ldapmodify ",
    ":thin:",
    "erlang_cookie",
];
/// The parts of a name that suggest a key or token.
pub(crate) const SECRET_KEYWORDS: [&str; 10] =
    ["otp", "secret", "token", "key", "auth", "cred", "bearer", "basic ", "ticket", "jwt."];
/// The keywords that name a program or a function. A value that is merely assigned to them is not a candidate.
const CALLEES: [&str; 12] = [
    "mysql",
    "curl",
    "login",
    "redis-cli",
    "securestring",
    "getconnection",
    "jwt.",
    "pdo",
    "sqlcmd",
    "ldapsearch",
    "ldapadd",
    "ldapmodify",
];

const LENGTHS: Range<usize> = 4..2048;
const MAX_SPACES: usize = 4;
const MAX_ARN_PREFIX: usize = 80;
const MAX_SEALED_DISTANCE: usize = 1_200;
/// Values that start like this are templates.
const TEMPLATES: [&str; 11] = ["%1$", "%env(", "${", "{{", "$(", "<%", "%(", "#{", "<?", "{%", "%{"];
/// Values that start like this are encrypted, or identify something that is stored elsewhere.
const PROTECTED: [&str; 8] = ["ENC(", "ENC[", "{cipher}", "$ANSIBLE_VAULT", "vault:", "op://", "arn:aws", "urn:"];
const CONSTANTS: [&str; 10] =
    ["true", "false", "null", "none", "undefined", "string", "string!", "required", "function", "self"];

/// Whether a path has the extension of a language in which string literals need quotes.
pub(crate) fn is_source_code(path: &str) -> bool {
    vocabulary::has_extension(path, vocabulary::SOURCE_CODE)
}

/// The assignment at a keyword, unless its value is obviously not a secret.
pub(crate) fn candidate(path: &str, text: &str, keyword: Range<usize>) -> Option<Assignment> {
    let word = text.get(keyword.clone())?.trim_end_matches([' ', '(']);
    let found = assignment::find(text, keyword.start..keyword.start + word.len())?;
    let value = &text[found.value.clone()];
    let is = |words: &[&str]| words.iter().any(|other| word.eq_ignore_ascii_case(other));
    if found.syntax == Syntax::Bytes {
        return (!is(&CALLEES)).then_some(found);
    }
    let has_digit = value.bytes().any(|byte| byte.is_ascii_digit());
    let is_plausible = if is(&CALLEES) {
        matches!(found.syntax, Syntax::Command | Syntax::Positional)
    } else if is(&["pass", "pw", "secret", "://", "@tcp", ":thin:", "identified", "erlang_cookie"]) {
        true
    } else {
        // These keywords have many other meanings, so the value must look randomly generated.
        value.len() >= 6 && !value.contains(' ') && (has_digit || features::looks_random(value))
    };
    let is_candidate = is_plausible
        && LENGTHS.contains(&value.len())
        && !TEMPLATES.iter().chain(&PROTECTED).any(|start| value.starts_with(start))
        && !CONSTANTS.iter().any(|constant| value.eq_ignore_ascii_case(constant))
        && !is_masked(value)
        && !is_sealed(&text.as_bytes()[..found.name.start], value)
        // Helm charts annotate pods with the checksum of a Secret.
        && !text[..found.name.start].ends_with("checksum/")
        && !value.contains(char::is_control)
        && value.bytes().filter(|byte| *byte == b' ').count() <= MAX_SPACES
        && !(is_source_code(path) && found.is_expression(text))
        && !is_in_arn(&text[..found.name.start])
        // `go test` prints `--- PASS: TestName`.
        && !text[..found.name.end].ends_with("--- PASS")
        // Manifests map file names, such as `token.js`, to checksums.
        && !is_source_code(&text[found.name.clone()]);
    is_candidate.then_some(found)
}

/// Whether a value is from a SealedSecret. It starts with the length of its encrypted session key, 512.
/// Real tokens can start like that too, so `encryptedData` must precede the name.
fn is_sealed(before: &[u8], value: &str) -> bool {
    let near = &before[before.len().saturating_sub(MAX_SEALED_DISTANCE)..];
    value.len() > 300 && value.starts_with("Ag") && memchr::memmem::find(near, b"encryptedData").is_some()
}

/// Whether the text before a name starts an ARN, as in `arn:aws:secretsmanager:REGION:ACCOUNT:secret:NAME`.
fn is_in_arn(before: &str) -> bool {
    let is_arn_byte = |byte: &u8| byte.is_ascii_alphanumeric() || b":-".contains(byte);
    let length = before.bytes().rev().take(MAX_ARN_PREFIX).take_while(is_arn_byte).count();
    before[before.len() - length..].starts_with("arn:aws")
}

/// Whether most of a value is a mask such as `xxxx`.
fn is_masked(value: &str) -> bool {
    let masks = value.bytes().filter(|byte| b"xX*0".contains(byte)).count();
    masks * 3 > value.len() * 2
}

/// The estimated probability, in percent, that a candidate is a secret.
pub(crate) fn score(path: &str, text: &str, candidate: &Assignment) -> u8 {
    trees::score(&Features::of(path, text, candidate))
}

/// A candidate, as input for training.
#[derive(Debug)]
pub struct Sample {
    /// The byte range of the value.
    pub value: Range<usize>,
    pub features: Features,
}

impl Sample {
    /// The score of the built-in model, in percent.
    pub fn score(&self) -> u8 {
        trees::score(&self.features)
    }
}

/// All candidates that a scan of this file would score, sorted by position.
pub fn samples(path: &str, text: &str) -> Vec<Sample> {
    let lower = text.to_ascii_lowercase();
    let keywords = PASSWORD_KEYWORDS.iter().chain(&SECRET_KEYWORDS).flat_map(|word| lower.match_indices(word));
    let mut found: Vec<_> = keywords.filter_map(|(at, word)| candidate(path, text, at..at + word.len())).collect();
    found.sort_by_key(|found| (found.value.start, found.name.start));
    found.dedup();
    found.into_iter().map(|found| Sample { features: Features::of(path, text, &found), value: found.value }).collect()
}
