//! Sample credentials that many projects copy from standards and manuals. They get low confidence, whatever their score.

use crate::assignment::Syntax;

const PREFIXES: [&str; 22] = [
    // HTTP Basic authentication, and `user:pass` and `username:password` in its encoding.
    "QWxhZGRpbj",
    "czZCaGRSa3F0Mzp",
    "dXNlcjpwYXNz",
    "dXNlcm5hbWU6cGFzc3dvcmQ",
    // OAuth 1 (RFC 5849).
    "dpf43f3p",
    "kd94hf93",
    "hh5s93j4",
    "hdhd0244",
    "hfdp7dh3",
    "nnch734d",
    "pfkkdhi9",
    "9djdj82h",
    "kkk9d7dh",
    "0685bd91",
    "ad180jjd",
    // OAuth 2 (RFC 6749 and 6750).
    "2YotnFZF",
    "tGzv3JOk",
    "7Fjfp0ZB",
    "mF_9.B5f",
    // WebSocket (RFC 6455).
    "258EAFA5-",
    // One-time passwords (RFC 6238 and Google Authenticator).
    "GEZDGNBVGY3TQOJQ",
    "JBSWY3DPEHPK3PXP",
];
/// The samples of AWS and of jwt.io.
const PARTS: [&str; 2] = ["EXAMPLE", ".eyJzdWIiOiIxMjM0NTY3ODkwI"];
/// The sample password of database manuals, and the usual request to choose one.
const PASSWORDS: [&str; 2] = ["tiger", "changeme"];
/// Placeholders in URLs and commands.
const PLACEHOLDERS: [&str; 8] = ["pass", "p@ss", "passwd", "password", "passw0rd", "p@ssword", "p@ssw0rd", "secret"];

pub(super) fn is_sample(value: &str, syntax: Syntax) -> bool {
    let is_one_of = |words: &[&str]| words.iter().any(|word| value.eq_ignore_ascii_case(word));
    PREFIXES.iter().any(|prefix| value.starts_with(prefix))
        || PARTS.iter().any(|part| value.contains(part))
        || is_one_of(&PASSWORDS)
        || (matches!(syntax, Syntax::Url | Syntax::Command | Syntax::Pair) && is_one_of(&PLACEHOLDERS))
}
