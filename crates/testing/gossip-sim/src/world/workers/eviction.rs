//! A worker that writes to one shard until the op log must evict entries, and then resends its oldest commands.
//!
//! In runs whose history is recorded, it resends only writes that cannot take effect twice.
//! In a separate run of its own, it resends any command near the op log's entry limit or byte limit.

use std::collections::VecDeque;

use gossip_core::coordination::limits::{MAX_CURSOR_TOKEN, OP_LOG_PER_SHARD};
use gossip_core::coordination::{Answer, Command, Cursor, Op, RunId, ShardId};
use gossip_core::time::Time;
use gossip_testkit::rng::Stream;

use super::learn::key;
use super::{Draft, Lease, Worker, script};
use crate::faults::options::EvictionBy;
use crate::world::World;
use crate::world::queue::MILLI;

/// The number of extra steps that an evicting worker takes.
pub(super) const STEPS: u32 = 170;
/// The maximum number of attempts to get a lease. Other workers may be faster, or the run may have ended.
const MAX_ATTEMPTS: u32 = 12;
/// A lease length that does not expire during the worker's writes.
const LEASE_MS: u64 = 10_000;
/// The number of successive leases with large cursors. The op log has room for four.
const LARGE: usize = 8;
/// Slack for unanswered writes from other workers, which a history checker cannot count exactly.
const SLACK: usize = 16;

/// The progress of an evicting worker.
#[derive(Debug)]
pub(super) struct Eviction {
    kind: EvictionBy,
    /// The target shard, once the worker has one.
    target: Option<(RunId, ShardId)>,
    created: bool,
    tried: u32,
    /// The worker's successful commands, in order, each with the time it was first sent.
    wrote: Vec<(Command, Time)>,
    /// Which of those commands the worker will resend.
    late: Option<VecDeque<usize>>,
}

impl Eviction {
    pub(super) fn new(kind: EvictionBy) -> Self {
        Eviction { kind, target: None, created: kind == EvictionBy::Recorded, tried: 0, wrote: Vec::new(), late: None }
    }

    /// Records a response.
    pub(super) fn record_response(&mut self, command: &Command, answer: &Answer, first: Time) {
        let shard = match answer {
            Answer::Granted(grant) => Some(&grant.shard),
            _ => command.op.shard(),
        };
        let Some(shard) = shard.filter(|_| self.late.is_none()) else { return };
        let target = self.target.get_or_insert_with(|| (command.run.clone(), shard.clone()));
        if target.1 == *shard {
            self.wrote.push((command.clone(), first));
        }
    }

    fn goal(&self) -> usize {
        if self.kind == EvictionBy::Bytes { 3 * LARGE } else { OP_LOG_PER_SHARD + SLACK }
    }

    /// Chooses the commands to resend.
    fn plan(&self, rng: &mut Stream) -> VecDeque<usize> {
        let count = self.wrote.len();
        let edge = count - OP_LOG_PER_SHARD.min(count);
        match self.kind {
            EvictionBy::Recorded => {
                let harmless = |at: &usize| matches!(self.wrote[*at].0.op, Op::Checkpoint { .. });
                let old = 0..edge;
                let new = count.saturating_sub(OP_LOG_PER_SHARD - SLACK)..count;
                let some = |places: std::ops::Range<usize>, rng: &mut Stream| {
                    let fit: Vec<usize> = places.filter(harmless).collect();
                    (0..3).filter_map(|_| rng.try_pick(&fit).copied()).collect::<Vec<_>>()
                };
                [some(new, rng), some(old, rng)].concat().into()
            }
            // Resend the newest first, because a command that takes effect again evicts another entry.
            EvictionBy::Number => {
                [edge + 1, edge, edge.saturating_sub(1), 1, 0].into_iter().filter(|&at| at < count).collect()
            }
            EvictionBy::Bytes => {
                let grants = (0..count).filter(|&at| matches!(self.wrote[at].0.op, Op::Acquire { .. }));
                let mut grants: Vec<usize> = grants.collect();
                grants.reverse();
                grants.into()
            }
        }
    }
}

impl World {
    /// The next operation of an evicting worker, or `None` once it has finished.
    pub(super) fn eviction(&mut self, place: usize) -> Option<Draft> {
        let mut eviction = self.workers[place].eviction.take()?;
        let draft = self.continue_eviction(place, &mut eviction);
        if draft.is_some() {
            self.workers[place].eviction = Some(eviction);
        }
        draft
    }

    fn continue_eviction(&mut self, place: usize, eviction: &mut Eviction) -> Option<Draft> {
        let worker = &mut self.workers[place];
        // Use short delays, so that the worker finishes in time.
        worker.rest = Some(worker.rng.between(0, 3 * MILLI));

        if !std::mem::replace(&mut eviction.created, true) {
            let (creation, target) = script::single_shard_run(&mut worker.rng, &worker.name);
            eviction.target = Some(target);
            worker.intents = creation;
            return worker.intents.pop_front().map(|command| Draft::submit(command, 0));
        }

        if eviction.wrote.len() >= eviction.goal() || eviction.late.is_some() {
            if eviction.late.is_none() {
                eviction.late = Some(eviction.plan(&mut worker.rng));
            }
            let (command, first) = eviction.wrote[eviction.late.as_mut()?.pop_front()?].clone();
            let mut draft = Draft::submit(command, 0);
            draft.first = Some(first);
            return Some(draft);
        }

        let (run, shard) = match &eviction.target {
            Some(target) => target.clone(),
            None => worker.rng.try_pick(&self.directory.shards)?.clone(),
        };
        let held = worker.held.iter().find(|lease| lease.token.shard == shard).cloned();
        let op = match held {
            Some(lease) => worker.eviction_op(eviction, &lease),
            None => {
                eviction.tried += 1;
                Op::Acquire { shard, worker: worker.name.clone(), lease_ms: LEASE_MS }
            }
        };
        let command = worker.command(&run, op);
        let wait = if eviction.target.is_none() { 200 * MILLI } else { 0 };
        (eviction.tried <= MAX_ATTEMPTS).then(|| Draft::submit(command, wait))
    }
}

impl Worker {
    /// The evicting worker's next operation under the lease.
    fn eviction_op(&mut self, eviction: &Eviction, held: &Lease) -> Op {
        let lease = held.token.clone();
        let next = self.smallest_advance(held);
        match (eviction.kind, eviction.wrote.last().map(|(command, _)| &command.op)) {
            (EvictionBy::Bytes, Some(Op::Acquire { .. })) => {
                let cursor = Cursor { key: next.key, token: vec![7; MAX_CURSOR_TOKEN - 1024] };
                Op::Checkpoint { lease, cursor }
            }
            (EvictionBy::Bytes, _) => Op::Release { lease },
            _ if self.rng.chance_ppm(250_000) => Op::Renew { lease, lease_ms: LEASE_MS },
            _ => Op::Checkpoint { lease, cursor: next },
        }
    }

    /// The smallest step forward.
    fn smallest_advance(&self, held: &Lease) -> Cursor {
        let (from, end) = self.rest(held);
        Cursor { key: key((from + 1).min(end.saturating_sub(1)).max(from)), token: Vec::new() }
    }
}
