//! A streaming history reader, whose memory use does not grow with the file.

use std::io::{BufRead, ErrorKind};

use gossip_edn::{Parser, SyntaxError};

use super::{HistoryError, Map, Op, OpType, Process, Value};

/// The tag that Jepsen writes before its ops.
const OP_TAG: &[u8] = b"#jepsen.history.Op";

/// A key that every op has.
const PROCESS: &[u8] = b":process";

/// The UTF-8 byte order mark, which some editors write.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Fields that must be integers. Otherwise a malformed value would count as omitted, and pass every check.
const NUMBERS: [&str; 8] = ["fence", "granted", "deadline", "believed-until", "entered", "left", "applied", "due"];

/// The size limit for one op. A longer one means that the file is not a history.
const MAX_OP_BYTES: usize = 64 << 20;

/// Returns an iterator over the ops of a history. It ends after the first error.
pub fn read<R: BufRead>(input: R) -> Reader<R> {
    Reader {
        input,
        buffer: Vec::new(),
        at: 0,
        line: 1,
        is_first_line: true,
        closing_bracket: None,
        failed: false,
        next_index: 0,
        op_line: 0,
    }
}

/// Parses all ops of a text.
pub fn read_str(text: &str) -> Result<Vec<Op>, HistoryError> {
    read(text.as_bytes()).collect()
}

/// The iterator returned by [`read`].
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    /// The most recently read lines, consumed up to `at`.
    buffer: Vec<u8>,
    at: usize,
    /// The line number at offset `at`.
    line: u64,
    is_first_line: bool,
    /// The closing bracket, if all ops are in one vector or list.
    closing_bracket: Option<u8>,
    failed: bool,
    next_index: u64,
    op_line: u64,
}

impl<R> Reader<R> {
    /// The first line of the last op read, or 0.
    pub fn op_line(&self) -> u64 {
        self.op_line
    }
}

impl<R: BufRead> Iterator for Reader<R> {
    type Item = Result<Op, HistoryError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let item = self.next_op().transpose();
        self.failed = matches!(item, Some(Err(_)));
        item
    }
}

impl<R: BufRead> Reader<R> {
    fn next_op(&mut self) -> Result<Option<Op>, HistoryError> {
        loop {
            if self.at == self.buffer.len() && !self.read_line()? {
                return match self.closing_bracket {
                    None => Ok(None),
                    Some(_) => Err(self.truncated("ends within the list of all ops")),
                };
            }
            match self.parse_op() {
                Ok((None, end)) => self.advance(end),
                Ok((Some((draft, start)), end)) => {
                    let line = self.line_of(start);
                    self.advance(end);
                    return self.finish(draft, line).map(Some);
                }
                Err(FieldError { field, start, syntax }) => {
                    let before = self.at;
                    if syntax.incomplete && self.read_to_balance()? {
                        continue;
                    }
                    // Adjust the offset, because reading more input drops the consumed part of the buffer.
                    let start = start - (before - self.at);
                    let offset = if syntax.incomplete { start } else { syntax.at };
                    let found = fault(self.line_of(offset), field, syntax.message);
                    return Err(HistoryError { is_truncated: self.is_truncated(start)?, ..found });
                }
            }
        }
    }

    /// Parses the op at the current offset. Returns `None` if it consumed only whitespace or the bracket around all
    /// ops.
    fn parse_op(&mut self) -> Result<(Option<(Draft, usize)>, usize), FieldError> {
        let mut parser = Parser::new(&self.buffer, self.at);
        let next = parser.skip_blank()?;
        let past = parser.at() + 1;
        if next.is_some() && next == self.closing_bracket {
            self.closing_bracket = None;
            return Ok((None, past));
        }
        let closes = match next {
            Some(b'[') => b']',
            Some(b'(') => b')',
            _ => return parse_op(&self.buffer, self.at),
        };
        if self.next_index > 0 || self.closing_bracket.is_some() {
            return parse_op(&self.buffer, self.at);
        }
        self.closing_bracket = Some(closes);
        Ok((None, past))
    }

    fn advance(&mut self, to: usize) {
        self.line += count_lines(&self.buffer[self.at..to]);
        self.at = to;
    }

    /// Appends a line to the buffer and drops the consumed part. Returns `false` at the end of the input.
    fn read_line(&mut self) -> Result<bool, HistoryError> {
        self.buffer.drain(..self.at);
        self.at = 0;
        if self.buffer.len() > MAX_OP_BYTES {
            return Err(fault(self.line, None, format!("begins an op of more than {MAX_OP_BYTES} bytes")));
        }
        match self.input.read_until(b'\n', &mut self.buffer) {
            Ok(read) => {
                if std::mem::take(&mut self.is_first_line) && self.buffer.starts_with(BYTE_ORDER_MARK) {
                    self.buffer.drain(..BYTE_ORDER_MARK.len());
                }
                Ok(read > 0)
            }
            Err(source) => {
                // A gzip stream ends early if its writer was killed.
                let is_truncated = source.kind() == ErrorKind::UnexpectedEof;
                let line = self.line_of(self.buffer.len());
                let message = format!("cannot be read: {source}");
                Err(HistoryError { line, index: None, field: None, message, is_truncated, source: Some(source) })
            }
        }
    }

