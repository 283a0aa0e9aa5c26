//! Reads the value after an assignment operator when it is a list, a YAML block, or on a later line. Skips comments.

use super::call::skip_argument;
use super::cursor::{Cursor, Value, is_name_byte, line_before};

/// How far the elements may be from their name.
const MAX_LIST: usize = 32 << 10;
const MAX_COMMENTS: usize = 4 << 10;
/// A shorter word in brackets is read together with them, because they may be part of a password.
const MIN_ELEMENT: usize = 12;
/// The ends of the names of functions that make a list, as in `List.of(…)`.
const CONSTRUCTORS: [&str; 3] = ["of", "list", "array"];
/// The widths at which programs wrap base64.
const WRAP_WIDTHS: [usize; 6] = [60, 64, 70, 72, 76, 80];

/// Returns the first element, with the others in [`Value::following`]. `name` is where the name starts. `is_yaml` says
/// that the operator is a colon.
pub(super) fn read(mut cursor: Cursor<'_>, name: usize, is_yaml: bool) -> Option<Value> {
    let mut reader = Reader { cursor: *cursor.blanks(), end: cursor.at + MAX_LIST, name, is_yaml, first: None };
    reader.any_form()?;
    reader.first
}

/// Skips whitespace and comments. `name` is where the assignment's name starts.
pub(super) fn next_token<'a, 'b>(cursor: &'b mut Cursor<'a>, name: usize) -> &'b mut Cursor<'a> {
    let end = cursor.at + MAX_COMMENTS;
    while cursor.whitespace().at < end {
        match cursor.rest() {
            [b'/', b'*', rest @ ..] => {
                let Some(length) = memchr::memmem::find(&rest[..rest.len().min(MAX_COMMENTS)], b"*/") else { break };
                cursor.at += length + "/**/".len();
            }
            [b'#', ..] | [b'/', b'/', ..] if is_at_comment(cursor, name) => {
                cursor.skip(MAX_COMMENTS, |byte| byte != b'\n');
            }
            _ => break,
        }
    }
    cursor
}

/// A value may start with a comment mark, as in `name=#value`. And the code below a comment does not continue it.
fn is_at_comment(cursor: &Cursor<'_>, name: usize) -> bool {
    let previous = cursor.text[cursor.at - 1];
    let before = line_before(cursor.text, name);
    let is_name_in_comment = before.contains(&b'#') || before.windows(2).any(|pair| pair == b"//");
    (previous.is_ascii_whitespace() || b",([{".contains(&previous)) && !is_name_in_comment
}

/// The earliest position after which all lines up to `at` may belong to one list. It is not before `limit`.
pub(crate) fn list_start(text: &[u8], limit: usize, at: usize) -> usize {
    let may_be_element = |line: &&[u8]| match line.trim_ascii() {
        [b'-' | b'#' | b'/', ..] => true,
        line @ ([b'"' | b'\'' | b'`', ..] | [.., b',']) => !line.windows(2).any(|pair| pair == b"\":"),
        line => line.iter().position(|byte| *byte == b' ').is_none_or(|at| line[at..].trim_ascii().starts_with(b"#")),
    };
    let earlier = &text[at.saturating_sub(MAX_LIST).max(limit).min(at)..at];
    let lines = earlier.split_inclusive(|byte| *byte == b'\n').rev();
    at - lines.take_while(may_be_element).map(<[u8]>::len).sum::<usize>()
}

struct Reader<'a> {
    cursor: Cursor<'a>,
    end: usize,
    name: usize,
    is_yaml: bool,
    first: Option<Value>,
}

