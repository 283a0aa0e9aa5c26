//! Finds the value that is assigned to a name, in configuration files, source code and command lines.
//!
//! The parser starts at a name and reads only the text around it. So it needs no file type, and works on fragments and
//! on one syntax embedded in another.

mod call;
mod command;
mod connection;
mod cursor;
mod kubernetes;
mod record;
mod spaced;
pub(crate) mod table;
mod values;

pub(crate) use call::bytes_of;
pub(crate) use kubernetes::secret_values;
pub(crate) use values::list_start;

use cursor::{Cursor, Value, is_name_byte, line_before};
use std::ops::Range;

/// The maximum length of a name. A longer word is encoded data.
const MAX_NAME: usize = 120;
const MAX_USER: usize = 40;
const MAX_SHORT_USER: usize = 16;
/// Operators that give a name a value or a default. Each is listed before any operator that is a prefix of it.
const OPERATORS: [&str; 13] = ["=>", ":=", ":-", "?=", "+=", "||=", "||", "??", "?:", "<-", "=", ":", "："];
const COMPARISONS: [&str; 4] = ["===", "!==", "==", "!="];
/// The words that precede a credential in an `Authorization` header.
const SCHEMES: [&str; 8] = ["bearer ", "basic ", "token ", "oauth ", "apikey ", "bot ", "ntlm ", "ssws "];
/// Prefixes that state how the rest of a value is encoded.
const ENCODINGS: [&str; 3] = ["{noop}", "{plain}", "pass:"];

/// How a value is attached to its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// `name = value`
    Equals,
    /// `name: value`
    Colon,
    /// `name == "value"`, `expect(name).toBe("value")`
    Comparison,
    /// `name = decode("value")`
    Wrapped,
    /// `name("value")`
    Call,
    /// `set("name", "value")`
    Argument,
    /// `name value`
    Space,
    /// `--name value`
    Flag,
    /// `mysql -pvalue`, `echo user:value | chpasswd`
    Command,
    /// `login("user", "value")`
    Positional,
    /// `name = {0x1f, 0x8b, ...}`
    Bytes,
    /// `<name>value</name>`
    Element,
    /// `{"name": "name", "value": "value"}`, `name: {value: "value"}`
    Record,
    /// `Bearer value`
    Header,
    /// `scheme://user:value@host`, `user:value@tcp(host)`
    Url,
    /// `IDENTIFIED BY 'value'`
    Sql,
    /// `name = "user:value"`
    Pair,
    /// `the name is value`
    Prose,
    /// A cell in a column of that name.
    Table,
    /// The whole content of a file of that name. The range of the name is empty.
    File,
}

/// A name and its value, as byte ranges of the text. The value excludes its quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) name: Range<usize>,
    pub(crate) value: Range<usize>,
    pub(crate) syntax: Syntax,
    pub(crate) is_quoted: bool,
    /// For a later element of a list or block, the range of the first one.
    pub(crate) first: Option<Range<usize>>,
}

impl Assignment {
    fn new(name: Range<usize>, syntax: Syntax, value: Value) -> Self {
        Self { name, value: value.range, syntax, is_quoted: value.is_quoted, first: None }
    }

    /// An assignment for each element of the value.
    fn each(name: Range<usize>, syntax: Syntax, mut value: Value) -> impl Iterator<Item = Self> {
        let following = std::mem::take(&mut value.following);
        let first = Self::new(name.clone(), syntax, value);
        let range = first.value.clone();
        let later = move |value| Self { first: Some(range.clone()), ..Self::new(name.clone(), syntax, value) };
        [first].into_iter().chain(following.into_iter().map(later))
    }

    /// The same name with the first element of the list.
    pub(crate) fn of_first_element(&self) -> Self {
        Self { value: self.first.as_ref().unwrap_or(&self.value).clone(), first: None, ..self.clone() }
    }

    /// The range from the name to the value. The name of a column or of a later element is too far away to be included.
    pub(crate) fn extent(&self) -> Range<usize> {
        match self.syntax {
            Syntax::Table => self.value.clone(),
            _ if self.first.is_some() => self.value.clone(),
            _ => self.name.start.min(self.value.start)..self.name.end.max(self.value.end),
        }
    }