    fn truncated(&self, message: &str) -> HistoryError {
        HistoryError { is_truncated: true, ..fault(self.line, None, message.to_owned()) }
    }

    /// Whether the op at `start` is incomplete and ends the file. A power loss may leave zeros after it.
    fn is_truncated(&mut self, start: usize) -> Result<bool, HistoryError> {
        self.advance(start);
        let is_blank = |byte: &u8| byte.is_ascii_whitespace() || *byte == 0;
        let written = self.buffer[start..].iter().rposition(|byte| !is_blank(byte)).map_or(0, |last| last + 1);
        let begun = &self.buffer[start..start + written];
        let mut balance = Balance::default();
        balance.scan(begun);
        // UTF-16 may end within a character.
        let is_begun = OP_TAG.starts_with(begun) || begun == "\u{fffd}".as_bytes() || !balance.is_closed();
        // An op that lacks a closing bracket runs into the next one. That is corruption, not truncation.
        let has_one_op = begun.windows(PROCESS.len()).filter(|word| *word == PROCESS).count() <= 1;
        if !is_begun || !has_one_op {
            return Ok(false);
        }
        loop {
            self.at = self.buffer.len();
            if !self.read_line()? {
                return Ok(true);
            }
            if !self.buffer.iter().all(is_blank) {
                return Ok(false);
            }
        }
    }

    /// Reads until the current op's brackets are balanced, so that a long op is not reparsed after each line. Returns
    /// `false` if there was no more input.
    fn read_to_balance(&mut self) -> Result<bool, HistoryError> {
        let mut balance = Balance::default();
        balance.scan(&self.buffer[self.at..]);
        let mut grew = false;
        loop {
            let before = self.buffer.len() - self.at;
            if !self.read_line()? {
                return Ok(grew);
            }
            grew = true;
            balance.scan(&self.buffer[before..]);
            if balance.is_closed() {
                return Ok(true);
            }
        }
    }

    fn line_of(&self, offset: usize) -> u64 {
        self.line + count_lines(&self.buffer[self.at..offset.clamp(self.at, self.buffer.len())])
    }

    fn finish(&mut self, draft: Draft, line: u64) -> Result<Op, HistoryError> {
        let missing = |field: &str| fault(line, Some(field.to_owned()), "is missing".to_owned());
        let index = draft.index.unwrap_or(self.next_index);
        if index < self.next_index {
            let message = format!("must be strictly increasing, is {index} after {}", self.next_index - 1);
            return Err(fault(line, Some("index".to_owned()), message));
        }
        self.next_index = index + 1;
        if let Some((field, value)) = unreadable_number(&draft) {
            return Err(fault(line, Some(field.to_owned()), format!("must be a 64-bit integer, is {value}")));
        }
        if let Some(value) = unreadable_status(&draft) {
            return Err(fault(line, Some("status".to_owned()), format!("must be a keyword or a string, is {value}")));
        }
        self.op_line = line;
        Ok(Op {
            index,
            time: draft.time.ok_or_else(|| missing("time"))?,
            process: draft.process.ok_or_else(|| missing("process"))?,
            typ: draft.typ.ok_or_else(|| missing("type"))?,
            f: draft.f.ok_or_else(|| missing("f"))?,
            value: draft.value,
            error: draft.error,
            ext: Map::from_pairs(draft.ext.into_iter().map(|(name, field)| (Value::Keyword(name), field)).collect())
                .tight(),
        })
    }
}

/// The maps to validate: a client op's value, and the shard records in it.
fn checked_maps(draft: &Draft) -> impl Iterator<Item = &Value> {
    let records = draft.value.get("shards").and_then(Value::items).unwrap_or_default();
    let all = [&draft.value].into_iter().chain(records);
    all.filter(|_| matches!(draft.process, Some(Process::Client(_))))
}

/// Finds a malformed status, which would otherwise be treated as omitted.
fn unreadable_status(draft: &Draft) -> Option<&Value> {
    checked_maps(draft).filter_map(|fields| fields.some("status")).find(|status| status.name().is_none())
}

/// Finds a malformed number in a client op, and returns it with its field name.
fn unreadable_number(draft: &Draft) -> Option<(&'static str, &Value)> {
    checked_maps(draft).find_map(|fields| {
        let number =
            |name: &'static str| fields.some(name).filter(|value| value.as_i64().is_none()).map(|value| (name, value));
        NUMBERS.into_iter().find_map(number)
    })
}

fn count_lines(text: &[u8]) -> u64 {
    text.iter().filter(|&&b| b == b'\n').count() as u64
}

