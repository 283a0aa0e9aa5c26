//! Records the invocation and completion of each operation, with timestamps.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use gossip_check::history::{Op, OpType, Process, Value, number};
use gossip_client::Error;

use crate::record::clock::Clock;

/// The first process number of each load that runs beside the workload, whose own numbers are lower. The compiler
/// rejects two loads with the same number.
#[derive(Clone, Copy, Debug)]
pub enum FirstProcess {
    Guards = 900_000_000,
    Waits = 950_000_000,
    LargeWrites = 970_000_000,
    Duplicates = 1_000_000_000,
}

/// Collects operations from all workers and the nemesis. Clones share one history.
#[derive(Clone, Debug)]
pub struct Recorder {
    clock: Clock,
    ops: Arc<Mutex<Vec<Op>>>,
}

impl Recorder {
    /// Starts an empty history at time zero.
    pub fn start() -> Self {
        Recorder { clock: Clock::start(), ops: Arc::default() }
    }

    /// The recorder's clock.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// The time that an operation recorded now would get.
    pub fn now(&self) -> i64 {
        i64::try_from(self.clock.now()).unwrap_or(i64::MAX)
    }

    fn note(&self, make: impl FnOnce(i64) -> Op) {
        let mut ops = self.ops.lock().unwrap_or_else(PoisonError::into_inner);
        // The time is read under the lock, so that timestamps follow the order of the history.
        ops.push(make(self.now()));
    }

    /// Records that `process` is about to do `f`. The operation stays open until the caller records its outcome.
    pub fn invoke(&self, process: i64, f: &'static str, value: Value) -> Call {
        self.invoke_waiting(process, f, value, Duration::ZERO)
    }

    /// Like [`Recorder::invoke`], for a request that the service may queue for `wait`.
    pub fn invoke_waiting(&self, process: i64, f: &'static str, value: Value, wait: Duration) -> Call {
        let process = Process::Client(process);
        self.note(|time| {
            let mut op = Op::new(process, OpType::Invoke, f, value.clone(), time);
            if !wait.is_zero() {
                op.ext.set("wait-ms", Value::Int(i64::try_from(wait.as_millis()).unwrap_or(i64::MAX)));
            }
            op
        });
        Call { recorder: self.clone(), process, f, value, log: None, node: None }
    }

    /// Records a step of the nemesis. `error` is set if it failed or had no effect.
    pub fn nemesis(&self, f: &str, value: Value, error: Option<(&str, &str)>) {
        self.note(|time| {
            let op = Op::new(Process::Nemesis, OpType::Info, f, value, time);
            match error {
                Some((reason, detail)) => op.with_error(reason, detail),
                None => op,
            }
        });
    }

    /// The numbers of `ok`, `fail` and `info` completions.
    pub fn counts(&self) -> [u64; 3] {
        let ops = self.ops.lock().unwrap_or_else(PoisonError::into_inner);
        let count = |typ| ops.iter().filter(|op| op.is_client() && op.typ == typ).count() as u64;
        [count(OpType::Ok), count(OpType::Fail), count(OpType::Info)]
    }

    /// The operations from index `from` on.
    pub fn since(&self, from: usize) -> Vec<Op> {
        let ops = self.ops.lock().unwrap_or_else(PoisonError::into_inner);
        ops.get(from..).unwrap_or_default().to_vec()
    }

    /// The current length of the history.
    pub fn len(&self) -> usize {
        self.ops.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    /// Whether the history is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends the operations that `copy` lacks, and numbers them. It takes few at a time, so that the load continues.
    pub fn update(&self, copy: &mut Vec<Op>) {
        const AT_ONCE: usize = 64;
        let length = self.len();
        while copy.len() < length {
            let end = length.min(copy.len() + AT_ONCE);
            copy.extend_from_slice(&self.ops.lock().unwrap_or_else(PoisonError::into_inner)[copy.len()..end]);
            std::thread::yield_now();
        }
        number(copy);
    }

    /// The history so far, numbered.
    pub fn history(&self) -> Vec<Op> {
        let mut ops = self.ops.lock().unwrap_or_else(PoisonError::into_inner).clone();
        number(&mut ops);
        ops
    }
}

/// An operation in progress.
#[derive(Debug)]
#[must_use = "an operation without a completion stays open in the history"]
pub struct Call {
    recorder: Recorder,
    process: Process,
    f: &'static str,
    value: Value,
    log: Option<Value>,
    node: Option<Value>,
}

impl Call {
    /// Sets the log position that the service reported.
    pub fn at(self, log: Option<Value>) -> Self {
        Call { log, ..self }
    }

    /// Sets the only node to which the request was sent. It is recorded if it answers.
    pub fn sent_to(self, node: &str) -> Self {
        Call { node: Some(node.into()), ..self }
    }

    fn end(self, make: impl FnOnce(Op) -> Op, typ: OpType, add: impl FnOnce(Value) -> Value) {
        let Call { recorder, process, f, value, log, node } = self;
        let value = add(value);
        recorder.note(|time| {
            let mut op = Op::new(process, typ, f, value, time);
            if let Some(node) = node.filter(|_| typ == OpType::Ok || log.is_some()) {
                op.ext.set("node", node);
            }
            if let Some(log) = log {
                op.ext.set("log", log);
            }
            make(op)
        });
    }

    /// Records success. `add` merges the response into the request's value.
    pub fn ok(self, add: impl FnOnce(Value) -> Value) {
        self.end(|op| op, OpType::Ok, add);
    }

    /// Records a critical section that ran past its holder's lease deadline as failed, because the lease did not
    /// protect it.
    pub fn overstayed(self, add: impl FnOnce(Value) -> Value) {
        let detail = "the lease expired on the holder's clock during the critical section";
        self.end(|op| op.with_error("lease-expired", detail), OpType::Fail, add);
    }

    /// Records a definite or indefinite error. Returns whether the process may keep its process number.
    pub fn failed(self, error: &Error) -> bool {
        let typ = if error.definite { OpType::Fail } else { OpType::Info };
        let reason = error.reason.to_ascii_lowercase().replace('_', "-");
        self.end(|op| op.with_error(&reason, &error.message), typ, |sent| sent);
        error.definite
    }
}
