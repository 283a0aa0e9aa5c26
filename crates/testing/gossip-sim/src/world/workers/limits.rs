//! An operator's requests under load: lease limits and skips.
//!
//! These requests occur in only some seeds. A separate random stream picks those seeds, so the others are unaffected.

use gossip_core::coordination::{Answer, Op, Rejection};
use gossip_core::level::Level;

use super::Draft;
use crate::faults::options::Builds;
use crate::reach::Event;
use crate::subject::Subject;
use crate::world::World;
use crate::world::request::{Failure, Reply};

/// The share of seeds with these requests, in ppm.
const SEEDS: u32 = 300_000;
/// The share of steps that these requests replace in such a seed, in ppm.
const STEPS: u32 = 200_000;
/// The limits to choose from. Most are small enough to be reached.
const LIMITS: [Option<u32>; 8] = [None, None, Some(0), Some(1), Some(1), Some(2), Some(3), Some(u32::MAX)];

impl World {
    fn uses_limits(&self) -> bool {
        self.options.builds != Builds::Old && Subject::Limits.stream(self.options.seed).chance_ppm(SEEDS)
    }

    /// Sometimes replaces a worker's step with an operator's request.
    pub(super) fn operator_request(&mut self, place: usize) -> Option<Draft> {
        let uses_limits = self.uses_limits();
        let worker = &mut self.workers[place];
        if !uses_limits || !worker.rng.chance_ppm(STEPS) {
            return None;
        }
        let (run, op) = match worker.rng.weighted(&[5, 1, 1, 5]) {
            0 => {
                let limit = *worker.rng.try_pick(&LIMITS)?;
                (worker.rng.try_pick(&self.directory.runs)?.clone(), Op::SetRunLimit { limit })
            }
            kind @ (1 | 2) => {
                // Skipping a shard that is not parked must be rejected.
                let shards = if kind == 1 { &self.directory.parked } else { &self.directory.shards };
                let (run, shard) = worker.rng.try_pick(shards)?.clone();
                (run, Op::Skip { shard })
            }
            _ => {
                let held = worker.held.first()?.clone();
                let skip = worker.command(&held.run, Op::Skip { shard: held.token.shard.clone() });
                worker.intents.push_back(skip);
                (held.run, Op::Park { lease: held.token, reason: "bad input".into() })
            }
        };
        Some(Draft::submit(worker.command(&run, op), 0))
    }

    /// Whether a limit may have caused this failure.
    /// The final phase then removes the limit, so that the run can finish.
    /// If the leader's clock is slow, a queued request times out before it is rejected,
    /// and its last retry may reach a follower.
    pub(in crate::world) fn may_be_limited(&self, failure: Failure) -> bool {
        // A permanent fault keeps the cluster level from rising, so the request might never be accepted.
        let mut processes = self.machines.iter().filter_map(|machine| machine.process.as_ref());
        let is_possible = !self.liveness.is_active() || processes.any(|process| process.group.level() == Level::NEWEST);
        (failure.reason == "LEASE_HELD" || failure.elsewhere) && self.uses_limits() && is_possible
    }

    /// Records coverage of limits, skips and byte quotas.
    pub(super) fn note_limit_events(&mut self, reply: &Reply) {
        match reply {
            Reply::Applied(Err(Rejection::RunAtLimit { .. }), _) => self.reach.event(Event::LimitReached),
            Reply::Applied(Ok(Answer::Skipped), _) => self.reach.event(Event::Skipped),
            Reply::Applied(Err(Rejection::LimitExceeded { field, .. }), _) if field == "quota.bytes_per_tenant" => {
                self.reach.event(Event::ByteQuotaReached);
            }
            _ => {}
        }
    }
}
