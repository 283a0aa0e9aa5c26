//! Reads literals and punctuation. Every step is bounded, so the time per name does not depend on the text.

use super::values;
use std::ops::Range;

/// The maximum length of a value in bytes. Longer secrets are matched by dedicated rules.
const MAX_VALUE: usize = 4 << 10;
const MAX_BLANKS: usize = 200;
/// How much of a line before a position is considered.
const MAX_LINE: usize = 200;
/// Quotes in HTML and XML.
const QUOTE_ENTITIES: [&str; 3] = ["&quot;", "&#34;", "&#39;"];

/// A literal, without its quotes.
#[derive(Clone, Debug)]
pub(super) struct Value {
    pub(super) range: Range<usize>,
    pub(super) is_quoted: bool,
    /// The other elements, if this is the first one of a list or block.
    pub(super) following: Vec<Value>,
}

impl Value {
    pub(super) fn quoted(range: Range<usize>) -> Self {
        Self { range, is_quoted: true, following: Vec::new() }
    }

    pub(super) fn bare(range: Range<usize>) -> Self {
        Self { range, is_quoted: false, following: Vec::new() }
    }

    /// Whether the value is followed on its line by nothing but a semicolon or a comment.
    pub(super) fn is_alone_on_line(&self, text: &[u8]) -> bool {
        let mut rest = Cursor::new(text, self.range.end);
        rest.take(";");
        rest.blanks().is_at_line_end() || rest.take("#")
    }

    /// The part after the first separator, as in `user:password`.
    pub(super) fn after(mut self, text: &[u8], separator: u8) -> Option<Self> {
        self.range.start += memchr::memchr(separator, &text[self.range.clone()])? + 1;
        Some(self)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor<'a> {
    pub(super) text: &'a [u8],
    pub(super) at: usize,
}

pub(super) fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.')
}

