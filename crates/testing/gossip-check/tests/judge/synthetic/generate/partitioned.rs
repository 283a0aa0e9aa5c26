//! Generates a long run under partitions, with the proportions of Jepsen's `full-lifecycle`.
//!
//! A partition loses the responses to all calls in flight, and half of those calls take effect. Workers retry under the
//! same op id. A few lost attempts arrive only after their retry was answered, and no response ever reports their
//! effect.

use gossip_check::faults::Fault;
use gossip_check::history::{Op, OpType, Process, Value, number};
use gossip_check::model::{Answer, Cursor, Grant, LeaseId, Mutation, Range, Root, Write};
use gossip_testkit::rng::Stream;

use super::{ModelService, invocation, key, shard_name};

const WORKERS: usize = 10;
const ROOTS: usize = 12;
const LEASE_MS: u64 = 2_000;
/// In a round, each worker makes one call.
const ROUND_NS: i64 = 80_000_000;
const ROUNDS_PER_PARTITION: usize = 64;

#[derive(Clone, Default)]
struct Worker {
    grant: Option<Grant>,
    /// The invocation whose response was lost.
    retry: Option<Op>,
}

struct Generator {
    rng: Stream,
    model: ModelService,
    ops: Vec<Op>,
    time: i64,
    /// The lost attempts that arrive when the partition ends.
    delayed: Vec<Op>,
}

/// A correct history with at least this many calls, all in one run whose number of shards keeps growing.
pub(crate) fn under_partitions(seed: u64, calls: usize) -> Vec<Op> {
    let mut generator = Generator {
        rng: Stream::new(seed, "history"),
        model: ModelService::default(),
        ops: Vec::new(),
        time: 0,
        delayed: Vec::new(),
    };
    generator.create_run();
    let mut workers = vec![Worker::default(); WORKERS];
    for round in 1..=calls.div_ceil(WORKERS) {
        let phase = round % ROUNDS_PER_PARTITION;
        if phase == 0 {
            generator.nemesis(Fault::Partition.start());
        } else if phase == ROUNDS_PER_PARTITION / 2 {
            generator.nemesis(Fault::Partition.stop());
            for attempt in std::mem::take(&mut generator.delayed) {
                generator.model.complete(Op { time: generator.time, ..attempt });
            }
        }
        generator.round(&mut workers, phase == 0);
    }
    number(&mut generator.ops);
    generator.ops
}

impl Generator {
    fn create_run(&mut self) {
        let range = |number| Range { start: key(number, 0), end: key(number + 1, 0) };
        let root = |number| Root { shard: shard_name(number), range: range(number), metadata: [].into() };
        let register = Mutation::Register { shards: (0..ROOTS).map(root).collect(), start: true };
        for mutation in [Mutation::CreateRun { metadata: [].into() }, register] {
            let op = self.invocation_of(0, mutation);
            self.ops.extend([op.clone(), self.model.complete(op).0]);
        }
    }

    fn nemesis(&mut self, f: &str) {
        let cut = Value::map([("cut", vec![vec!["n1", "n2"], vec!["n1", "n3"]])]);
        self.ops.push(Op::new(Process::Nemesis, OpType::Info, f, cut, self.time));
    }

    fn invocation_of(&self, worker: usize, mutation: Mutation) -> Op {
        let process = Process::Client(worker as i64);
        Op::new(process, OpType::Invoke, mutation.name(), invocation(mutation, self.ops.len()), self.time)
    }

    fn round(&mut self, workers: &mut [Worker], is_cut: bool) {
        let first = self.ops.len();
        for (number, worker) in workers.iter_mut().enumerate() {
            let mutation = self.draw(number, worker);
            let op = worker.retry.take().unwrap_or_else(|| self.invocation_of(number, mutation));
            self.ops.push(Op { time: self.time, ..op });
        }
        self.time += ROUND_NS;
        for (number, worker) in workers.iter_mut().enumerate() {
            let op = Op { time: self.time, ..self.ops[first + number].clone() };
            let completion = if is_cut { self.lose(op, worker) } else { self.respond(op, worker) };
            self.ops.push(completion);
        }
    }

    fn lose(&mut self, op: Op, worker: &mut Worker) -> Op {
        match self.rng.below(20) {
            0..10 => _ = self.model.complete(op.clone()),
            10 => self.delayed.push(op.clone()),
            _ => {}
        }
        worker.retry = Some(op.clone());
        Op { typ: OpType::Info, ..op }.with_error("leadership-lost", "")
    }

    fn respond(&mut self, op: Op, worker: &mut Worker) -> Op {
        let (completion, answer) = self.model.complete(op);
        match (answer, &mut worker.grant) {
            (Some(Answer::Granted(grant)), held) => *held = Some(grant),
            (Some(Answer::Split(residual)), Some(grant)) => grant.range.end = residual.range.start,
            (Some(_), _) if matches!(&completion.f[..], "renew" | "checkpoint") => {}
            (_, held) => *held = None,
        }
        completion
    }

    /// A holder eventually splits off all but the first key of its shard, and then completes it.
    fn draw(&mut self, number: usize, worker: &Worker) -> Mutation {
        let Some(grant) = &worker.grant else { return self.draw_grant(number) };
        let start = u64::from_be_bytes(grant.range.start[..].try_into().unwrap_or_default());
        let second_key = (start + 1).to_be_bytes().into();
        let write = match self.rng.below(10) {
            _ if grant.range.end == second_key => Write::Complete(None),
            0..2 => Write::SplitResidual { at: second_key },
            2..4 => Write::Release,
            4 => Write::Renew { lease_ms: LEASE_MS },
            _ => Write::Checkpoint(Cursor { key: grant.range.start.clone(), token: self.time.to_be_bytes().into() }),
        };
        Mutation::Write(LeaseId { shard: grant.shard.clone(), worker: grant.worker.clone(), fence: grant.fence }, write)
    }

    fn draw_grant(&mut self, number: usize) -> Mutation {
        let worker = format!("w{number}").into();
        let choice = self.rng.below(2 * ROOTS as u64) as usize;
        match self.model.service.run("", "r").and_then(|run| run.unfinished().nth(choice)) {
            Some((shard, _)) => Mutation::Acquire { shard: shard.clone(), worker, lease_ms: LEASE_MS },
            None => Mutation::Claim { worker, lease_ms: LEASE_MS },
        }
    }
}