    /// Reduces a value of the form `user:password` to the password.
    pub(crate) fn without_user(self, text: &str) -> Self {
        let mut cursor = Cursor::new(&text.as_bytes()[..self.value.end], self.value.start);
        let is_pair = cursor.take("neo4j/")
            || cursor.peek().is_some_and(|first| first.is_ascii_alphabetic())
                && cursor.skip(MAX_USER, |byte| is_name_byte(byte) || byte == b'@').take(":")
                && !matches!(cursor.peek(), None | Some(b':' | b' '))
                && !cursor.rest().starts_with(b"//");
        // Some services take a token in place of the user, and any password.
        let (user, password) = (&cursor.text[self.value.start..cursor.at], cursor.rest());
        let is_pair = is_pair && (user.len() <= MAX_SHORT_USER.max(password.len()) || user.contains(&b'@'));
        if is_pair { Self { value: cursor.at..self.value.end, syntax: Syntax::Pair, ..self } } else { self }
    }

    /// Whether the value is an expression, given that the text is source code.
    ///
    /// An unquoted value can still be a literal in a string or comment. A multi-line string or comment cannot be recognized from
    /// here, so a value with a digit is treated as a literal.
    pub(crate) fn is_expression(&self, text: &str) -> bool {
        if self.is_quoted || !matches!(self.syntax, Syntax::Equals | Syntax::Colon | Syntax::Space | Syntax::Prose) {
            return false;
        }
        let value = &text.as_bytes()[self.value.clone()];
        let before = line_before(text.as_bytes(), self.name.start);
        let is_in_string = b"\"'`".iter().any(|quote| before.iter().filter(|byte| *byte == quote).count() % 2 == 1);
        let is_name_quoted = matches!(text.as_bytes().get(self.name.end), Some(b'"' | b'\''));
        let is_in_comment = [&b"#"[..], b"//", b"*"].iter().any(|mark| before.trim_ascii_start().starts_with(mark));
        let is_literal = (is_in_string && !is_name_quoted) || is_in_comment || value.iter().any(u8::is_ascii_digit);
        !is_literal || value.iter().any(|byte| b"([".contains(byte))
    }
}

/// Parses the assignment to the name that contains `part`. A list or block has one for each element.
pub(crate) fn find(text: &str, part: Range<usize>) -> Vec<Assignment> {
    let Some((name, syntax, value)) = parse(text.as_bytes(), part) else { return Vec::new() };
    Assignment::each(name, syntax, value).filter_map(|found| unwrapped(text, found)).collect()
}

fn parse(bytes: &[u8], part: Range<usize>) -> Option<(Range<usize>, Syntax, Value)> {
    let name = whole_name(bytes, part)?;
    let cursor = Cursor::new(bytes, name.end);
    let (syntax, value) = record::value(bytes, &name)
        .map(|value| (Syntax::Record, value))
        .or_else(|| call::in_tuple(cursor, &name).map(|value| (Syntax::Equals, value)))
        .or_else(|| value_after(cursor, &name))?;
    Some((name, syntax, value))
}

/// The words that identify a credential by its position: the names of programs and functions, and parts of URLs.
pub(crate) fn position_keywords() -> impl Iterator<Item = &'static str> {
    connection::KEYWORDS.into_iter().chain(command::keywords()).chain(call::keywords())
}

/// Parses the credential that belongs to one of [`position_keywords`].
pub(crate) fn find_by_position(text: &str, keyword: Range<usize>) -> Option<Assignment> {
    let bytes = text.as_bytes();
    let (syntax, value) = match bytes[keyword.clone()] {
        [b':' | b'@', ..] => return connection::password(bytes, keyword),
        [.., b'(' | b'='] => (Syntax::Positional, call::credential(bytes, keyword.clone())?),
        _ => (Syntax::Command, command::password(bytes, keyword.clone())?),
    };
    let before = bytes[..keyword.start].iter().rev().take(MAX_NAME).take_while(|byte| is_name_byte(**byte)).count();
    let start = if is_name_byte(bytes[keyword.start]) { keyword.start - before } else { keyword.start };
    unwrapped(text, Assignment::new(start..keyword.end - 1, syntax, value))
}

