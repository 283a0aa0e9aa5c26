//! Records the workers' calls in the history format that the checker reads.

use std::collections::{BTreeMap, BTreeSet};

use gossip_check::history::{Op as Line, OpType, Process, Value};
use gossip_check::model;
use gossip_core::consensus::Decided;
use gossip_core::coordination::{Answer, Command, RunId, RunStatus, ShardView};
use gossip_testkit::convert::{answer, in_history, request, shard};

use crate::invariants::Effect;
use crate::time::Nanos;

/// Collects operations and faults.
#[derive(Debug, Default)]
pub struct Recorder {
    lines: Vec<Line>,
}

fn time(now: Nanos) -> i64 {
    i64::try_from(now).unwrap_or(i64::MAX)
}

fn number(n: u64) -> Value {
    Value::Int(i64::try_from(n).unwrap_or(i64::MAX))
}

/// The log position of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The newest entry that the read saw.
    Read(u64),
    /// The entry at which the mutation was applied or rejected.
    Write(Decided),
}

/// Encodes a log position for the history.
pub fn log(position: Position) -> Value {
    match position {
        Position::Read(index) => Value::map([("index", number(index))]),
        Position::Write(Decided { index, effect, stamp }) => {
            Value::map([("index", number(index)), ("effect", number(effect)), ("clock", number(stamp))])
        }
    }
}

impl Recorder {
    /// Records an invocation.
    pub fn invoke(&mut self, now: Nanos, process: i64, f: &'static str, value: Value) {
        self.lines.push(Line::new(Process::Client(process), OpType::Invoke, f, value, time(now)));
    }

    /// Records a success.
    pub fn ok(&mut self, now: Nanos, process: i64, f: &'static str, value: Value) {
        self.lines.push(Line::new(Process::Client(process), OpType::Ok, f, value, time(now)));
    }

    /// Records a failure or an unknown outcome.
    pub fn failed(&mut self, now: Nanos, process: i64, f: &'static str, value: Value, reason: &str, definite: bool) {
        let typ = if definite { OpType::Fail } else { OpType::Info };
        let line = Line::new(Process::Client(process), typ, f, value, time(now));
        self.lines.push(line.with_error(&in_history(reason), ""));
    }

    /// Adds the log position to the last recorded op.
    pub fn at(&mut self, log: Option<Value>) {
        if let Some((line, log)) = self.lines.last_mut().zip(log) {
            line.ext.set("log", log);
        }
    }

    /// Adds to each unanswered mutation the log entries in which it took effect. The simulator can read the log, so it
    /// need not retry.
    pub fn record_unanswered(&mut self, effects: &BTreeMap<u64, Effect>) {
        let effect_of = |line: &Line| line.ext.get("log")?.get("effect")?.as_i64()?.try_into().ok();
        let heard: BTreeSet<u64> =
            self.lines.iter().filter(|line| line.typ == OpType::Ok).filter_map(effect_of).collect();
        let mut unheard: BTreeMap<(String, String), Vec<Value>> = BTreeMap::new();
        for (index, Effect { run, op_id, stamp, granted }) in effects.iter().filter(|(index, _)| !heard.contains(index))
        {
            let entry = Value::map([("index", number(*index)), ("clock", number(stamp.0))]);
            let entry = entry.with("shard", granted.as_ref().map(|shard| Value::from(shard.as_str())));
            unheard.entry((run.to_string(), op_id.to_string())).or_default().push(entry);
        }
        let open = self.open();
        for (at, line) in self.lines.iter_mut().enumerate().filter(|(_, line)| line.typ == OpType::Invoke) {
            let name = |key| line.value.get(key).and_then(Value::as_str).map(str::to_owned);
            let Some(key) = name("run").zip(name("op-id")) else { continue };
            let entries = unheard.remove(&key);
            if entries.is_some() || open.contains(&at) {
                line.ext.set("unheard", Value::Vec(entries.unwrap_or_default()));
            }
        }
    }

    /// The positions of the invocations with an unknown outcome.
    fn open(&self) -> BTreeSet<usize> {
        let mut pending = BTreeMap::new();
        let mut open = BTreeSet::new();
        for (at, line) in self.lines.iter().enumerate().filter(|(_, line)| line.process != Process::Nemesis) {
            if line.typ == OpType::Invoke {
                pending.insert(line.process, at);
            } else if let Some(began) = pending.remove(&line.process).filter(|_| line.typ == OpType::Info) {
                open.insert(began);
            }
        }
        open.extend(pending.into_values());
        open
    }

