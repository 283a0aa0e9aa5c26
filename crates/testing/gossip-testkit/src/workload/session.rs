//! A worker's planned operations: sessions that are generated from the seed.
//!
//! A session acquires one lease, does work while holding it, and ends it.
//! Its results depend on the service and the faults. Its plan does not, and is part of the schedule's digest.
//! Each session has its own random stream, because the number of random values that it consumes depends on its results.

use std::fmt::Write as _;

use crate::rng::Stream;

/// How a session ends its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finish {
    /// Releases the lease.
    Release,
    /// Lets the lease expire, and then writes once more.
    Zombie,
    /// Finishes the shard.
    Complete,
    /// Parks the shard.
    Park,
    /// Splits the shard into children.
    SplitReplace,
    /// Splits off the end of the range, and releases the lease.
    SplitResidual,
}

/// An additional operation of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extra {
    /// No additional operation.
    None,
    /// Repeats the session's first request with the same op id at the end.
    Replay,
    /// Reuses the session's first op id for a different request.
    Reuse,
    /// Reads a shard, from any node.
    Read,
    /// Reads the whole run, from any node.
    ReadRun,
    /// Unparks a shard first.
    Unpark,
    /// Tries to complete the run while it has active shards.
    CompleteEarly,
    /// Creates a private run, ends it and deletes it.
    Throwaway,
}

/// The plan of one session: acquiring a lease, working under it, and ending it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The root shard to acquire, or `None` to claim any free shard.
    pub root: Option<u64>,
    /// Whether the session uses the side run, which is cancelled or failed under load.
    pub side: bool,
    /// Whether the session queues if the lease is held.
    pub wait: bool,
    /// The number of checkpoints.
    pub checkpoints: u64,
    /// Whether the session enters a critical section, protected only by the lease, before each checkpoint.
    pub section: bool,
    /// Whether the session renews the lease.
    pub renew: bool,
    /// How the session ends its lease.
    pub finish: Finish,
    /// The session's additional operation.
    pub extra: Extra,
    /// The random stream for the session's remaining choices: cursor steps, split points and nodes.
    pub dice: Stream,
}

/// The distribution of sessions. Numbers are weights or percentages.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    /// The number of root shards in a main run.
    pub roots: usize,
    /// The number of sessions, over all workers, after which the main run is replaced.
    /// It is 0 if shards are never finished.
    pub sessions: u64,
    /// The number of root shards in a side run, or 0 for no side run.
    pub side_roots: usize,
    /// Sessions after which a side run is ended and another one begins.
    pub side_sessions: u64,
    /// Sessions that claim any free shard instead of a specific root, in percent.
    pub claim: u64,
    /// Sessions that queue, in percent.
    pub wait: u64,
    /// The maximum number of checkpoints in a session.
    pub checkpoints: u64,
    /// Sessions with critical sections, in percent.
    pub section: u64,
    /// Sessions that renew, in percent.
    pub renew: u64,
    /// How sessions end, by weight.
    pub finish: &'static [(u64, Finish)],
    /// The sessions' additional operations, by weight.
    pub extra: &'static [(u64, Extra)],
}

fn weighted<T: Copy>(rng: &mut Stream, items: &[(u64, T)], otherwise: T) -> T {
    let mut at = rng.below(items.iter().map(|(weight, _)| weight).sum::<u64>().max(1));
    for (weight, item) in items {
        if at < *weight {
            return *item;
        }
        at -= weight;
    }
    otherwise
}

impl Mix {
    /// All values are zero or empty.
    pub(super) const EMPTY: Mix = Mix {
        roots: 0,
        sessions: 0,
        side_roots: 0,
        side_sessions: 0,
        claim: 0,
        wait: 0,
        checkpoints: 0,
        section: 0,
        renew: 0,
        finish: &[],
        extra: &[],
    };

    /// The endless sequence of a worker's sessions.
    pub fn sessions(&self, seed: u64, worker: usize) -> impl Iterator<Item = Session> + Send + use<> {
        let mix = *self;
        (0u64..).map(move |number| mix.draw(Stream::new(seed, &format!("worker-{worker}-session-{number}"))))
    }

    fn draw(&self, mut dice: Stream) -> Session {
        let rng = &mut dice;
        let side = self.side_roots > 0 && rng.chance(15);
        let roots = if side { self.side_roots } else { self.roots };
        Session {
            root: (!rng.chance(self.claim)).then(|| rng.below(roots as u64)),
            side,
            wait: rng.chance(self.wait),
            checkpoints: rng.between(1, self.checkpoints),
            section: rng.chance(self.section),
            renew: rng.chance(self.renew),
            finish: weighted(rng, self.finish, Finish::Release),
            extra: weighted(rng, self.extra, Extra::None),
            dice,
        }
    }

    /// The first sessions of each worker as text, for the schedule digest.
    pub fn intents(&self, seed: u64, workers: usize) -> String {
        let mut text = String::new();
        for worker in 0..workers {
            for session in self.sessions(seed, worker).take(64) {
                let _ = writeln!(text, "{worker} {session:?}");
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Kind;

    #[test]
    fn planned_sessions_depend_only_on_the_seed() {
        for &kind in Kind::ALL {
            let mix = kind.mix();
            assert_eq!(mix.intents(7, 4), mix.intents(7, 4));
            assert_ne!(mix.intents(7, 4), mix.intents(8, 4));
        }
    }

    #[test]
    fn every_weight_above_zero_is_drawn_and_none_at_zero() {
        let drawn: Vec<Session> = Kind::FullLifecycle.mix().sessions(1, 0).take(2000).collect();
        for finish in [Finish::Release, Finish::Zombie, Finish::Complete, Finish::Park, Finish::SplitReplace] {
            assert!(drawn.iter().any(|session| session.finish == finish), "{finish:?}");
        }
        use Extra as E;
        for extra in [E::Replay, E::Reuse, E::Read, E::ReadRun, E::Unpark, E::CompleteEarly, E::Throwaway] {
            assert!(drawn.iter().any(|session| session.extra == extra), "{extra:?}");
        }
        let calm = Kind::ConcurrentAcquisition.mix();
        assert!(calm.sessions(1, 0).take(2000).all(|session| session.finish == Finish::Release));
    }

    #[test]
    fn a_workload_rotates_its_runs_only_if_it_finishes_shards() {
        for &kind in Kind::ALL {
            let mix = kind.mix();
            let weight = |is: fn(Finish) -> bool| -> u64 {
                mix.finish.iter().filter(|(_, finish)| is(*finish)).map(|(weight, _)| weight).sum()
            };
            let ends = weight(|finish| matches!(finish, Finish::Complete | Finish::Park | Finish::SplitReplace));
            assert_eq!(mix.sessions > 0, ends > 0, "{}", kind.name());
            assert_eq!(mix.side_sessions > 0, mix.side_roots > 0, "{}", kind.name());
            // The load must move to the next run before all root shards are finished.
            let spent = mix.sessions * ends / weight(|_| true);
            let split = weight(|finish| finish == Finish::SplitReplace) > 0;
            assert!(spent < mix.roots as u64 || split, "{}: {spent} of {}", kind.name(), mix.roots);
        }
    }
}
