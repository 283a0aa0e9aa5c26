//! Generates random histories that are linearizable by construction, to test the search.
//!
//! Clients run in random order. Each operation is invoked, takes effect on a shared state later, and completes later
//! still, so operations overlap. Some responses are lost, before or after the effect.

mod partitioned;

use gossip_check::history::{Op, OpType, Process, Value, number};
use gossip_check::model::{
    Answer, Bytes, Cursor, Expected, Id, LeaseId, Logged, Moment, Mutation, Range, Request, Root, Service, Write,
    record,
};
use gossip_check::wgl::Entry;
use gossip_testkit::rng::Stream;
pub(crate) use partitioned::under_partitions;

use super::{RegisterInput, RegisterOutput};

/// The size and seed of a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) seed: u64,
    pub(crate) shards: usize,
    /// The number of clients for each shard. Each makes one call at a time.
    pub(crate) clients: usize,
    /// The total number of calls.
    pub(crate) operations: usize,
    /// The share of calls whose response is lost, per thousand.
    pub(crate) lost: u64,
}

/// The state of a client's current call.
#[derive(Debug, Clone)]
enum Phase<I, O> {
    Idle,
    Invoked { call: usize, input: I },
    Applied { call: usize, output: O },
}

/// A history of one register with reads, writes and compare-and-sets over a small set of values.
pub(crate) fn register(shape: &Shape) -> Vec<Entry<RegisterInput, RegisterOutput>> {
    let mut rng = Stream::new(shape.seed, "history");
    let mut clients = vec![Phase::Idle; shape.clients];
    let mut state = None;
    let mut entries: Vec<Entry<RegisterInput, RegisterOutput>> = Vec::with_capacity(shape.operations);
    let mut now = 0;
    while entries.len() < shape.operations || clients.iter().any(|c| !matches!(c, Phase::Idle)) {
        now += 1;
        let client = rng.below(shape.clients as u64) as usize;
        clients[client] = match &clients[client] {
            Phase::Idle if entries.len() < shape.operations => {
                let input = register_input(&mut rng);
                entries.push(Entry { invoked: now, answered: None, input, output: None });
                Phase::Invoked { call: entries.len() - 1, input }
            }
            Phase::Idle => Phase::Idle,
            Phase::Invoked { .. } if rng.below(1000) < shape.lost / 2 => Phase::Idle,
            Phase::Invoked { call, input } => {
                Phase::Applied { call: *call, output: apply_to_register(&mut state, *input) }
            }
            Phase::Applied { .. } if rng.below(1000) < shape.lost.div_ceil(2) => Phase::Idle,
            Phase::Applied { call, output } => {
                (entries[*call].answered, entries[*call].output) = (Some(now), Some(*output));
                Phase::Idle
            }
        };
    }
    entries
}

fn register_input(rng: &mut Stream) -> RegisterInput {
    let a = rng.below(5) as i64;
    let b = rng.below(5) as i64;
    match rng.below(3) {
        0 => RegisterInput::Read,
        1 => RegisterInput::Write(a),
        _ => RegisterInput::Cas(a, b),
    }
}

fn apply_to_register(state: &mut Option<i64>, input: RegisterInput) -> RegisterOutput {
    match input {
        RegisterInput::Read => RegisterOutput::Read(*state),
        RegisterInput::Write(value) => {
            *state = Some(value);
            RegisterOutput::Written
        }
        RegisterInput::Cas(from, to) => {
            let fits = *state == Some(from);
            if fits {
                *state = Some(to);
            }
            RegisterOutput::Swapped(fits)
        }
    }
}

/// A service backed by the model, with the single run `r`.
#[derive(Debug, Default)]
pub(crate) struct ModelService {
    pub(crate) service: Service,
    /// The index of the service's last log entry.
    index: u64,
}

impl ModelService {
    /// Executes an invocation. Returns its completion with the log position, and the response if it is a mutation.
    pub(crate) fn complete(&mut self, mut op: Op) -> (Op, Option<Answer>) {
        op.typ = OpType::Ok;
        let Ok(Some(request)) = Request::read(&op.f, &op.value) else { return (self.read(op), None) };
        self.index += 1;
        let index = self.index;
        let now = op.time.unsigned_abs() / 1_000_000;
        let at = Moment { now, latest: now, assume_live: false };
        let logged = Logged { index, at, request: &request, claimed: None, rotates_claims: None };
        let (answer, effect) = match self.service.expected(&logged) {
            Expected::Refused(why) => (Err(why[0]), 0),
            Expected::Repeated(answer, first) => (Ok(answer), first),
            Expected::New => (Ok(self.service.execute(&logged)), index),
        };
        let places = [("index", index), ("effect", effect), ("clock", now)];
        op.ext.set("log", Value::map(places.map(|(key, place)| (key, place as i64))));
        match answer {
            Ok(answer) => (Op { value: answer.to_value(op.value), ..op }, Some(answer)),
            Err(why) => (Op { typ: OpType::Fail, ..op }.with_error(why, ""), None),
        }
    }