    /// Records the start or end of a fault.
    pub fn nemesis(&mut self, now: Nanos, f: &str, value: Value) {
        self.lines.push(Line::new(Process::Nemesis, OpType::Info, f, value, time(now)));
    }

    /// The runs that must still exist: those with a successful creation or registration, and no possible deletion.
    pub fn standing_runs(&self) -> BTreeSet<RunId> {
        let mut made = BTreeSet::new();
        // Any deletion that was not rejected may still take effect.
        let mut deletions: BTreeMap<RunId, i64> = BTreeMap::new();
        for line in &self.lines {
            let name = line.value.get("run").and_then(Value::as_str);
            let Some(run) = name.and_then(|name| RunId::parse("run", name).ok()) else { continue };
            match (line.f.as_str(), line.typ) {
                ("create-run" | "register", OpType::Ok) => drop(made.insert(run)),
                ("delete-run", OpType::Invoke) => *deletions.entry(run).or_default() += 1,
                ("delete-run", OpType::Fail) => *deletions.entry(run).or_default() -= 1,
                _ => {}
            }
        }
        made.retain(|run| deletions.get(run).is_none_or(|count| *count == 0));
        made
    }

    /// The whole history, numbered.
    pub fn into_lines(mut self) -> Vec<Line> {
        gossip_check::history::number(&mut self.lines);
        self.lines
    }
}

/// The `:value` of a mutation's invocation.
pub fn invocation(command: &Command) -> Value {
    request(command).to_value()
}

/// The `:value` of a completion. `believed` is the real time until which the holder considers its lease valid.
pub fn completion(sent: Value, success: &Answer, believed: Nanos) -> Value {
    let value = answer(success).to_value(sent);
    let leased = matches!(success, Answer::Granted(_) | Answer::Renewed { .. });
    if leased { value.with("believed-until", number(believed)) } else { value }
}

/// A shard's record as returned by reads.
pub fn record(view: &ShardView) -> Value {
    model::record(view.shard.as_str(), &shard(view))
}

/// The `:value` of a completed read of a shard.
pub fn shard_read(sent: &Value, view: &ShardView, applied: u64) -> Value {
    let read = record(view).with("run", sent.get("run").cloned()).with("applied", number(applied));
    if sent.get("stale").is_some() { read.with("stale", true) } else { read }
}

/// The invocation of a final read of a run at one node.
pub fn run_read(run: &RunId, node: &str) -> Value {
    Value::map([("run", run.as_str()), ("node", node)]).with("final?", true)
}

/// The log positions of a `read-run` op: one for its status, and one for its shards.
pub fn run_log(status: u64, shards: u64) -> Value {
    Value::map([("index", number(shards)), ("status-index", number(status))])
}

/// The `:value` of a completed read of a run.
pub fn run_seen(sent: Value, status: RunStatus, shards: &[ShardView], applied: u64) -> Value {
    sent.with("status", Value::keyword(status.name()))
        .with("shards", shards.iter().map(record).collect::<Vec<Value>>())
        .with("applied", number(applied))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_exists_unless_it_may_have_been_deleted() {
        let run = |name: &str| Value::map([("run", name)]);
        let mut history = Recorder::default();
        for name in ["r0", "r1", "r2", "r3"] {
            history.invoke(1, 0, "register", run(name));
            history.ok(2, 0, "register", run(name));
            history.invoke(3, 0, "delete-run", run(name));
        }
        history.ok(4, 0, "delete-run", run("r0"));
        history.failed(4, 0, "delete-run", run("r1"), "RUN_NOT_ENDED", true);
        history.failed(4, 0, "delete-run", run("r2"), "TIMEOUT", false);
        // The deletion of r3 is still pending, and the creation of these runs is not confirmed.
        history.failed(5, 0, "register", run("r4"), "TIMEOUT", false);
        history.invoke(5, 0, "register", run("r5"));
        let standing: Vec<String> = history.standing_runs().iter().map(|run| run.as_str().to_owned()).collect();
        assert_eq!(standing, ["r1"]);
    }
}