/// The last word of a text of one line, such as `value` or `host user:value`.
pub(crate) fn only_value(text: &str) -> Option<Assignment> {
    let line = text.trim_end();
    let start = line.find(' ').map_or(0, |space| space + 1);
    let value = &line[start..];
    let is_word = !value.contains(' ') && !line.trim_end_matches('=').contains('=');
    let found =
        Assignment { name: 0..0, value: start..line.len(), syntax: Syntax::File, is_quoted: false, first: None };
    let found = is_word.then(|| found.without_user(text))?;
    (start == 0 || found.syntax == Syntax::Pair).then_some(Assignment { syntax: Syntax::File, ..found })
}

/// Removes what surrounds the credential within a value.
fn unwrapped(text: &str, mut found: Assignment) -> Option<Assignment> {
    let mut cursor = Cursor::new(text.as_bytes(), found.value.start);
    if cursor.take_any(&SCHEMES).is_some() {
        found.value = cursor.blanks().bare(false)?.range;
        found.syntax = Syntax::Header;
    } else if cursor.take_any(&ENCODINGS).is_some() {
        found.value.start = cursor.at;
    } else if cursor.peek() == Some(b'\\')
        && let Some(inner) = cursor.quoted().filter(|_| cursor.at == found.value.end)
    {
        found.value = inner.range;
    }
    text.get(found.value.clone()).is_some_and(|value| !value.is_empty()).then_some(found)
}

fn whole_name(text: &[u8], part: Range<usize>) -> Option<Range<usize>> {
    let before = text[..part.start].iter().rev().take(MAX_NAME).take_while(|byte| is_name_byte(**byte)).count();
    let after = text[part.end..].iter().take(MAX_NAME).take_while(|byte| is_name_byte(**byte)).count();
    (before + after < MAX_NAME).then(|| part.start - before..part.end + after)
}