fn fault(line: u64, field: Option<String>, message: String) -> HistoryError {
    HistoryError { line, index: None, field, message, is_truncated: false, source: None }
}

/// The fields of an op parsed so far.
#[derive(Debug, Default)]
struct Draft {
    index: Option<u64>,
    time: Option<i64>,
    process: Option<Process>,
    typ: Option<OpType>,
    f: Option<String>,
    value: Value,
    error: Option<Value>,
    ext: std::collections::BTreeMap<String, Value>,
    /// A bit set of the standard fields that were present.
    given: u8,
}

impl Draft {
    /// Marks a field as present. Returns false if it was already present.
    fn is_first(&mut self, name: &str) -> bool {
        let usual = ["process", "type", "f", "value", "time", "index", "error"];
        let Some(bit) = usual.iter().position(|usual| *usual == name) else { return !self.ext.contains_key(name) };
        let first = self.given & (1 << bit) == 0;
        self.given |= 1 << bit;
        first
    }
}

#[derive(Debug)]
struct FieldError {
    field: Option<String>,
    /// The op's start offset.
    start: usize,
    syntax: SyntaxError,
}

impl From<SyntaxError> for FieldError {
    fn from(syntax: SyntaxError) -> Self {
        Self { field: None, start: syntax.at, syntax }
    }
}

/// Parses the next op. Returns it with its start offset, or `None` if only whitespace is left, and the end offset.
fn parse_op(text: &[u8], at: usize) -> Result<(Option<(Draft, usize)>, usize), FieldError> {
    let mut parser = Parser::new(text, at);
    if parser.skip_blank()?.is_none() {
        return Ok((None, parser.at()));
    }
    let start = parser.at();
    parser.take(OP_TAG);
    let mut draft = Draft::default();
    let fields = parser.each_field(|parser, name| {
        field(&mut draft, parser, name).map_err(|syntax| FieldError { field: Some(name.to_owned()), start, syntax })
    });
    fields.map_err(|error: FieldError| FieldError { start, ..error })?;
    Ok((Some((draft, start)), parser.at()))
}

fn field(draft: &mut Draft, parser: &mut Parser<'_>, name: &str) -> Result<(), SyntaxError> {
    if !draft.is_first(name) {
        return Err(parser.bad("is given twice".to_owned()));
    }

    let value = parser.value()?;
    let wrong = |what: &str, value: &Value| parser.bad(format!("must be {what}, is {value}"));
    match (name, value) {
        ("index", Value::Nil) => {}
        ("index", value) => {
            let index = value.as_i64().and_then(|i| u64::try_from(i).ok());
            draft.index = Some(index.ok_or_else(|| wrong("a number from 0", &value))?);
        }
        ("time", Value::Int(time)) => draft.time = Some(time),
        ("time", value) => return Err(wrong("an integer of nanoseconds", &value)),
        ("process", Value::Int(id)) if id >= 0 => draft.process = Some(Process::Client(id)),
        ("process", Value::Keyword(name)) if name == "nemesis" => draft.process = Some(Process::Nemesis),
        ("process", value) => return Err(wrong("a number from 0 or :nemesis", &value)),
        ("type", value) => {
            draft.typ = match &value {
                Value::Keyword(name) => {
                    [OpType::Invoke, OpType::Ok, OpType::Fail, OpType::Info].into_iter().find(|t| t.name() == name)
                }
                _ => None,
            };
            if draft.typ.is_none() {
                return Err(wrong(":invoke, :ok, :fail or :info", &value));
            }
        }
        ("f", Value::Keyword(name)) => draft.f = Some(name),
        ("f", value) => return Err(wrong("a keyword", &value)),
        ("value", value) => draft.value = value,
        ("error", Value::Nil) => {}
        ("error", value) => draft.error = Some(value),
        (name, value) => {
            draft.ext.insert(name.to_owned(), value);
        }
    }
    Ok(())
}

/// Counts open brackets, so that an op over many lines is parsed once and not after each line.
#[derive(Debug, Default)]
struct Balance {
    depth: i64,
    in_string: bool,
    in_comment: bool,
    escaped: bool,
}

impl Balance {
    fn is_closed(&self) -> bool {
        self.depth <= 0 && !self.in_string
    }

    fn scan(&mut self, text: &[u8]) {
        for &byte in text {
            if self.in_comment {
                self.in_comment = !matches!(byte, b'\n' | b'\r');
            } else if self.escaped {
                self.escaped = false;
            } else if byte == b'\\' {
                self.escaped = true;
            } else if byte == b'"' {
                self.in_string = !self.in_string;
            } else if !self.in_string {
                match byte {
                    b'{' | b'[' | b'(' => self.depth += 1,
                    b'}' | b']' | b')' => self.depth -= 1,
                    b';' => self.in_comment = true,
                    _ => {}
                }
            }
        }
    }
}
