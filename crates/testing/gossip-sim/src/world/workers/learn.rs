//! Updates the workers' state from responses.

use std::time::Duration;

use gossip_core::coordination::answer::Grant;
use gossip_core::coordination::{Answer, Command, Key, LeaseRef, Op, Range, RunId, ShardId};
use gossip_core::mutants::Mutant;
use gossip_core::time::Time;

use super::contention::is_contended;
use super::pools::is_pool_tenant;
use super::{Failure, Lease, Sent, Worker, is_recorded_run, lease_of};
use crate::faults::options::Options;
use crate::reach::Event as Rare;
use crate::world::World;
use crate::world::queue::{MILLI, Nanos};

/// The number of ended leases that a worker remembers.
const PAST: usize = 6;
/// The number of commands that a worker remembers.
const SENT: usize = 8;
/// The maximum number of shards in the directory.
const KNOWN: usize = 64;

/// The runs and shards known to all workers.
#[derive(Debug)]
pub(in crate::world) struct Directory {
    pub(super) runs: Vec<RunId>,
    pub(super) shards: Vec<(RunId, ShardId)>,
    pub(super) parked: Vec<(RunId, ShardId)>,
}

impl Directory {
    pub(in crate::world) fn new(options: &Options) -> Self {
        Directory { runs: (0..options.runs).map(run_name).collect(), shards: Vec::new(), parked: Vec::new() }
    }

    pub(in crate::world) fn first_run(&self) -> RunId {
        self.runs.first().cloned().unwrap_or_else(|| run_name(0))
    }

    pub(super) fn add(&mut self, run: &RunId, shard: &ShardId) {
        if !self.shards.iter().any(|(_, known)| known == shard) {
            if self.shards.len() >= KNOWN {
                self.shards.remove(0);
            }
            self.shards.push((run.clone(), shard.clone()));
        }
    }
}

/// The name of a recorded run.
pub(super) fn run_name(number: usize) -> RunId {
    RunId::parse("run", &format!("r{number}")).expect("a valid name")
}

/// A key of three bytes.
pub(super) fn key(number: u32) -> Key {
    number.to_be_bytes()[1..].into()
}

/// A range's bounds as numbers.
pub(super) fn span(range: &Range) -> (u32, u32) {
    let number = |key: &[u8]| key.iter().take(3).fold(0u32, |n, &byte| n << 8 | u32::from(byte));
    let end = if range.end.is_empty() { 1 << 24 } else { number(&range.end) };
    (number(&range.start), end)
}

/// How long a holder relies on a lease: its length minus the drift margin.
fn reliable_length(lease_ms: u64) -> Duration {
    Duration::from_nanos(lease_ms * (1_000_000 - gossip_check::DRIFT_MARGIN_PPM))
}

impl Worker {
    /// Handles a rejected or unanswered write under a lease.
    pub(super) fn handle_failed_write(&mut self, command: &Command, failure: Failure, definite: bool) {
        let Some(token) = command.op.lease() else { return };
        let lease_lost_reasons =
            ["FENCE_MISMATCH", "LEASE_EXPIRED", "NOT_OWNER", "SHARD_TERMINAL", "SHARD_PARKED", "RUN_ENDED"];
        let ends = ends_lease(&command.op) && !definite;
        if ends || lease_lost_reasons.contains(&failure.reason) {
            self.drop_lease(token);
        }
    }

    /// Retries a failed creation of a run; otherwise the workers would have nothing to do.
    /// The retry does not count as a step, because without a leader the worker would soon use up all its steps.
    pub(super) fn retry_creation(&mut self, command: &Command, failure: Failure) {
        let creation = matches!(command.op, Op::CreateRun { .. } | Op::RegisterShards { .. } | Op::StartRun);
        let there = ["RUN_EXISTS", "RUN_NOT_OPEN", "RUN_ENDED", "OP_ID_CONFLICT"].contains(&failure.reason);
        if creation && !there && command.run.as_str().starts_with(['r', 'y']) {
            self.intents.push_front(command.clone());
            self.steps = self.steps.saturating_add(1);
            self.rest = Some(self.rng.between(5, 60) * MILLI);
        }
    }

    pub(super) fn drop_lease(&mut self, token: &LeaseRef) {
        if let Some(at) = self.held.iter().position(|lease| lease.token == *token) {
            let lease = self.held.remove(at);
            self.past.push_back(lease);
            if self.past.len() > PAST {
                self.past.pop_front();
            }
        }
    }

    pub(super) fn remember(&mut self, command: &Command, first: Time, operation: u64, succeeded: bool) {
        if !Worker::is_repeatable(command) {
            return;
        }
        // A replay does not refresh its entry in the op log, so keep its original age.
        let known = self.sent.iter().position(|sent| sent.command.op_id == command.op_id);
        let operation = known.and_then(|at| self.sent.remove(at)).map_or(operation, |sent| sent.operation);
        self.sent.push_back(Sent { command: command.clone(), first, operation, succeeded });
        if self.sent.len() > SENT {
            self.sent.pop_front();
        }
    }
}