/// The text between the start of the line and a position.
pub(super) fn line_before(text: &[u8], at: usize) -> &[u8] {
    let before = &text[at.saturating_sub(MAX_LINE)..at];
    &before[memchr::memrchr(b'\n', before).map_or(0, |end| end + 1)..]
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a [u8], at: usize) -> Self {
        Self { text, at }
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    pub(super) fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    pub(super) fn next(&mut self) -> Option<u8> {
        self.peek().inspect(|_| self.at += 1)
    }

    /// Consumes `expected`, ignoring case, if it is next.
    #[inline]
    pub(super) fn take(&mut self, expected: &str) -> bool {
        let next = self.rest().get(..expected.len());
        let is_next =
            next.is_some_and(|next| next.iter().zip(expected.as_bytes()).all(|(a, b)| a.eq_ignore_ascii_case(b)));
        if is_next {
            self.at += expected.len();
        }
        is_next
    }

    #[inline]
    pub(super) fn take_any(&mut self, choices: &[&'static str]) -> Option<&'static str> {
        choices.iter().copied().find(|choice| self.take(choice))
    }

    pub(super) fn skip(&mut self, limit: usize, is_skipped: impl Fn(u8) -> bool) -> &mut Self {
        self.at += self.rest().iter().take(limit).take_while(|byte| is_skipped(**byte)).count();
        self
    }

    pub(super) fn blanks(&mut self) -> &mut Self {
        self.skip(MAX_BLANKS, |byte| matches!(byte, b' ' | b'\t'))
    }

    pub(super) fn whitespace(&mut self) -> &mut Self {
        self.skip(MAX_BLANKS, |byte| byte.is_ascii_whitespace())
    }

    pub(super) fn is_at_line_end(&self) -> bool {
        matches!(self.peek(), None | Some(b'\r' | b'\n'))
    }

    /// Consumes a YAML anchor or standard tag, such as `&name` or `!!str`, if a value follows it.
    pub(super) fn yaml_property(&mut self) {
        let mut ahead = *self;
        let is_property = ahead.take_any(&["&", "!!"]).is_some() && ahead.skip(60, is_name_byte).take(" ");
        if is_property && !ahead.blanks().is_at_line_end() && ahead.peek() != Some(b'#') {
            *self = ahead;
        }
    }

    /// Consumes a quote, which may be escaped.
    pub(super) fn quote(&mut self) -> bool {
        let mut ahead = *self;
        let is_quote = matches!(ahead.skip(7, |byte| byte == b'\\').next(), Some(b'"' | b'\'' | b'`'));
        if is_quote {
            *self = ahead;
        }
        is_quote || self.take_any(&QUOTE_ENTITIES).is_some()
    }

    /// Consumes a string literal on one line. Its quotes may be escaped, as in JSON inside JSON.
    pub(super) fn quoted(&mut self) -> Option<Value> {
        let mut ahead = *self;
        ahead.skip(2, |byte| b"bBrRuULN@".contains(&byte));
        if ahead.at > self.at {
            ahead.take("#");
        }
        let opening = ahead.at;
        ahead.quote().then_some(())?;
        let quote = self.text[ahead.at - 1];
        if ahead.rest().starts_with(&[quote, quote]) {
            ahead.at += 2;
        }
        let delimiter = &self.text[opening..ahead.at];
        let start = ahead.at;
        while !ahead.rest().starts_with(delimiter) {
            if ahead.is_at_line_end() || ahead.at - start > MAX_VALUE {
                return None;
            }
            if ahead.next() == Some(b'\\') && delimiter[0] != b'\\' && !ahead.is_at_line_end() {
                ahead.at += 1;
            }
        }
        self.at = ahead.at + delimiter.len();
        (ahead.at > start).then_some(Value::quoted(start..ahead.at))
    }

    /// Consumes an unquoted value. If the assignment is a whole statement, the value may contain punctuation.
    pub(super) fn bare(&mut self, is_statement: bool) -> Option<Value> {
        let start = self.at;
        while let Some(byte) = self.peek().filter(|byte| *byte > b' ') {
            let is_end = match byte {
                b',' | b';' | b'&' => !is_statement || self.is_before_field(),
                b'"' | b'\'' | b'`' | b'<' | b'\\' | b')' | b'}' | b']' => !is_statement && self.at > start,
                _ => false,
            };
            if is_end {
                break;
            }
            self.at += 1;
            if self.at - start > MAX_VALUE {
                return None;
            }
        }
        let is_unclosed = matches!(self.text.get(start), Some(b'"' | b'\'' | b'`' | b'\\'));
        (self.at > start && !is_unclosed).then_some(Value::bare(start..self.at))
    }

    /// Consumes an argument of a command.
    pub(super) fn word(&mut self) -> Option<Value> {
        self.quoted().or_else(|| self.bare(false))
    }

    /// Whether the separator at the cursor ends the line, or precedes `name=`.
    fn is_before_field(&self) -> bool {
        let mut ahead = Self::new(self.text, self.at + 1);
        ahead.peek().is_none_or(|byte| byte <= b' ')
            || ahead.skip(40, |byte| is_name_byte(byte) || byte == b' ').take("=")
    }

    /// Consumes the text of an XML element, after its start tag.
    pub(super) fn element_text(&mut self) -> Option<Value> {
        let is_cdata = self.whitespace().take("<![CDATA[");
        let start = self.at;
        self.skip(MAX_VALUE, |byte| byte != b'\n' && byte != if is_cdata { b']' } else { b'<' });
        let end = start + self.text[start..self.at].trim_ascii_end().len();
        let is_closed = self.whitespace().take(if is_cdata { "]]>" } else { "</" });
        (is_closed && end > start).then_some(Value::quoted(start..end))
    }

    /// Consumes `: value` or `= value` after the name of a field.
    pub(super) fn field_value(&mut self, is_statement: bool) -> Option<Value> {
        let name =
            self.at - line_before(self.text, self.at).iter().rev().take_while(|byte| is_name_byte(**byte)).count();
        self.quote();
        let operator = self.blanks().take_any(&["=>", "=", ":"])?;
        let literal = self.blanks().quoted();
        literal.or_else(|| values::read(*self, name, operator == ":")).or_else(|| self.bare(is_statement))
    }
}