impl Reader<'_> {
    fn any_form(&mut self) -> Option<()> {
        let start = self.cursor;
        let is_block = self.cursor.take_any(&["|", ">"]).is_some();
        if is_block {
            self.cursor.skip(2, |byte| b"+-123456789".contains(&byte));
        } else {
            self.cursor.take("\\");
        }
        let is_on_later_line = self.skip_to_token();
        if is_on_later_line && self.is_yaml && (is_block || self.cursor.rest().starts_with(b"- ")) {
            self.lines();
        } else if is_block && !is_on_later_line {
            return None;
        } else if let Some(value) = (self.cursor.at > start.at).then(|| self.cursor.quoted()).flatten() {
            (self.cursor.blanks().peek() != Some(b':')).then(|| self.push(value))?;
        } else if !is_on_later_line
            || (self.cursor.peek() == Some(b'[') && (self.is_yaml || self.column() > self.name_column()))
        {
            self.in_brackets()?;
        } else if self.is_yaml {
            self.lines();
        }
        Some(())
    }

    fn push(&mut self, value: Value) {
        match &mut self.first {
            Some(first) => first.following.push(value),
            None => self.first = Some(value),
        }
    }

    fn column(&self) -> usize {
        line_before(self.cursor.text, self.cursor.at).len()
    }

    /// The column of the name, or of its opening quote.
    fn name_column(&self) -> usize {
        let before = line_before(self.cursor.text, self.name);
        before.len() - usize::from(matches!(before.last(), Some(b'"' | b'\'')))
    }

    /// Returns whether it has passed a line break.
    fn skip_to_token(&mut self) -> bool {
        let start = self.cursor.at;
        let end = next_token(&mut self.cursor, self.name).at;
        self.cursor.text[start..end].contains(&b'\n')
    }

    /// Reads the items of a YAML sequence, or the words of a block, one on each line.
    fn lines(&mut self) {
        let text = self.cursor.text;
        let column = self.column();
        let is_sequence = self.cursor.rest().starts_with(b"- ");
        // A sequence need not be indented.
        if column + usize::from(is_sequence) <= self.name_column() {
            return;
        }
        while self.cursor.at < self.end && self.column() == column && self.cursor.take("- ") == is_sequence {
            self.cursor.blanks().yaml_property();
            let value = self.cursor.quoted().or_else(|| self.cursor.bare(true));
            let is_key = text[self.cursor.at - 1] == b':' || self.cursor.blanks().peek() == Some(b':');
            match value.filter(|value| !is_key && (value.is_quoted || value.is_alone_on_line(text))) {
                Some(value) if !is_sequence && is_wrapped(&text[value.range.clone()]) => return self.push(value),
                Some(value) if self.first.is_some() && is_setting(&text[value.range.clone()]) => {}
                Some(value) => self.push(value),
                None if is_sequence => {}
                None => return,
            }
            self.cursor.skip(MAX_LIST, |byte| byte != b'\n');
            self.skip_to_token();
        }
    }

    /// Consumes the start of a list with its type, such as `[`, `vec![` or `new Set([`. Returns the last bracket.
    fn opening(&mut self) -> Option<u8> {
        let cursor = &mut self.cursor;
        cursor.take_any(&["new ", "[]", "&", "@"]);
        let start = cursor.at;
        let end = cursor.skip(60, |byte| is_name_byte(byte) || b":!<>".contains(&byte)).at;
        if cursor.take("[]") {
            cursor.blanks();
        }
        let bracket = cursor.next().filter(|byte| b"([{".contains(byte))?;
        if bracket != b'(' || start == end {
            return Some(bracket);
        }
        let is_constructor = |name: &&str| Cursor::new(cursor.text, end.saturating_sub(name.len())).take(name);
        if CONSTRUCTORS.iter().any(is_constructor) {
            Some(bracket)
        } else {
            cursor.next().filter(|byte| b"[{".contains(byte))
        }
    }

    /// Reads the literals of a list in brackets.
    fn in_brackets(&mut self) -> Option<()> {
        let start = self.cursor.at;
        let text = self.cursor.text;
        let bracket = self.opening()?;
        let is_shell_array = text[start - 1..self.cursor.at] == *b"=(";
        let allows_words = is_shell_array || (self.is_yaml && text[start..self.cursor.at] == *b"[");
        while self.cursor.at < self.end {
            self.skip_to_token();
            if self.cursor.peek().is_none_or(|byte| b")]}{".contains(&byte)) {
                break;
            }
            let Some(value) = self.cursor.quoted().or_else(|| allows_words.then(|| self.cursor.bare(false))?) else {
                // Braces that do not start with a literal are an object or a block of code.
                if (bracket == b'{' && self.first.is_none()) || skip_argument(&mut self.cursor).is_none() {
                    break;
                }
                continue;
            };
            self.skip_to_token();
            if matches!(self.cursor.peek(), Some(b':' | b'=')) {
                break;
            }
            self.push(value);
            let is_complete = is_shell_array || self.cursor.peek() == Some(b']');
            // Strings without a comma between them are parts of one value.
            if !self.cursor.take(",") && !is_complete && skip_argument(&mut self.cursor).is_none() {
                break;
            }
        }
        let first = self.first.as_ref()?;
        let is_spaced = text[start..self.cursor.at].iter().any(u8::is_ascii_whitespace);
        let is_closed = matches!(self.cursor.next(), Some(b')' | b']'));
        let is_whole_value = first.range.len() >= MIN_ELEMENT && self.cursor.peek().is_none_or(|byte| byte <= b' ');
        (first.is_quoted || (is_closed && (is_spaced || is_whole_value))).then_some(())
    }
}

/// Whether a line of a block is the start of one long value.
fn is_wrapped(line: &[u8]) -> bool {
    line.starts_with(b"$ANSIBLE_VAULT")
        || (WRAP_WIDTHS.contains(&line.len()) && !line.iter().all(u8::is_ascii_hexdigit))
}

/// Whether an element has a name of its own, as in `PORT=80`.
fn is_setting(element: &[u8]) -> bool {
    let mut cursor = Cursor::new(element, 0);
    cursor.skip(element.len(), is_name_byte).take("=") && cursor.peek().is_some_and(|byte| byte != b'=')
}
