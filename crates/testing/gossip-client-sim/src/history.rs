//! Builds the history for `gossip-check` from the workers' record. The log supplies the calls that guards make on their own.

use std::collections::{BTreeMap, BTreeSet};

use gossip_check::history::{self, Op as Line, OpType, Process, Value};
use gossip_check::service::{LeaseId, Mutation, Request, Write};
use gossip_core::coordination::{Answer, Command, LeaseRef, Op};

use crate::environment::Millis;
use crate::log::Log;
use crate::record::{Call, CallEnd, Hold, Record};

fn number(number: u64) -> Value {
    Value::Int(number as i64)
}

fn nanos(time: Millis) -> i64 {
    time as i64 * 1_000_000
}

/// Each call has a process of its own.
#[derive(Default)]
struct Builder {
    lines: Vec<Line>,
    process: i64,
    /// The effects that no response reported, by op id.
    unheard: BTreeMap<u128, Vec<Value>>,
}

/// # Errors
/// A node received a request that neither a worker nor a guard can have made.
pub(crate) fn build(record: &Record, log: &Log) -> Result<Vec<Line>, String> {
    let mut builder = Builder::default();
    let successes = record.calls.iter().filter_map(|call| call.end.as_ref()).filter(|end| end.outcome.is_ok());
    let heard: BTreeSet<u64> = successes.filter_map(|end| Some(end.place?.effect_index)).collect();
    for (index, entry) in log.entries.iter().filter(|(index, entry)| entry.took_effect && !heard.contains(index)) {
        let shard = if let Ok(Answer::Granted(grant)) = &entry.outcome { Some(grant.shard.as_str()) } else { None };
        let effect = Value::map([("index", number(*index)), ("clock", number(entry.stamp.0))]).with("shard", shard);
        builder.unheard.entry(entry.command.op_id.0).or_default().push(effect);
    }
    record.calls.iter().for_each(|call| builder.add_call(call));
    let recorded: BTreeSet<u128> = record.calls.iter().map(|call| call.op_id).collect();
    for (op_id, (at, command)) in log.received.iter().filter(|(op_id, _)| !recorded.contains(op_id)) {
        let request = of_guard(command).ok_or_else(|| format!("no worker used the op id of {command:?}"))?;
        builder.invoke(*at, *op_id, &request);
    }
    record.holds.iter().for_each(|hold| builder.add_section(hold));
    builder.lines.sort_by_key(|line| line.time);
    history::number(&mut builder.lines);
    Ok(builder.lines)
}

/// Converts a request whose op id a guard chooses.
fn of_guard(command: &Command) -> Option<Request> {
    let worker = command.op.worker().map(|worker| worker.as_str()).filter(|name| name.ends_with("-guard"))?;
    let write = |lease: &LeaseRef, write| {
        Mutation::Write(
            LeaseId { shard: lease.shard.as_str().into(), worker: worker.into(), fence: lease.fence.0 },
            write,
        )
    };
    let mutation = match &command.op {
        Op::Acquire { shard, lease_ms, .. } => {
            Mutation::Acquire { shard: shard.as_str().into(), worker: worker.into(), lease_ms: *lease_ms }
        }
        Op::Claim { lease_ms, .. } => Mutation::Claim { worker: worker.into(), lease_ms: *lease_ms },
        Op::Renew { lease, lease_ms } => write(lease, Write::Renew { lease_ms: *lease_ms }),
        Op::Release { lease } => write(lease, Write::Release),
        _ => return None,
    };
    let (tenant, run) = (command.tenant.as_str().into(), command.run.as_str().into());
    Some(Request { tenant, run, op_id: command.op_id.to_string().into(), mutation })
}

impl Builder {
    fn line(&self, typ: OpType, f: &str, value: Value, at: Millis) -> Line {
        Line::new(Process::Client(self.process), typ, f, value, nanos(at))
    }

    fn invoke(&mut self, at: Millis, op_id: u128, request: &Request) {
        self.process += 1;
        let mut line = self.line(OpType::Invoke, request.mutation.name(), request.to_value(), at);
        line.ext.set("unheard", Value::Vec(self.unheard.remove(&op_id).unwrap_or_default()));
        self.lines.push(line);
    }

    fn add_call(&mut self, call: &Call) {
        self.invoke(call.from, call.op_id, &call.request);
        let Some(CallEnd { at, outcome, place, believed_until }) = &call.end else { return };
        let (f, sent) = (call.request.mutation.name(), call.request.to_value());
        let mut line = match outcome {
            Ok(answer) => {
                let value = answer.to_value(sent).with("believed-until", believed_until.map(nanos));
                self.line(OpType::Ok, f, value, *at)
            }
            Err(error) => {
                let typ = if error.definite { OpType::Fail } else { OpType::Info };
                self.line(typ, f, sent, *at).with_error(&error.reason.to_lowercase().replace('_', "-"), &error.message)
            }
        };
        if let Some(place) = place {
            let fields = [("index", place.index), ("effect", place.effect_index), ("clock", place.lease_clock_ms)];
            line.ext.set("log", Value::map(fields.map(|(name, value)| (name, number(value)))));
        }
        self.lines.push(line);
    }

    fn add_section(&mut self, hold: &Hold) {
        self.process += 1;
        let names = [("run", &hold.run[..]), ("shard", &hold.lease.shard[..]), ("worker", &hold.lease.worker[..])];
        let value = Value::map(names).with("fence", number(hold.lease.fence));
        let done = value.clone().with("entered", nanos(hold.from)).with("left", nanos(hold.to));
        let lines = [(OpType::Invoke, value, hold.from), (OpType::Ok, done, hold.to)];
        let lines = lines.map(|(typ, value, at)| self.line(typ, "section", value, at));
        self.lines.extend(lines);
    }
}
