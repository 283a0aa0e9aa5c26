//! Selects the values that the model scores.

use super::vocabulary::{has_extension, normalize};
use super::{is_source_code, words};
use crate::assignment::table::{self, Table};
use crate::assignment::{self, Assignment, Syntax};
use std::cell::LazyCell;
use std::ops::Range;

/// The parts of a name that suggest a password, also in German, Portuguese and Spanish.
const PASSWORD_NAMES: [&str; 8] =
    ["pass", "pw", "psk", "identified", "erlang_cookie", "kennwort", "senha", "contrasena"];
/// The parts of a name that suggest a key or token.
const SECRET_NAMES: [&str; 9] = ["key", "token", "auth", "secret", "cred", "otp", "bearer", "basic ", "ticket"];
/// A column or file is named by one of these words, and not merely by a word that contains a keyword.
const PASSWORD_WORDS: &str =
    "_passwor _passwd_ _passphrase_ ^_pass_$ _user_pass_$ _vault_pass_$ _db_pass_$ _pwd_ _pw_$ _kennwort_ _senha_";
const SECRET_WORDS: &str = "_secret_ _token_ _apikey_ _api_key_ _access_key_$ _private_key_$ _auth_key_$ _master_key_$ _encryption_key_$ _signing_key_$ _license_key_$";
/// Values under these names may be `user:password`.
const PAIR_NAMES: &str = "_auth_$ _auth_ident_$ _userpwd_ _credentials_$ _creds_$ _btoa_";
/// The maximum size of a file that holds nothing but a secret.
const MAX_SECRET_FILE: usize = 2048;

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

/// The kind of value that a rule reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Password,
    Secret,
}

impl Kind {
    pub(crate) fn keywords(self) -> impl Iterator<Item = &'static str> {
        let positions = assignment::position_keywords().filter(move |_| self == Self::Password);
        self.names().iter().copied().chain(table::KEYWORDS).chain(positions)
    }

    fn names(self) -> &'static [&'static str] {
        match self {
            Self::Password => &PASSWORD_NAMES,
            Self::Secret => &SECRET_NAMES,
        }
    }

    fn is_named_by(self, name: &str) -> bool {
        match self {
            Self::Password => has_word(name, PASSWORD_WORDS),
            Self::Secret => has_word(name, SECRET_WORDS),
        }
    }

    /// The candidates at the given occurrences of [`Self::keywords`]. An empty range stands for the file as a whole.
    pub(crate) fn candidates(
        self,
        path: &str,
        text: &str,
        keywords: impl Iterator<Item = Range<usize>>,
    ) -> Vec<Assignment> {
        let is_code = LazyCell::new(|| is_source_code(path));
        let mut found = Vec::new();
        for keyword in keywords {
            let word = text.get(keyword.clone()).unwrap_or_default();
            let is_word = |other: &str| word.eq_ignore_ascii_case(other);
            if word.is_empty() && !is_csv(path) {
                found.extend(assignment::only_value(text).filter(|_| self.is_secret_file(path, text)));
            } else if word.is_empty() || starts_table(word) {
                found.extend(self.table(path, text, keyword).into_iter().flat_map(|table| table.cells));
            } else if !self.names().iter().copied().any(is_word) && assignment::position_keywords().any(is_word) {
                found.extend(assignment::find_by_position(text, keyword));
            } else {
                // A rule may add names of its own.
                let named = assignment::find(text, keyword.start..keyword.start + word.trim_end().len());
                found.extend(named.filter(|named| !(*is_code && named.is_expression(text))));
            }
        }
        found.dedup();
        let narrowed = found.into_iter().map(|found| {
            let is_pair =
                text[found.value.clone()].contains([':', '/']) && has_word(&text[found.name.clone()], PAIR_NAMES);
            if is_pair { found.without_user(text) } else { found }
        });
        narrowed.filter(|found| self.is_plausible(text, found) && !is_excluded(text, found)).collect()
    }

    /// The table that starts at a keyword, if it has a column of this kind.
    pub(crate) fn table(self, path: &str, text: &str, keyword: Range<usize>) -> Option<Table> {
        let is_wanted = |name: &str| self.is_named_by(name);
        if keyword.is_empty() {
            is_csv(path).then(|| Table::of_csv(text, is_wanted))?
        } else {
            starts_table(text.get(keyword.clone())?).then(|| Table::of_sql(text, keyword, is_wanted))?
        }
    }

    /// Whether a file has candidates that no keyword in its text leads to.
    pub(crate) fn applies_to_file(self, path: &str, text: &str) -> bool {
        is_csv(path) || self.is_secret_file(path, text)
    }

    fn is_secret_file(self, path: &str, text: &str) -> bool {
        let is_named = || self.is_named_by(file_name(path)) || (self == Self::Secret && has_extension(path, "key"));
        let is_one_line = || !text.trim_end().contains('\n');
        text.len() <= MAX_SECRET_FILE && is_one_line() && is_named() && !is_source_code(path)
    }

    /// Most names of keys and tokens have other meanings too, so their values must look randomly generated.
    fn is_plausible(self, text: &str, found: &Assignment) -> bool {
        let value = &text[found.value.clone()];
        let is_generated = || value.bytes().any(|byte| byte.is_ascii_digit()) || words::looks_random(value);
        let is_secret =
            || text.as_bytes()[found.name.clone()].windows(6).any(|part| part.eq_ignore_ascii_case(b"secret"));
        self == Self::Password
            || matches!(found.syntax, Syntax::Bytes | Syntax::Pair)
            || (value.len() >= 6 && !value.contains(' ') && is_generated())
            || is_secret()
    }
}