fn ends_lease(op: &Op) -> bool {
    matches!(op, Op::Release { .. } | Op::Complete { .. } | Op::Park { .. } | Op::SplitReplace { .. })
}

impl World {
    /// Handles a success. Returns the real time until which the worker relies on the granted lease.
    pub(super) fn learn(&mut self, place: usize, command: &Command, answer: &Answer, first: Time) -> Nanos {
        if self.workers[place].scanner.is_some() && !is_recorded_run(&command.run) {
            // Other workers must not discover a scan's shards, which only scanners use.
            return 0;
        }
        if is_pool_tenant(&command.tenant) {
            self.workers[place].learn_in_pool_tenant(command, answer);
            return 0;
        }

        let now = self.queue.now();
        let operations = self.operations;
        let from_answer = self.planted.is(Mutant::HolderCountsFromAnswer);
        let worker = &mut self.workers[place];
        let first = if from_answer { worker.clock.read(now) } else { first };

        if worker.sent.iter().any(|sent| sent.succeeded && sent.command == *command) {
            self.reach.event(Rare::Replay);
        }
        match &mut worker.eviction {
            // An evicting worker tracks its own commands, so they are not replayed early.
            Some(eviction) => eviction.record_response(command, answer, first),
            None => worker.remember(command, first, operations, true),
        }

        match answer {
            Answer::Granted(grant) => return self.granted(place, command, grant, first),
            Answer::Renewed { .. } => {
                let Op::Renew { lease, lease_ms } = &command.op else { return 0 };
                let until = first + reliable_length(*lease_ms);
                if let Some(held) = worker.held.iter_mut().find(|held| held.token == *lease) {
                    held.believed_until = held.believed_until.max(until);
                }
                return worker.clock.when(until, now).unwrap_or(0);
            }
            Answer::Checkpointed { cursor } => {
                let lease = command.op.lease();
                let held = worker.held.iter_mut().find(|held| Some(&held.token) == lease);
                held.into_iter().for_each(|held| held.cursor = Some(cursor.clone()));
            }
            Answer::Replaced { children } => {
                children.iter().for_each(|child| self.directory.add(&command.run, &child.shard));
                self.reach.event(Rare::Split);
            }
            Answer::Split { residual } => {
                self.directory.add(&command.run, &residual.shard);
                self.reach.event(Rare::Split);
                let lease = command.op.lease();
                let held = worker.held.iter_mut().find(|held| Some(&held.token) == lease);
                held.into_iter().for_each(|held| held.range.end = residual.range.start.clone());
            }
            Answer::Unparked { .. } | Answer::Skipped => {
                self.directory.parked.retain(|(_, shard)| Some(shard) != command.op.shard());
            }
            Answer::Parked => {
                let shard = command.op.shard().map(|shard| (command.run.clone(), shard.clone()));
                self.directory.parked.extend(shard);
            }
            Answer::Run(_) => self.run_changed(command),
            Answer::RunDeleted => self.run_deleted(&command.run),
            Answer::Released | Answer::Completed | Answer::Done => {}
        }

        if ends_lease(&command.op)
            && let Some(token) = command.op.lease()
        {
            self.workers[place].drop_lease(token);
        }
        0
    }

    fn run_changed(&mut self, command: &Command) {
        match &command.op {
            Op::RegisterShards { shards, .. } => {
                shards.iter().for_each(|spec| self.directory.add(&command.run, &spec.shard));
            }
            Op::FailRun { .. } | Op::CancelRun { .. } => self.reach.event(Rare::RunEnded),
            _ => {}
        }
    }

    fn run_deleted(&mut self, run: &RunId) {
        let Directory { shards, parked, .. } = &mut self.directory;
        [shards, parked].into_iter().for_each(|known| known.retain(|(of, _)| of != run));
        self.throwaway_runs.remove(run);
        if is_recorded_run(run) {
            self.reach.event(Rare::RunDeleted);
        }
    }

    fn granted(&mut self, place: usize, command: &Command, grant: &Grant, first: Time) -> Nanos {
        let now = self.queue.now();
        let (Op::Acquire { lease_ms, .. } | Op::Claim { lease_ms, .. }) = &command.op else { return 0 };
        // Other workers would complete the contended shards.
        if !is_contended(&command.run) {
            self.directory.add(&command.run, &grant.shard);
        }
        let worker = &mut self.workers[place];
        let believed_until = first + reliable_length(*lease_ms);
        let (run, token) = lease_of(&command.run, &grant.shard, &grant.worker, grant.fence);
        let known = worker.held.iter().chain(&worker.past).any(|lease| lease.token == token);
        worker.finish_shard(&run, &token);
        if !known {
            let range = grant.range.clone();
            let cursor = grant.cursor.clone();
            worker.held.push(Lease { run, token, range, cursor, believed_until });
        }
        self.workers[place].clock.when(believed_until, now).unwrap_or(0)
    }
}
