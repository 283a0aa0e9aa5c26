//! Selects the values that the model scores.

use super::exclusions::{is_encrypted_or_public, is_excluded};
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
                found.extend(named.into_iter().filter(|named| !(*is_code && named.is_expression(text))));
            }
        }
        found.dedup();
        // The prefix `encrypted:` must not be taken for a user.
        found.retain(|found| !is_encrypted_or_public(&text[found.value.clone()]));
        let narrowed = found.into_iter().map(|found| {
            let is_pair =
                text[found.value.clone()].contains([':', '/']) && has_word(&text[found.name.clone()], PAIR_NAMES);
            if is_pair { found.without_user(text) } else { found }
        });
        let is_kept = |found: &Assignment| found.syntax == Syntax::Bytes || !is_excluded(text, found);
        narrowed.filter(|found| self.is_plausible(text, found) && is_kept(found)).collect()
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

pub(super) fn has_word(name: &str, words: &str) -> bool {
    let name = normalize(name.as_bytes());
    words.split_ascii_whitespace().any(|word| name.windows(word.len()).any(|part| part == word.as_bytes()))
}
