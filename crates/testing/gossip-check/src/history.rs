//! Histories in Jepsen's EDN form: one op per line,
//! `{:process 0, :type :invoke, :f :acquire, :value {...}, :time 17, :index 0}`,
//! with `:error [reason detail]` on an op that failed or has an unknown outcome.
//!
//! Every test tier writes this format, and every checker reads it. The reader also accepts Jepsen's tag
//! (`#jepsen.history.Op{...}`), ops that span several lines, and a vector or list around all ops. The writer uses none
//! of these.

mod calls;
mod file;
mod read;
mod write;

#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

pub use calls::{Call, Name, OPEN_END, calls, name};
pub use file::{FileError, Recording, load, open, text};
pub use gossip_edn::{Map, SyntaxError, Value};
pub use read::{Reader, read, read_str};
pub use write::{Writer, write};

/// One line of a history.
#[derive(Debug, Clone, PartialEq)]
pub struct Op {
    /// The position in the history, from 0. Strictly increasing, but an excerpt has gaps.
    pub index: u64,
    /// Nanoseconds of the recorder's monotonic clock.
    pub time: i64,
    pub process: Process,
    pub typ: OpType,
    /// The operation's name, without the colon: `acquire`, `read-shard`, `start-partition`.
    pub f: String,
    pub value: Value,
    /// `[reason detail]`, with `reason` from the service's error table.
    pub error: Option<Value>,
    /// Fields this crate does not know. They are kept and written back.
    pub ext: Map,
}

impl Op {
    /// An op without error or unknown fields. [`Writer`] and [`number`] assign its index.
    pub fn new(process: Process, typ: OpType, f: impl Into<String>, value: Value, time: i64) -> Self {
        Self { index: 0, time, process, typ, f: f.into(), value, error: None, ext: Map::new() }
    }

    /// The op with `:error [reason detail]`; `reason` is a keyword of the error table such as `lease-held`.
    #[must_use]
    pub fn with_error(mut self, reason: &str, detail: &str) -> Self {
        self.error = Some(Value::Vec(vec![Value::keyword(reason), Value::from(detail)]));
        self
    }

    pub fn is_client(&self) -> bool {
        matches!(self.process, Process::Client(_))
    }

    /// Whether the op records a failure. Nemesis ops are always `:info`, so only their `:error` shows a failure.
    pub fn has_failed(&self) -> bool {
        self.error.is_some() || self.typ == OpType::Fail
    }

    /// For an op that ends a fault: whether it failed. The error `no-effect` is not a failure; it means that the fault
    /// affected no traffic.
    pub(crate) fn is_failed_repair(&self) -> bool {
        self.has_failed() && self.reason().as_deref() != Some("no-effect")
    }

    /// The reason in `:error`, lower case with dashes, however the recorder spelled it (`LEASE_HELD`, `:lease-held`).
    pub fn reason(&self) -> Option<String> {
        let error = self.error.as_ref()?;
        let name = match error {
            Value::Vec(items) | Value::List(items) => items.first()?.name()?,
            other => other.name()?,
        };
        Some(name.to_ascii_lowercase().replace('_', "-"))
    }
}

/// Formats a time or a duration in nanoseconds for a message, for example `3.217 s`.
pub(crate) fn seconds(ns: i64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

/// A duration in a history's unit of time.
pub(crate) fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

/// The inverse of [`nanos`]. A negative time counts as zero.
pub(crate) fn duration(ns: i64) -> Duration {
    Duration::from_nanos(u64::try_from(ns).unwrap_or(0))
}

/// Assigns the indices 0, 1, 2, ...
pub fn number(ops: &mut [Op]) {
    for (op, index) in ops.iter_mut().zip(0..) {
        op.index = index;
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum OpType {
    Invoke,
    /// The operation took effect.
    Ok,
    /// The operation definitely had no effect.
    Fail,
    /// The operation may take effect at any later time, or never.
    Info,
}

impl OpType {
    pub fn name(self) -> &'static str {
        match self {
            Self::Invoke => "invoke",
            Self::Ok => "ok",
            Self::Fail => "fail",
            Self::Info => "info",
        }
    }
}

/// The source of an op: a client's logical thread, or the nemesis.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Process {
    Client(i64),
    Nemesis,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client(id) => write!(f, "{id}"),
            Self::Nemesis => f.write_str(":nemesis"),
        }
    }
}

/// An error in a history's text or structure.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {}{message}", field.as_ref().map(|f| format!(":{f} ")).unwrap_or_default())]
pub struct HistoryError {
    /// Line of the file, from 1.
    pub line: u64,
    /// Set for an op that parses but contradicts earlier ops.
    pub index: Option<u64>,
    /// The invalid field, without the colon. `None` if the error concerns the whole op.
    pub field: Option<String>,
    pub message: String,
    /// The text ends within an op. The ops before it are usable.
    pub is_truncated: bool,
    /// Set when the history could not be read at all.
    #[source]
    pub source: Option<std::io::Error>,
}
