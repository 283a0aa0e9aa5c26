//! Recorded runs, and the edits that the rows apply to them.

use std::sync::LazyLock;

use gossip_check::allowances::{GOSSIP_ROUND_NS, gossip_rounds};
use gossip_check::history::{Call, Map, Op, OpType, Process, Value, calls, load, number, read_str};
use gossip_check::judge::{Options, Verdict, judge};

use crate::edited::{folder, illegal};

pub(super) const MS: i64 = 1_000_000;

/// Three nodes without a fault. The node n2 leads in term 2, and the log ends with entry 455.
pub(super) static LOCK: LazyLock<Vec<Op>> = LazyLock::new(|| recording("local-lock"));

pub(super) fn recording(name: &str) -> Vec<Op> {
    load(&folder().join(format!("{name}.edn.gz"))).unwrap().ops
}

/// A history with the options that a test run has.
#[derive(Clone)]
pub(super) struct Run {
    ops: Vec<Op>,
    options: Options,
}

impl Run {
    pub(super) fn of(ops: &[Op]) -> Self {
        let (healthy, degraded) = gossip_rounds(3);
        let options = Options {
            gossip_bound_ns: Some(healthy * GOSSIP_ROUND_NS),
            gossip_degraded_bound_ns: Some(degraded * GOSSIP_ROUND_NS),
            forbid_false_deaths: true,
            stable_leader: true,
            ..Options::default()
        };
        Run { ops: ops.to_vec(), options }.nodes(3)
    }

    /// Only the calls of these kinds.
    pub(super) fn only(ops: &[Op], kinds: &[&str]) -> Self {
        let kept: Vec<Op> = ops.iter().filter(|op| kinds.contains(&op.f.as_str())).cloned().collect();
        Run::of(&kept)
    }

    /// The first second of [`LOCK`]. A row adds later calls of that recording, at the times that it needs.
    pub(super) fn start() -> Self {
        let first_second = &LOCK[..LOCK.partition_point(|op| op.time < 1_000 * MS)];
        let answered =
            calls(first_second).unwrap().into_iter().filter_map(|call| Some([call.invoke, call.completion?]));
        Run::of(&answered.flatten().cloned().collect::<Vec<Op>>())
    }

    pub(super) fn verdict(&self) -> Verdict {
        let mut ops = self.ops.clone();
        ops.sort_by_key(|op| op.time);
        number(&mut ops);
        judge(&ops, &self.options).unwrap()
    }

    pub(super) fn with(mut self, change: impl FnOnce(&mut Options)) -> Self {
        change(&mut self.options);
        self
    }

    pub(super) fn nodes(self, count: usize) -> Self {
        self.with(|options| options.availability_of = Some((1..=count).map(|node| format!("n{node}")).collect()))
    }

    pub(super) fn stall(self, from: i64, to: i64) -> Self {
        self.with(|options| options.starvation.stalls.push(from * MS..=to * MS))
    }

    /// Adds an op of the nemesis, such as `kill :value [n1]`.
    pub(super) fn nemesis(mut self, at: i64, step: &str) -> Self {
        self.ops.extend(read_str(&format!("{{:process :nemesis :type :info :time {} :f :{step}}}", at * MS)).unwrap());
        self
    }

    /// Adds a successful call of a kind that no recording has.
    pub(super) fn call(self, f: &str, from: i64, to: i64, fields: &str) -> Self {
        let op = |typ| Op::new(Process::Nemesis, typ, f, Value::Nil, 0);
        self.add([&op(OpType::Invoke), &op(OpType::Ok)], from, to, fields)
    }

    /// Adds a copy of the last successful call of this kind in [`LOCK`], with other values in these fields.
    pub(super) fn copy(self, f: &str, from: i64, to: i64, fields: &str) -> Self {
        let call = RECORDED_CALLS.iter().rfind(|call| call.f() == f && call.ok()).unwrap();
        self.add([call.invoke, call.completion.unwrap()], from, to, fields)
    }

