//! Throwaway runs: a worker creates one under load, ends it and deletes it, all recorded in the history.
//! Other workers use its shards meanwhile, and their calls arrive late.
//!
//! Each run has a unique name, and continues only if every attempt to create it was answered.
//! A duplicate request that arrived after the deletion would create a second run with that name,
//! and make the history ambiguous.

use std::collections::VecDeque;

use gossip_core::coordination::{Command, LeaseRef, Op, RunId, WorkerId};
use gossip_testkit::rng::Stream;

use super::Worker;
use super::script::{command, registration, roots};

/// The name prefix of throwaway runs.
pub(super) const INITIAL: char = 'd';
/// The maximum number of throwaway runs at a time, which keeps the tenant below its quota.
pub(super) const MOST: usize = 6;

/// The lease duration in a throwaway run.
const LEASE_MS: u64 = 500;

/// The name of the throwaway run that a worker creates in one of its steps.
pub(super) fn run_name(worker: &WorkerId, step: u32) -> RunId {
    RunId::parse("run", &format!("{INITIAL}{worker}-{step}")).expect("a valid name")
}

/// The commands of a throwaway run, from creation to deletion.
pub(super) fn commands(rng: &mut Stream, worker: &WorkerId, run: &RunId) -> VecDeque<Command> {
    let shards = roots(rng, run, 2);
    let acquire =
        |at: usize| Op::Acquire { shard: shards[at].shard.clone(), worker: worker.clone(), lease_ms: LEASE_MS };
    let reason = || "throwaway run".to_owned();

    let mut ops = vec![Op::CreateRun { metadata: Vec::new() }];
    ops.extend(registration(rng, shards.clone()));
    let creation = ops.len();

    if rng.chance_ppm(500_000) {
        ops.push(Op::DeleteRun);
    }
    match rng.below(4) {
        0 | 1 => {
            // `finish_shard` completes each shard after its grant.
            ops.extend((0..shards.len()).map(acquire));
            ops.push(Op::CompleteRun);
        }
        2 => ops.extend([acquire(0), Op::FailRun { reason: reason() }]),
        _ => ops.push(Op::CancelRun { reason: reason() }),
    }

    ops.push(Op::DeleteRun);
    if rng.chance_ppm(300_000) {
        ops.extend([acquire(0), Op::DeleteRun]);
    }

    let mut commands: VecDeque<Command> = ops.into_iter().map(|op| command(rng, run, op)).collect();
    if rng.chance_ppm(300_000) {
        // Repeat one command after its response.
        let at = rng.index(creation);
        commands.insert(at + 1, commands[at].clone());
    }
    commands
}

fn is_creation(command: &Command) -> bool {
    let creates = matches!(command.op, Op::CreateRun { .. } | Op::RegisterShards { .. } | Op::StartRun);
    command.run.as_str().starts_with(INITIAL) && creates
}

impl Worker {
    /// Abandons a throwaway run if its creation failed or a duplicate request may still arrive.
    pub(super) fn abandon_if_uncertain(&mut self, command: &Command, unsure: bool) {
        if unsure && is_creation(command) {
            self.intents.retain(|next| next.run != command.run);
        }
    }

    /// Whether a command can safely be resent later.
    pub(super) fn is_repeatable(command: &Command) -> bool {
        !is_creation(command)
    }

    /// Queues the completion of a granted shard, if its throwaway run should be completed.
    pub(super) fn finish_shard(&mut self, run: &RunId, lease: &LeaseRef) {
        let next = self.intents.front().filter(|next| next.run == *run);
        if next.is_some_and(|next| matches!(next.op, Op::Acquire { .. } | Op::CompleteRun)) {
            let complete = self.command(run, Op::Complete { lease: lease.clone(), cursor: None });
            self.intents.push_front(complete);
        }
    }
}