/// Parses what follows a name.
fn value_after(mut cursor: Cursor<'_>, name: &Range<usize>) -> Option<(Syntax, Value)> {
    let is_name_quoted = cursor.quote();
    let mut size = cursor;
    if size.take("[") && size.skip(3, |byte| byte.is_ascii_digit()).take("]") {
        cursor = size;
    }
    cursor.take_any(&["]", "**", ", _", ", err"]);
    let is_closed = cursor.take(")");
    let end = cursor.at;
    cursor.blanks();
    let is_spaced = cursor.at > end;
    let mut compared = cursor;
    if compared.take_any(&COMPARISONS).is_some() {
        // In `NAME==value` at the start of a line, the second `=` belongs to the value.
        let is_setting = !is_spaced && line_before(cursor.text, name.start).is_empty() && cursor.take("=");
        let setting = || is_setting.then(|| cursor.bare(true)).flatten().map(|value| (Syntax::Equals, value));
        return compared.blanks().quoted().map(|value| (Syntax::Comparison, value)).or_else(setting);
    }
    if cursor.take_any(&["::", "://"]).is_some() {
        return None;
    }
    if let Some(operator) = cursor.take_any(&OPERATORS) {
        let syntax = if matches!(operator, ":" | "：") { Syntax::Colon } else { Syntax::Equals };
        // Markdown's emphasis may include the colon.
        if cursor.take("** ") {
            cursor.blanks();
        }
        let typed = operator.ends_with(':').then(|| after_type(cursor, name)).flatten();
        return typed.or_else(|| assigned(cursor, name, syntax));
    }
    if is_closed && cursor.take_any(&["or ", "{"]).is_some() {
        return Some((Syntax::Equals, cursor.blanks().quoted()?));
    }
    if cursor.text[name.start..].starts_with(b"--") && cursor.is_at_line_end() {
        cursor.whitespace().take("- ").then_some(())?;
        return spaced::flag_value(*cursor.blanks());
    }
    if is_name_quoted && cursor.take_any(&["\n\n", "\r\n\r\n"]).is_some() {
        let is_form_field = cursor.text[..name.start].ends_with(b"; name=\"");
        return is_form_field.then(|| cursor.bare(true)).flatten().map(|value| (Syntax::Record, value));
    }
    let before = &cursor.text[..name.start];
    match cursor.next()? {
        b'>' => {
            cursor.whitespace().take("<value>");
            Some((Syntax::Element, cursor.element_text()?))
        }
        b'{' if cursor.whitespace().take("get;") => {
            cursor.skip(40, |byte| byte != b'}').take("}");
            cursor.blanks().take("=").then_some(())?;
            Some((Syntax::Equals, cursor.whitespace().quoted()?))
        }
        b'(' | b'{' if !is_name_quoted => Some((Syntax::Call, cursor.whitespace().quoted()?)),
        b',' if is_name_quoted || matches!(before.last(), Some(b':' | b'{')) => {
            cursor.whitespace().take_any(&["with:", "<<"]);
            Some((Syntax::Argument, cursor.blanks().quoted().or_else(|| call::default_value(cursor))?))
        }
        // A constant names the option in `set(OPTION_PASSWORD, "value")`.
        b',' if cursor.rest().starts_with(b" \"") && !cursor.text[name.clone()].iter().any(u8::is_ascii_lowercase) => {
            Some((Syntax::Argument, cursor.blanks().quoted()?))
        }
        // PHP's `serialize` writes the length of each string before it.
        b';' if is_name_quoted && cursor.take("s:") => {
            cursor.skip(4, |byte| byte.is_ascii_digit()).take(":");
            Some((Syntax::Argument, cursor.quoted()?))
        }
        // Robot Framework declares a variable as `${NAME}    value`.
        b'}' if line_before(cursor.text, name.start) == b"${" && cursor.take("  ") => {
            Some((Syntax::Equals, cursor.blanks().bare(true)?))
        }
        b',' if line_before(cursor.text, name.start).is_empty() => Some((Syntax::Argument, cursor.bare(false)?)),
        b'.' if is_closed => {
            let is_default = cursor.take_any(&["unwrap_or", "orElse", "getOrElse"]).is_some();
            cursor.skip(30, |byte| is_name_byte(byte) || byte == b' ').take("(");
            cursor.take_any(&["|_| ", "|| ", "() -> "]);
            Some((if is_default { Syntax::Equals } else { Syntax::Comparison }, cursor.quoted()?))
        }
        _ if is_spaced => {
            cursor.at -= 1;
            let tagged = || is_name_quoted.then(|| call::default_value(cursor)).flatten();
            spaced::after_keyword(cursor, name)
                .or_else(|| after_type(cursor, name))
                .or_else(|| tagged().map(|value| (Syntax::Argument, value)))
                .or_else(|| spaced::value(cursor, name))
        }
        _ => None,
    }
}

/// Parses the rest of a typed declaration, such as `&'static str = "value"`.
fn after_type(mut cursor: Cursor<'_>, name: &Range<usize>) -> Option<(Syntax, Value)> {
    cursor.blanks().take_any(&["&'static", "As "]);
    let start = cursor.at;
    cursor.skip(40, |byte| byte.is_ascii_alphanumeric() || b" \t&[]<>|?_.".contains(&byte));
    let kind = cursor.text[start..cursor.at].trim_ascii();
    let is_type = !kind.is_empty() && (!kind.contains(&b' ') || kind.contains(&b'|')) && cursor.take("=");
    let is_type = is_type && (cursor.text[cursor.at - 2] == b' ' || cursor.peek().is_some_and(|byte| byte <= b' '));
    is_type.then(|| assigned(*cursor.whitespace(), name, Syntax::Equals)).flatten().filter(|(_, value)| value.is_quoted)
}

