//! The load of the liveness mode: a few workers compete for two shards that are never completed.
//!
//! Their leases, waits and pauses last longer than the bound of A3.
//! Otherwise an expiry or another request would hide a queue that is stuck.

use gossip_core::coordination::{Command, Op, Query, Range, RunId, ShardSpec};
use gossip_testkit::rng::Stream;

use super::learn::key;
use super::{Draft, ask_of, script};
use crate::subject::Subject;
use crate::time::{MILLI, SECOND};
use crate::world::World;

const RUN: &str = "contended";

pub(super) fn is_contended(run: &RunId) -> bool {
    run.as_str() == RUN
}

fn run() -> RunId {
    RunId::parse("run", RUN).expect("a valid name")
}

fn shards() -> [ShardSpec; 2] {
    [script::spec("low", Range::new([], key(1))), script::spec("high", Range::new(key(1), []))]
}

/// Alternately creates the run and registers its shards. Repeating either is rejected without side effects.
pub(in crate::world) fn contended_run_setup(rng: &mut Stream, step: u64) -> Command {
    let op = if step.is_multiple_of(2) {
        Op::CreateRun { metadata: Vec::new() }
    } else {
        Op::RegisterShards { shards: shards().into(), start: true }
    };
    script::command(rng, &run(), op)
}

/// A registration of 144 to 320 KiB. It goes through the log, and is rejected because its run does not exist.
pub(in crate::world) fn large_write(rng: &mut Stream) -> Command {
    let spec =
        |n| ShardSpec { metadata: vec![0; 16 << 10], ..script::spec(&format!("s{n}"), Range::new(key(n), key(n + 1))) };
    let shards = (1..=rng.between(9, 20) as u32).map(spec).collect();
    let run = RunId::parse("run", "absent").expect("a valid name");
    script::command(rng, &run, Op::RegisterShards { shards, start: true })
}

impl World {
    /// A worker contends from the end of its ordinary steps until the final phase.
    pub(super) fn is_contender(&self, place: usize) -> bool {
        let is_free = self.workers[place].steps == 0 || self.liveness.is_active();
        let contenders = || Subject::Contenders.stream(self.options.seed).between(2, 5) as usize;
        self.options.liveness && self.finish.is_none() && is_free && place + contenders() >= self.options.workers
    }

    /// Picks a contender's next operation.
    pub(super) fn contend(&mut self, place: usize) -> Option<Draft> {
        let (now, nodes) = (self.queue.now(), self.machines.len());
        let worker = &mut self.workers[place];
        worker.drop_expired(now);
        let held = worker.held.iter().find(|lease| is_contended(&lease.run)).map(|lease| lease.token.clone());
        let (name, rng) = (worker.name.clone(), &mut worker.rng);
        let lease_ms = rng.duration(1_000, 4);
        let wait = rng.duration(SECOND, 4);
        let shard = rng.try_pick(&shards())?.shard.clone();
        let stays_away = held.is_some() && rng.chance_ppm(300_000);
        worker.rest = Some(if stays_away { rng.duration(3 * SECOND, 1) } else { rng.duration(10 * MILLI, 7) });
        let (op, wait) = match (held, rng.below(10)) {
            (_, 0) => {
                return Some(Draft::query(ask_of(Query::Runs { after: None, limit: 1 }), false, rng.index(nodes)));
            }
            (Some(lease), 1) => (Op::Renew { lease, lease_ms }, 0),
            (Some(lease), _) => (Op::Release { lease }, 0),
            (None, 1..=3) => (Op::Claim { worker: name, lease_ms }, wait),
            (None, _) => (Op::Acquire { shard, worker: name, lease_ms }, wait),
        };
        Some(Draft::submit(worker.command(&run(), op), wait))
    }
}
