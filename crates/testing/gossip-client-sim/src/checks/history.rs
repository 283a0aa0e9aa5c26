//! Builds the history for `gossip-check` from the workers' record. The log supplies the calls that
//! guards make on their own.

use std::collections::{BTreeMap, BTreeSet};

use gossip_check::history::{self, Op as Line, OpType, Process, Value};
use gossip_check::model::Request;
use gossip_core::coordination::{Answer, Command, Op, OpId};
use gossip_testkit::calls::values;
use gossip_testkit::convert;

use super::evidence::Evidence;
use super::outages::Conditions;
use crate::record::{Call, CallEnd, Hold, Observed, RECORDED_TENANT, Read, SHARD_GUARD};
use crate::world::findings::{Checked, Finding};
use crate::world::hosts::Host;
use crate::world::log::Attempts;
use crate::world::nodes;
use crate::world::rules::Rule;
use crate::world::time::{Millis, nanos};
use crate::world::timeline::Step;

fn number(number: u64) -> Value {
    Value::Int(number as i64)
}

/// Each call has a process of its own.
#[derive(Default)]
struct Builder {
    lines: Vec<Line>,
    process: i64,
    /// The effects that no response reported, by op id.
    unheard: BTreeMap<OpId, Vec<Value>>,
}

/// Adds the workers' calls to `lines`.
pub(super) fn build(evidence: &Evidence, lines: Vec<Line>) -> Vec<Line> {
    let Evidence { record, log, fence_floor, timeline, .. } = evidence;
    let mut builder = Builder { lines, ..Builder::default() };
    let successes = record.calls.iter().filter_map(|call| call.end.as_ref()).filter(|end| end.outcome.is_ok());
    let heard: BTreeSet<u64> = successes.filter_map(|end| Some(end.place?.effect_index)).collect();
    for (index, entry) in log.entries.iter().filter(|(index, entry)| entry.took_effect && !heard.contains(index)) {
        let shard = if let Ok(Answer::Granted(grant)) = &entry.outcome { Some(grant.shard.as_str()) } else { None };
        let effect = Value::map([("index", number(*index)), ("clock", number(entry.stamp.0))]).with("shard", shard);
        builder.unheard.entry(entry.command.op_id).or_default().push(effect);
    }
    record.calls.iter().for_each(|call| builder.add_call(call, isolation(call, timeline)));
    for Attempts { command, received, .. } in unrecorded(evidence) {
        builder.invoke(received[0], command.op_id, &convert::request(command), 0);
    }
    record.reads.iter().for_each(|read| builder.add_read(read));
    let of_guards = record.holds.iter().filter(|hold| hold.lease.worker.ends_with(SHARD_GUARD));
    of_guards.for_each(|hold| builder.add_section(hold));
    builder.lines.sort_by_key(|line| line.time);

    // The checker's model begins with an empty cluster, whose fences begin at 0.
    for line in &mut builder.lines {
        if let Some(&Value::Int(fence)) = line.value.get("fence") {
            line.value = line.value.clone().with("fence", number((fence as u64).saturating_sub(*fence_floor)));
        }
    }
    history::number(&mut builder.lines);
    builder.lines
}

/// The time from the start of a call to the last step of it in which its worker reached no node.
fn isolation(call: &Call, timeline: &[Step]) -> Millis {
    let Some(end) = &call.end else { return 0 };
    let is_isolated = |step: &&Step| {
        let is_cut = |node| step.faulty_links.contains(&(Host::Worker(call.worker), Host::Node(node)));
        (0..step.machines.len()).all(is_cut)
    };

    let later = &timeline[timeline.partition_point(|step| step.at < call.from)..];
    let during = later.iter().take_while(|step| step.at <= end.at);
    during.filter(is_isolated).last().map_or(0, |step| step.at - call.from)
}

/// The requests of the recorded tenant that belong to no call of a worker.
fn unrecorded(Evidence { record, log, .. }: &Evidence) -> impl Iterator<Item = &Attempts> {
    let recorded: BTreeSet<OpId> = record.calls.iter().map(|call| call.op_id).collect();
    let of_tenant = log.attempts.values().filter(|attempts| attempts.command.tenant.as_str() == RECORDED_TENANT);
    of_tenant.filter(move |attempts| !recorded.contains(&attempts.command.op_id))
}

/// Only a guard may send a request under an op id of its own.
pub(super) fn check_op_ids(evidence: &Evidence, _: &Conditions<'_>) -> Checked {
    let Some(attempts) = unrecorded(evidence).find(|attempts| !is_of_guard(&attempts.command)) else { return Ok(()) };
    let finding = Finding::new(Rule::UnknownOpId, format!("no worker used the op id of {:?}", attempts.command));
    Err(Finding { time: attempts.received[0], ..finding })
}

/// The node or worker that the last of these operations names.
pub(super) fn host_of(lines: &[Line], indexes: &[u64]) -> Option<Host> {
    let value = &lines.get(*indexes.last()? as usize)?.value;
    let name = value.get("node").or(value.get("worker"))?.as_str()?;
    nodes::all().map(Host::Node).chain(Host::clients()).find(|host| name.starts_with(&host.name()))
}

/// A history cannot show the nodes' free space, so it omits these refusals. `limits::check_disks` checks them.
fn lacked_space(end: &CallEnd) -> bool {
    end.outcome.as_ref().is_err_and(|error| error.metadata.get("field").is_some_and(|field| field == "quota.disk"))
}

/// Whether a guard chooses the op id of this request.
fn is_of_guard(command: &Command) -> bool {
    matches!(
        command.op,
        Op::Acquire { .. } | Op::Claim { .. } | Op::Renew { .. } | Op::Release { .. } | Op::Complete { .. }
    ) && command.op.worker().is_some_and(|worker| worker.as_str().ends_with(SHARD_GUARD))
}

impl Builder {
    fn line(&self, typ: OpType, f: &str, value: Value, at: Millis) -> Line {
        Line::new(Process::Client(self.process), typ, f, value, nanos(at))
    }

    fn invoke(&mut self, at: Millis, op_id: OpId, request: &Request, wait: Millis) {
        self.process += 1;
        let mut line = self.line(OpType::Invoke, request.mutation.name(), request.to_value(), at);
        line.ext.set("unheard", Value::Vec(self.unheard.remove(&op_id).unwrap_or_default()));
        if wait > 0 {
            line.ext.set("wait-ms", number(wait));
        }
        self.lines.push(line);
    }

    /// A call does not count as pending while it asks to wait. Nor does it while its worker is isolated.
    fn add_call(&mut self, call: &Call, isolation: Millis) {
        self.invoke(call.from, call.op_id, &call.request, call.wait.max(isolation));
        let end = call.end.as_ref().filter(|end| !lacked_space(end));
        let Some(CallEnd { at, outcome, place, believed_until }) = end else { return };
        let f = call.request.mutation.name();
        let sent = call.request.to_value();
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

    /// The checks of reads know which entry a response must include. So the history checker only compares its content.
    fn add_read(&mut self, read: &Read) {
        let Ok(Observed { applied, shard: Some(shard), .. }) = &read.outcome else { return };
        self.process += 1;
        let sent = Value::map([("run", &read.run[..]), ("shard", &shard.shard[..])]).with("stale", true);
        let record = values::record(shard).with("run", &read.run[..]).with("stale", true);

        let mut response = self.line(OpType::Ok, "read-shard", record.with("applied", number(*applied)), read.to);
        response.ext.set("log", Value::map([("index", number(*applied))]));
        self.lines.extend([self.line(OpType::Invoke, "read-shard", sent, read.from), response]);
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