/// Parses what follows an assignment operator.
fn assigned(mut cursor: Cursor<'_>, name: &Range<usize>, syntax: Syntax) -> Option<(Syntax, Value)> {
    let before = line_before(cursor.text, name.start).trim_ascii();
    let is_statement = matches!(before, b"" | b"-" | b"#" | b"export" | b"ENV" | b"ARG" | b"set");
    // In `"password=" + value`, the quote ends the string that contains the name.
    let is_in_string = |quote: u8| before.iter().filter(|byte| **byte == quote).count() % 2 == 1;
    let is_name_quoted = Cursor::new(cursor.text, name.end).quote();
    if is_empty_variable(cursor, name) {
        return None;
    }
    let quote = cursor.blanks().peek().filter(|byte| b"\"'".contains(byte));
    let is_last = cursor.text.get(cursor.at + 1).is_none_or(|byte| b" +,.);\r\n".contains(byte));
    if !is_name_quoted && is_last && quote.is_some_and(is_in_string) {
        return None;
    }
    if syntax == Syntax::Colon {
        cursor.yaml_property();
    }
    if let Some(value) = cursor.quoted() {
        return Some((syntax, value));
    }
    if let Some(value) = call::byte_array(cursor) {
        return Some((Syntax::Bytes, value));
    }
    let mut continued = cursor;
    continued.take_any(&["|-", ">-", "|", ">", "\\", "(", "["]);
    let start = continued.at;
    let is_continued = cursor.text[start..values::next_token(&mut continued, name.start).at].contains(&b'\n');
    if let Some(value) = values::read(cursor, name.start, syntax == Syntax::Colon) {
        return Some((if value.is_quoted && !is_continued { Syntax::Wrapped } else { syntax }, value));
    }
    if is_continued
        && syntax == Syntax::Colon
        && let Some(value) = in_nested_mapping(continued, name)
    {
        return Some((Syntax::Record, value));
    }
    if Cursor::new(cursor.text, start).blanks().is_at_line_end() {
        return None;
    }
    if let Some(value) = record::in_object(cursor) {
        return Some((Syntax::Record, value));
    }
    let mut call = cursor;
    call.take_any(&["new ", "[]"]);
    call.skip(60, |byte| is_name_byte(byte) || b":!$>".contains(&byte));
    let is_typed_list = call.at > cursor.at && call.take("{");
    if (is_typed_list || call.take_any(&["(", "["]).is_some())
        && let Some(first) = values::next_token(&mut call, name.start).quoted().or_else(|| call::default_value(call))
    {
        // The second argument of `getenv("NAME", "value")` is a default.
        let is_variable =
            cursor.text[first.range.clone()].iter().all(|byte| byte.is_ascii_uppercase() || *byte == b'_');
        let default = (is_variable && call.take(",")).then(|| call.whitespace().quoted()).flatten();
        return Some((Syntax::Wrapped, default.unwrap_or(first)));
    }
    Some((syntax, cursor.bare(is_statement)?))
}

/// Recognizes `NAME= OTHER=value` in a command line.
fn is_empty_variable(mut cursor: Cursor<'_>, name: &Range<usize>) -> bool {
    let is_variable_byte = |byte: u8| byte.is_ascii_uppercase() || byte == b'_';
    &cursor.text[name.end..cursor.at] == b"="
        && cursor.take(" ")
        && cursor.peek().is_some_and(is_variable_byte)
        && cursor.skip(MAX_NAME, is_variable_byte).take("=")
        && cursor.peek().is_some_and(|byte| byte > b' ' && byte != b'=')
}

/// The value field of the YAML mapping that starts at the cursor, if that is indented below the name.
fn in_nested_mapping(mut cursor: Cursor<'_>, name: &Range<usize>) -> Option<Value> {
    let Cursor { text, at: start } = cursor;
    let column = line_before(text, start).len();
    let key = cursor.quoted().or_else(|| cursor.bare(true))?;
    let is_key = text[key.range.end - 1] == b':' || cursor.blanks().peek() == Some(b':');
    (is_key && column > line_before(text, name.start).len()).then(|| record::in_mapping(text, start, column))?
}
