//! An EDN parser. It is hand-written because a history has millions of ops,
//! and because an error must identify the op's field.
//!
//! No check reads regular expressions, ratios, big integers or vars, so they are kept as strings or symbols.

use std::collections::BTreeSet;

use crate::value::{Map, Value};

/// The character that replaces an unpaired surrogate.
const REPLACEMENT: char = char::REPLACEMENT_CHARACTER;

/// The nesting limit: deeper than any op, and shallow enough not to overflow the stack.
const MAX_DEPTH: usize = 64;

/// A map's first keys are scanned for duplicates.
/// Later keys go into a set; otherwise a large map would take quadratic time.
const FEW_KEYS: usize = 16;

const AN_OP: &str = "a history holds ops in EDN, such as {:process 0, :type :invoke, :f :acquire, :value {}, :time 0}";

/// A syntax error and its byte offset.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SyntaxError {
    pub at: usize,
    pub message: String,
    /// The text ended within a form; more text may complete it.
    pub incomplete: bool,
}

type Result<T> = std::result::Result<T, SyntaxError>;

#[derive(Debug)]
pub struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    depth: usize,
}

/// Parses exactly one form, ignoring surrounding whitespace and comments.
impl std::str::FromStr for Value {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self> {
        let mut parser = Parser::new(text.as_bytes(), 0);
        let value = parser.value()?;
        match parser.skip_blank()? {
            None => Ok(value),
            Some(_) => Err(parser.bad("has trailing text after the value".to_owned())),
        }
    }
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a [u8], at: usize) -> Self {
        Self { text, at, depth: 0 }
    }

    pub fn at(&self) -> usize {
        self.at
    }

    /// Skips whitespace, commas, comments and discarded forms. Returns the next byte, or `None` at the end of the text.
    pub fn skip_blank(&mut self) -> Result<Option<u8>> {
        loop {
            match self.peek() {
                None => return Ok(None),
                Some(b' ' | b',' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c) => self.at += 1,
                Some(b';') => {
                    while self.peek().is_some_and(|b| !matches!(b, b'\n' | b'\r')) {
                        self.at += 1;
                    }
                }
                Some(b'#') if self.text.get(self.at + 1) == Some(&b'_') => {
                    self.at += 2;
                    self.nested(Self::value)?;
                }
                Some(byte) => return Ok(Some(byte)),
            }
        }
    }

    /// Parses the next form.
    pub fn value(&mut self) -> Result<Value> {
        let Some(byte) = self.skip_blank()? else {
            return Err(self.incomplete("ends where a value is expected"));
        };
        match byte {
            b':' => Ok(Value::Keyword(self.keyword()?.to_owned())),
            b'"' => self.string().map(Value::Str),
            b'0'..=b'9' => self.number(),
            b'+' | b'-' if self.text.get(self.at + 1).is_some_and(u8::is_ascii_digit) => self.number(),
            b'{' => self.map().map(Value::Map),
            b'[' => self.sequence(b']').map(Value::Vec),
            b'(' => self.sequence(b')').map(Value::List),
            b'\\' => self.character(),
            b'#' => self.dispatch(),
            b'}' | b']' | b')' => Err(self.bad(format!("has an unmatched {}", char::from(byte)))),
            _ => self.symbol(),
        }
    }

    /// Parses a map. Calls `entry` for each keyword, with the parser positioned at its value.
    pub fn each_field<E: From<SyntaxError>>(
        &mut self,
        mut entry: impl FnMut(&mut Self, &'a str) -> std::result::Result<(), E>,
    ) -> std::result::Result<(), E> {
        if self.skip_blank()? != Some(b'{') {
            return Err(self.bad(format!("is not a map: {AN_OP}")).into());
        }
        self.at += 1;
        loop {
            match self.skip_blank()? {
                None => return Err(self.incomplete("ends within a map").into()),
                Some(b'}') => {
                    self.at += 1;
                    return Ok(());
                }
                Some(b':') => {
                    let name = self.keyword()?;
                    entry(self, name)?;
                }
                Some(b'"') => {
                    return Err(self.bad(format!("has a key that is not a keyword, as in JSON: {AN_OP}")).into());
                }
                Some(_) => return Err(self.bad("has a key that is not a keyword".to_owned()).into()),
            }
        }
    }

    /// Consumes `prefix` if it comes next.
    pub fn take(&mut self, prefix: &[u8]) -> bool {
        let found = self.text[self.at..].starts_with(prefix);
        if found {
            self.at += prefix.len();
        }
        found
    }

    pub fn bad(&self, message: String) -> SyntaxError {
        SyntaxError { at: self.at, message, incomplete: false }
    }

    fn incomplete(&self, message: &str) -> SyntaxError {
        SyntaxError { at: self.at, message: message.to_owned(), incomplete: true }
    }

    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == MAX_DEPTH {
            return Err(self.bad(format!("is nested deeper than {MAX_DEPTH}")));
        }
        self.depth += 1;
        let result = read(self);
        self.depth -= 1;
        result
    }

    /// The bytes up to the next delimiter.
    fn token(&mut self) -> Result<&'a str> {
        let rest = &self.text[self.at..];
        let len = rest.iter().position(|&b| is_delimiter(b)).unwrap_or(rest.len());
        let token = std::str::from_utf8(&rest[..len]).map_err(|_| self.bad("is not UTF-8".to_owned()))?;
        self.at += len;
        Ok(token)
    }

    fn keyword(&mut self) -> Result<&'a str> {
        self.at += 1;
        let name = self.token()?;
        if name.is_empty() || name.starts_with(':') {
            return Err(self.bad("has a colon without a name".to_owned()));
        }
        Ok(name)
    }

    fn symbol(&mut self) -> Result<Value> {
        let start = self.at;
        match self.token()? {
            "nil" => Ok(Value::Nil),
            "true" => Ok(Value::Bool(true)),
            "false" => Ok(Value::Bool(false)),
            "" => {
                self.at = start;
                Err(self.bad(format!("has an unexpected byte {:#04x}", self.text[start])))
            }
            name => Ok(Value::Symbol(name.to_owned())),
        }
    }

    /// Parses a number. Integers beyond 64 bits, ratios, other bases and addresses in `#object[...]` become symbols.
    fn number(&mut self) -> Result<Value> {
        let token = self.token()?;
        let digits = token.strip_prefix('+').unwrap_or(token);
        if let Ok(int) = digits.strip_suffix('N').unwrap_or(digits).parse::<i64>() {
            return Ok(Value::Int(int));
        }
        let is_float = digits.contains(['.', 'e', 'E', 'M']) && !digits.contains(['x', '_']);
        let float = digits.strip_suffix('M').unwrap_or(digits).parse::<f64>().ok().filter(|_| is_float);
        Ok(float.map_or_else(|| Value::Symbol(token.to_owned()), Value::Float))
    }

    fn string(&mut self) -> Result<String> {
        let start = self.at + 1;
        let mut plain = start;
        let mut out = Vec::new();
        loop {
            let Some(len) = self.text[plain..].iter().position(|&b| b == b'"' || b == b'\\') else {
                return Err(self.incomplete("ends within a string"));
            };
            let stop = plain + len;
            out.extend_from_slice(&self.text[plain..stop]);
            if self.text[stop] == b'"' {
                self.at = stop + 1;
                return String::from_utf8(out).map_err(|_| self.bad("has a string that is not UTF-8".to_owned()));
            }
            self.at = stop + 1;
            let c = self.escape()?;
            out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            plain = self.at;
        }
    }

    /// Parses the escape sequence after a backslash in a string.
    fn escape(&mut self) -> Result<char> {
        let Some(byte) = self.peek() else {
            return Err(self.incomplete("ends within a string"));
        };
        self.at += 1;
        Ok(match byte {
            b'n' => '\n',
            b't' => '\t',
            b'r' => '\r',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'"' | b'\\' => char::from(byte),
            b'u' => self.utf16()?,
            b'0'..=b'7' => {
                self.at -= 1;
                let rest = &self.text[self.at..];
                let len = rest.iter().take(3).take_while(|b| (b'0'..=b'7').contains(b)).count();
                self.at += len;
                rest[..len].iter().fold(0, |code, b| code * 8 + u32::from(b - b'0')).try_into().unwrap_or(REPLACEMENT)
            }
            _ => return Err(self.bad("has an unknown escape in a string".to_owned())),
        })
    }

    /// Parses the UTF-16 unit or surrogate pair after `\u`.
    fn utf16(&mut self) -> Result<char> {
        let first = self.unit()?;
        let after = self.at;
        if (0xd800..0xdc00).contains(&first) && self.take(b"\\u") {
            if let Some(Ok(c)) = char::decode_utf16([first, self.unit()?]).next() {
                return Ok(c);
            }
            self.at = after;
        }
        Ok(char::from_u32(first.into()).unwrap_or(REPLACEMENT))
    }

    fn unit(&mut self) -> Result<u16> {
        let Some(digits) = self.text.get(self.at..self.at + 4) else {
            return Err(self.incomplete("ends within a string"));
        };
        let unit = std::str::from_utf8(digits).ok().and_then(|digits| u16::from_str_radix(digits, 16).ok());
        let unit = unit.ok_or_else(|| self.bad("has a malformed \\u escape".to_owned()))?;
        self.at += 4;
        Ok(unit)
    }

    /// No check reads character literals, so they are kept as symbols, exactly as written.
    fn character(&mut self) -> Result<Value> {
        self.at += 1;
        let start = self.at;
        // The character itself may be a delimiter.
        self.at = self.text.len().min(self.at + 1);
        while self.peek().is_some_and(|b| !is_delimiter(b)) {
            self.at += 1;
        }
        let token = std::str::from_utf8(&self.text[start..self.at])
            .map_err(|_| self.bad("has a character that is not UTF-8".to_owned()))?;
        if token.is_empty() {
            return Err(self.incomplete("ends within a character"));
        }
        Ok(Value::Symbol(format!("\\{token}")))
    }

    /// Parses the regular expression after `#"`, in which backslashes are literal.
    fn regex(&mut self) -> Result<Value> {
        let start = self.at + 1;
        let mut end = start;
        while self.text.get(end).is_some_and(|&b| b != b'"') {
            end += if self.text[end] == b'\\' { 2 } else { 1 };
        }
        let Some(text) = self.text.get(start..end).filter(|_| end < self.text.len()) else {
            return Err(self.incomplete("ends within a string"));
        };
        self.at = end + 1;
        let text = std::str::from_utf8(text).map_err(|_| self.bad("has a string that is not UTF-8".to_owned()))?;
        Ok(Value::Str(text.to_owned()))
    }

    fn sequence(&mut self, close: u8) -> Result<Vec<Value>> {
        self.at += 1;
        self.nested(|p| {
            let mut items = Vec::new();
            loop {
                match p.skip_blank()? {
                    None => return Err(p.incomplete("ends within a sequence")),
                    Some(byte) if byte == close => {
                        p.at += 1;
                        return Ok(items);
                    }
                    Some(_) => items.push(p.value()?),
                }
            }
        })
    }

    fn map(&mut self) -> Result<Map> {
        self.at += 1;
        self.nested(|p| {
            let mut pairs = Vec::with_capacity(8);
            let mut later_keys = BTreeSet::new();
            loop {
                match p.skip_blank()? {
                    None => return Err(p.incomplete("ends within a map")),
                    Some(b'}') => {
                        p.at += 1;
                        return Ok(Map::from_pairs(pairs).tight());
                    }
                    Some(_) => {}
                }
                let key = p.value()?;
                if p.skip_blank()? == Some(b'}') {
                    return Err(p.bad("has a map with a key that has no value".to_owned()));
                }
                let is_among_first = pairs.iter().take(FEW_KEYS).any(|(known, _)| *known == key);
                if is_among_first || (pairs.len() >= FEW_KEYS && !later_keys.insert(key.to_string())) {
                    return Err(p.bad(format!("has a map with the key {key} twice")));
                }
                pairs.push((key, p.value()?));
            }
        })
    }

    fn dispatch(&mut self) -> Result<Value> {
        self.at += 1;
        match self.peek() {
            None => Err(self.incomplete("ends after #")),
            Some(b'{') => self.sequence(b'}').map(Value::Set),
            Some(b'"') => self.regex(),
            // A var: `#'user/x`.
            Some(b'\'') => Ok(Value::Symbol(format!("#{}", self.token()?))),
            Some(b'#') => {
                self.at += 1;
                match self.token()? {
                    "Inf" => Ok(Value::Float(f64::INFINITY)),
                    "-Inf" => Ok(Value::Float(f64::NEG_INFINITY)),
                    "NaN" => Ok(Value::Float(f64::NAN)),
                    other => Ok(Value::Symbol(format!("##{other}"))),
                }
            }
            // The namespace in `#:ns{...}` is kept as a tag too.
            Some(_) => {
                let tag = self.token()?;
                if tag.is_empty() {
                    return Err(self.bad("has a # without a tag".to_owned()));
                }
                let inner = self.nested(Self::value)?;
                Ok(Value::Tagged(tag.to_owned(), Box::new(inner)))
            }
        }
    }
}

fn is_delimiter(byte: u8) -> bool {
    matches!(
        byte,
        b' ' | b',' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c | b'{' | b'}' | b'[' | b']' | b'(' | b')' | b'"' | b';'
    )
}
