//! Finds the placeholders in one argument of a command.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt;

use gossip_common::job::Kind;

use crate::job::layout::is_name;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    Text(Vec<u8>),
    Value(Value),
    From,
    To,
    /// The item's position, counted from 1.
    Number,
    Slot,
}

impl Token {
    pub(super) fn value(&self) -> Option<&Value> {
        if let Token::Value(value) = self { Some(value) } else { None }
    }
}

/// Text that comes from the item, and so may contain anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Value {
    /// A name or a number. `None` is the whole item.
    pub(super) column: Option<String>,
    pub(super) part: Part,
}

impl Value {
    pub(super) const ITEM: Value = Value { column: None, part: Part::Whole };

    /// Parses the text between the braces.
    pub(super) fn parse(body: &str) -> Option<Value> {
        let (column, part) = PARTS.iter().find_map(|(suffix, part)| Some((body.strip_suffix(suffix)?, *part)))?;
        (column.is_empty() || is_name(column))
            .then(|| Value { column: (!column.is_empty()).then(|| column.into()), part })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = PARTS.iter().find(|(_, part)| *part == self.part).map_or("", |(suffix, _)| suffix);
        write!(f, "{{{}{suffix}}}", self.column.as_deref().unwrap_or_default())
    }
}

/// A part of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Whole,
    WithoutExtension,
    FileName,
    Directory,
    Stem,
}

/// Longer suffixes come first.
const PARTS: [(&str, Part); 5] = [
    ("//", Part::Directory),
    ("/.", Part::Stem),
    ("/", Part::FileName),
    (".", Part::WithoutExtension),
    ("", Part::Whole),
];

impl Part {
    /// Works on bytes, because `Path` would normalize the text.
    pub(super) fn of(self, text: OsString) -> OsString {
        let path = without_final_slashes(text.as_encoded_bytes());
        let name = path.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
        // The dots that start a name, as in `.profile`, do not start an extension.
        let dots = path[name..].iter().take_while(|byte| **byte == b'.').count();
        let dot = path.iter().rposition(|byte| *byte == b'.').filter(|dot| *dot >= name + dots).unwrap_or(path.len());
        let part = match self {
            Part::Whole => return text,
            Part::WithoutExtension => &path[..dot],
            Part::FileName => &path[name..],
            Part::Directory if name == 0 => b".",
            Part::Directory => without_final_slashes(&path[..name]),
            Part::Stem => &path[name..dot],
        };
        OsString::from_vec(part.to_vec())
    }
}

/// Keeps the root directory.
fn without_final_slashes(mut path: &[u8]) -> &[u8] {
    while let [rest @ .., b'/'] = path
        && !rest.is_empty()
    {
        path = rest;
    }
    path
}

/// If `text` starts with a pair of braces that has no other brace inside, returns what is inside.
pub(super) fn body(text: &[u8]) -> Option<&str> {
    let rest = text.strip_prefix(b"{")?;
    let end = rest.iter().position(|byte| b"{}".contains(byte)).filter(|end| rest[*end] == b'}')?;
    std::str::from_utf8(&rest[..end]).ok()
}

pub(super) fn placeholder(body: &str, kind: Kind) -> Option<Token> {
    match body {
        "#" => Some(Token::Number),
        "%" => Some(Token::Slot),
        "from" if !kind.has_columns() => Some(Token::From),
        "to" if !kind.has_columns() => Some(Token::To),
        _ => Value::parse(body).filter(|value| value.column.is_none() || kind.has_columns()).map(Token::Value),
    }
}

pub(super) fn tokens(word: &[u8], kind: Kind) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut at = 0;
    let find = |at: usize| body(&word[at..]).and_then(|body| Some((body.len() + 2, placeholder(body, kind)?)));
    while at < word.len() {
        // `${from}` is a shell variable.
        let found = find(at).filter(|(_, token)| !word[..at].ends_with(b"$") || *token == Token::Value(Value::ITEM));
        if let Some((length, token)) = found {
            tokens.push(token);
            at += length;
            continue;
        }
        let (text, length) = match find(at + 1) {
            Some((inner, _)) if word[at] == b'{' && word.get(at + 1 + inner) == Some(&b'}') => {
                (&word[at + 1..=at + inner], inner + 2)
            }
            _ => (&word[at..=at], 1),
        };
        match tokens.last_mut() {
            Some(Token::Text(earlier)) => earlier.extend(text),
            _ => tokens.push(Token::Text(text.to_vec())),
        }
        at += length;
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_cut_into_its_parts() {
        for (path, expected) in [
            ("a/b.tar.gz", "a/b.tar|b.tar.gz|a|b.tar"),
            ("b", "b|b|.|b"),
            ("./v1.2/b", "./v1.2/b|b|./v1.2|b"),
            ("/b.c", "/b|b.c|/|b"),
            ("a//b/", "a//b|b|a|b"),
            ("a/.profile", "a/.profile|.profile|a|.profile"),
            ("..", "..|..|.|.."),
            ("", "||.|"),
        ] {
            let parts = [Part::WithoutExtension, Part::FileName, Part::Directory, Part::Stem];
            assert_eq!(parts.map(|part| part.of(path.into())).join("|".as_ref()), expected);
        }
    }

    #[test]
    fn code_in_braces_is_not_a_column() {
        for word in ["{print $1}", "{a: .b}", "{a,b}", "{1..5}", "{ a; }", "${file}", "{{.Id}}", "{\"a\":1}", "{file"] {
            assert_eq!(tokens(word.as_bytes(), Kind::Csv), [Token::Text(word.into())]);
        }
    }
}