    /// Reads the shard that the op refers to, or else the run.
    fn read(&self, mut op: Op) -> Op {
        op.ext.set("log", Value::map([("index", self.index as i64)]));
        let Some(run) = self.service.run("", "r") else {
            return Op { typ: OpType::Fail, ..op }.with_error("run-not-found", "");
        };
        if let Some((name, shard)) = op.value.get("shard").and_then(|name| run.shards.get_key_value(name.as_str()?)) {
            return Op { value: record(name, shard), ..op };
        }
        let records: Vec<Value> = run.shards.iter().map(|(name, shard)| record(name, shard)).collect();
        Op { value: op.value.with("status", Value::keyword(run.status.name())).with("shards", records), ..op }
    }
}

/// In milliseconds on the lease clock.
const LEASE_MS: u64 = 100;

/// A history of shards, each with its own clients that acquire, renew, checkpoint, release and read.
/// Lost calls are not retried.
pub(crate) fn shards(shape: &Shape) -> Vec<Op> {
    let mut rng = Stream::new(shape.seed, "history");
    let mut service = ModelService::default();
    let mut ops = Vec::with_capacity(2 * shape.operations + 4);

    let root =
        |i| Root { shard: shard_name(i), range: Range { start: key(i, 0), end: key(i + 1, 0) }, metadata: [].into() };
    let register = Mutation::Register { shards: (0..shape.shards).map(root).collect(), start: true };
    for mutation in [Mutation::CreateRun { metadata: [].into() }, register] {
        let op = Op::new(Process::Client(0), OpType::Invoke, mutation.name(), invocation(mutation, ops.len()), 0);
        ops.extend([op.clone(), service.complete(op).0]);
    }

    let all = shape.shards * shape.clients;
    let client = |i| Client { process: i as i64, shard: i / shape.clients, phase: Phase::Idle, held: None };
    let mut clients: Vec<Client> = (0..all).map(client).collect();
    let mut time = 0;
    let mut left = shape.operations;

    while ops.len() < 2 * shape.operations + 4 {
        time += 1_000_000 / shape.shards as i64;
        let client = &mut clients[rng.below(all as u64) as usize];
        match std::mem::replace(&mut client.phase, Phase::Idle) {
            Phase::Idle if left == 0 => {}
            Phase::Idle => {
                left -= 1;
                let (f, value) = client.draw(&mut rng, ops.len());
                client.phase = Phase::Invoked { call: ops.len(), input: () };
                ops.push(Op::new(Process::Client(client.process), OpType::Invoke, f, value, time));
            }
            Phase::Invoked { call, .. } if rng.below(1000) < shape.lost => {
                let op = Op { time, typ: OpType::Info, ..ops[call].clone() };
                // Half of the lost calls still take effect.
                if rng.below(2) == 0 {
                    service.complete(op.clone());
                }
                ops.push(op);
                (client.process, client.held) = (client.process + all as i64, None);
            }
            Phase::Invoked { call, .. } => {
                let (output, answer) = service.complete(Op { time, ..ops[call].clone() });
                if let Some(Answer::Granted(grant)) = answer {
                    client.held = Some(LeaseId { shard: grant.shard, worker: grant.worker, fence: grant.fence });
                } else if output.typ == OpType::Fail || output.f == "release" {
                    client.held = None;
                }
                client.phase = Phase::Applied { call, output };
            }
            Phase::Applied { output, .. } => ops.push(Op { time, ..output }),
        }
    }

    number(&mut ops);
    ops
}

#[derive(Debug)]
struct Client {
    /// The client's process id, which changes when a response is lost.
    process: i64,
    shard: usize,
    phase: Phase<(), Op>,
    held: Option<LeaseId>,
}

impl Client {
    /// Randomly chooses the client's next call, at this position in the history.
    fn draw(&self, rng: &mut Stream, at: usize) -> (&'static str, Value) {
        let shard = shard_name(self.shard);
        let mutation = match (self.held.clone(), rng.below(20)) {
            (_, 0..=3) | (None, 4..=18) => return ("read-shard", Value::map([("run", "r"), ("shard", &shard)])),
            (None, _) => Mutation::Acquire { shard, worker: format!("w{}", self.process).into(), lease_ms: LEASE_MS },
            (Some(held), 4) => Mutation::Write(held, Write::Release),
            (Some(held), 5..=6) => Mutation::Write(held, Write::Renew { lease_ms: LEASE_MS }),
            (Some(held), _) => {
                Mutation::Write(held, Write::Checkpoint(Cursor { key: key(self.shard, at), token: [].into() }))
            }
        };
        (mutation.name(), invocation(mutation, at))
    }
}

fn invocation(mutation: Mutation, at: usize) -> Value {
    Request { tenant: "".into(), run: "r".into(), op_id: format!("{at:x}").into(), mutation }.to_value()
}

fn key(shard: usize, within: usize) -> Bytes {
    ((shard as u64) << 32 | within as u64).to_be_bytes().into()
}

fn shard_name(i: usize) -> Id {
    format!("s{i:03}").into()
}