    /// Adds the next write of [`LOCK`].
    pub(super) fn write(self, from: i64, to: i64) -> Self {
        let writes = RECORDED_CALLS.iter().filter(|call| call.op_id().is_some());
        let indexed = writes.filter_map(|call| Some((log_index(call.completion?)?, call)));

        let committed = self.committed();
        let (_, next) = indexed.filter(|(index, _)| *index > committed).min_by_key(|(index, _)| *index).unwrap();

        // The time that a call has asked to wait in a queue would be no outage.
        let invocation = Op { ext: Map::new(), ..next.invoke.clone() };
        self.add([&invocation, next.completion.unwrap()], from, to, "")
    }

    /// Adds consecutive writes, each with the same latency.
    pub(super) fn writes(self, from: i64, count: i64, latency: i64) -> Self {
        (0..count).map(|number| from + number * latency).fold(self, |run, at| run.write(at, at + latency))
    }

    /// Adds a poll of a ready node that has applied all writes so far, unless the fields say otherwise.
    pub(super) fn poll(self, at: i64, node: &str, fields: &str) -> Self {
        let applied = self.committed();
        self.copy("publish", at, at, &format!(":node {node} :version {applied}")).set(fields)
    }

    /// Adds a poll of a node that lacks the last write.
    pub(super) fn lagging(self, at: i64, node: &str, is_ready: bool) -> Self {
        let applied = self.committed() - 1;
        self.poll(at, node, &format!(":version {applied} :ready {is_ready}"))
    }

    /// Adds consecutive calls that fail for this reason, each after the same time.
    pub(super) fn failures(self, f: &str, reason: &str, from: i64, count: i64, latency: i64) -> Self {
        let add = |run: Run, at| run.copy(f, at, at + latency, &format!(r#":op-id "{at}""#)).fail(f, reason);
        (0..count).map(|number| from + number * latency).fold(self, add)
    }

    /// Turns the last response of this kind into an error that did not go through the log.
    pub(super) fn fail(mut self, f: &str, reason: &str) -> Self {
        let response = self.last_response(f);
        *response = Op { typ: OpType::Fail, ext: Map::new(), ..response.clone() }.with_error(reason, "");
        self
    }

    /// Replaces the first occurrence of a text in the last response of this kind.
    pub(super) fn replace(mut self, f: &str, old: &str, new: &str) -> Self {
        let response = self.last_response(f);
        let text = response.value.to_string();
        assert!(text.contains(old), "{old} is not in {text}");
        response.value = text.replacen(old, new, 1).parse().unwrap();
        self
    }

    /// Applies one of the [`illegal::EDITS`] to the first call that it fits.
    pub(super) fn edit(mut self, name: &str) -> Self {
        let edit = illegal::EDITS.iter().find(|edit| edit.name == name).unwrap();
        let all = calls(&self.ops).unwrap();
        let edited = all.iter().find_map(|call| Some((call.completed_at?, (edit.apply)(call, &all)?)));
        let (position, response) = edited.unwrap_or_else(|| panic!("no call fits the edit: {name}"));
        self.ops[position] = response;
        self
    }

    fn add(mut self, [invocation, completion]: [&Op; 2], from: i64, to: i64, fields: &str) -> Self {
        let process = Process::Client(i64::MAX - self.ops.len() as i64);
        self.ops.push(Op { process, time: from * MS, ..invocation.clone() });
        self.ops.push(Op { process, time: to * MS, ..completion.clone() });
        self.set(fields)
    }

    /// Sets fields in both ops of the call that was added last.
    fn set(mut self, fields: &str) -> Self {
        let fields: Value = format!("{{{fields}}}").parse().unwrap();
        for op in self.ops.iter_mut().rev().take(2) {
            for (key, value) in fields.as_map().unwrap().iter() {
                op.value = op.value.clone().with(key.name().unwrap(), value.clone());
            }
        }
        self
    }

    fn last_response(&mut self, f: &str) -> &mut Op {
        self.ops.iter_mut().rfind(|op| op.f == f && op.typ != OpType::Invoke).unwrap()
    }

    /// The highest log index that a write has reported.
    fn committed(&self) -> i64 {
        self.ops.iter().filter(|op| op.value.get("op-id").is_some()).filter_map(log_index).max().unwrap_or(0)
    }
}

static RECORDED_CALLS: LazyLock<Vec<Call<'static>>> = LazyLock::new(|| calls(&LOCK).unwrap());

fn log_index(op: &Op) -> Option<i64> {
    op.ext.get("log")?.get("index")?.as_i64()
}