/// Whether a keyword starts a table, whose cells may be far from it.
pub(crate) fn starts_table(keyword: &str) -> bool {
    table::KEYWORDS.iter().any(|other| keyword.eq_ignore_ascii_case(other))
}

/// The last part of a path, without `.txt`.
pub(super) fn file_name(path: &str) -> &str {
    path.rsplit(['/', '!']).next().unwrap_or_default().trim_end_matches(".txt")
}

/// Another extension may follow, as in `users.csv.gz`.
fn is_csv(path: &str) -> bool {
    let stem = path.rsplit_once('.').map_or("", |(stem, _)| stem);
    [path, stem].iter().any(|path| has_extension(path, "csv tsv psv"))
}

fn has_word(name: &str, words: &str) -> bool {
    let name = normalize(name.as_bytes());
    words.split_ascii_whitespace().any(|word| name.windows(word.len()).any(|part| part == word.as_bytes()))
}

/// Whether a value is obviously not a secret. An allowlist for the line would also hide the other secrets on it.
fn is_excluded(text: &str, found: &Assignment) -> bool {
    let value = &text[found.value.clone()];
    let before = &text[..found.name.start];
    found.syntax != Syntax::Bytes
        && (!LENGTHS.contains(&value.len())
            || TEMPLATES.iter().chain(&PROTECTED).any(|start| value.starts_with(start))
            || CONSTANTS.iter().any(|constant| value.eq_ignore_ascii_case(constant))
            || is_masked(value)
            || is_sealed(before.as_bytes(), value)
            || is_encrypted_by_maven(value)
            || value.contains(char::is_control)
            || value.bytes().filter(|byte| *byte == b' ').count() > MAX_SPACES
            || is_in_arn(before)
            // An Ethereum address.
            || (value.len() == 42 && value.starts_with("0x"))
            // Java prints an array of characters as its address.
            || value.starts_with("[C@")
            // Helm charts annotate pods with the checksum of a Secret.
            || before.ends_with("checksum/")
            // `go test` prints `--- PASS: TestName`.
            || text[..found.name.end].ends_with("--- PASS")
            // Manifests map file names, such as `token.js`, to checksums.
            || is_source_code(&text[found.name.clone()]))
}

/// Maven and Jenkins write an encrypted password as base64 in braces.
fn is_encrypted_by_maven(value: &str) -> bool {
    let encoded = value.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or_default();
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
    encoded.len() >= 44 && encoded.len().is_multiple_of(4) && encoded.bytes().all(is_base64)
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

/// Whether most of a value is a mask such as `xxxx`, or all of it a pattern such as `0b0b`.
fn is_masked(value: &str) -> bool {
    let masks = value.bytes().filter(|byte| b"xX*0".contains(byte)).count();
    let is_pattern = value.len() >= 16 && value.as_bytes().windows(3).all(|triple| triple[0] == triple[2]);
    is_pattern || masks * 3 > value.len() * 2
}
