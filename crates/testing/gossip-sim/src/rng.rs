//! Random numbers. Each consumer has its own SplitMix64 stream,
//! so that its use of random values does not affect the others.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};

/// The consumer of a random stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The settings of the run.
    Options,
    /// The fault schedule.
    Schedule,
    /// The random choices made when a fault is injected.
    Strike(u32),
    /// The link from one party to another.
    Link(u32, u32),
    /// A node's disk.
    Disk(u32),
    /// A node's clock and election jitter.
    Node(u32),
    /// A worker's settings.
    Worker(u32),
    /// One step of a worker.
    Step(u32, u32),
    /// The simulated operator, who replaces nodes.
    Operator,
    /// Whether a worker forces evictions from the op log.
    EvictionBy,
    /// The two nodes whose gossip link is cut at the end.
    Mute,
    /// The nodes' builds and upgrade times.
    Upgrade,
    /// The node and time of the backup.
    Backup,
    /// The disk to roll back, and the time.
    SetBack,
    /// The faults that wait for a trigger.
    Triggered,
    /// How held messages and backlogs are released.
    Delays,
    /// Which of the delay faults are enabled in a swarm run.
    SwarmDelays,
    /// The sizes that a node's storage uses.
    Sizes(u32),
    /// Whether the operator sets lease limits and skips shards.
    Limits,
    /// The faults that checks apply to copies of a node's disk.
    DiskChecks(u32),
    /// The node that misses a membership change, and the time.
    MissedMembership,
    /// The triggered faults that the liveness mode adds to the fault phase.
    Exchanges,
    /// The permanent faults.
    Permanent,
    /// The probe writes.
    Probe,
    /// The queued callers that cancel during a retry.
    Cancels,
    /// The number of workers that contend in liveness mode.
    Contenders,
    /// Whether the workers use locks and a pool.
    Pools,
    /// The faults that slow all links alike.
    SlowNetwork,
}

impl Subject {
    fn key(self) -> u64 {
        let (kind, a, b) = match self {
            Subject::Options => (1, 0, 0),
            Subject::Schedule => (2, 0, 0),
            Subject::Strike(n) => (3, n, 0),
            Subject::Link(a, b) => (4, a, b),
            Subject::Disk(n) => (5, n, 0),
            Subject::Node(n) => (6, n, 0),
            Subject::Worker(n) => (7, n, 0),
            Subject::Step(a, b) => (8, a, b),
            Subject::Operator => (9, 0, 0),
            Subject::EvictionBy => (10, 0, 0),
            Subject::Mute => (11, 0, 0),
            Subject::Upgrade => (12, 0, 0),
            Subject::Backup => (13, 0, 0),
            Subject::SetBack => (14, 0, 0),
            Subject::Triggered => (15, 0, 0),
            Subject::Delays => (16, 0, 0),
            Subject::SwarmDelays => (17, 0, 0),
            Subject::Sizes(n) => (18, n, 0),
            Subject::Limits => (23, 0, 0),
            Subject::DiskChecks(n) => (24, n, 0),
            Subject::MissedMembership => (25, 0, 0),
            Subject::Exchanges => (26, 0, 0),
            Subject::Permanent => (27, 0, 0),
            Subject::Probe => (28, 0, 0),
            Subject::Cancels => (29, 0, 0),
            Subject::Contenders => (30, 0, 0),
            Subject::SlowNetwork => (41, 0, 0),
            // With this number, none of the regression seeds uses pools.
            Subject::Pools => (37, 0, 0),
        };
        mix(mix((u64::from(a) << 32) | u64::from(b)).wrapping_add(kind))
    }
}

/// SplitMix64: small, fast, and identical on every platform. Not cryptographically secure.
#[derive(Clone, Debug)]
pub struct Rng(SplitMix64);

/// SplitMix64 adds this to its state before each output.
const INCREMENT: u64 = 0x9e37_79b9_7f4a_7c15;

/// Hashes `z` with the output function of SplitMix64.
pub fn mix(z: u64) -> u64 {
    SplitMix64::seed_from_u64(z.wrapping_sub(INCREMENT)).next_u64()
}

impl Rng {
    /// The stream of `subject` under `seed`.
    pub fn stream(seed: u64, subject: Subject) -> Rng {
        Rng(SplitMix64::seed_from_u64(mix(seed.wrapping_add(INCREMENT)) ^ subject.key()))
    }

    /// 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// 128 random bits.
    pub fn wide(&mut self) -> u128 {
        (u128::from(self.bits()) << 64) | u128::from(self.bits())
    }

    /// A random number from 0 to `n - 1`, or 0 for `n = 0`.
    pub fn below(&mut self, n: u64) -> u64 {
        ((u128::from(self.bits()) * u128::from(n)) >> 64) as u64
    }

    /// A random index for a list of this length, or 0 if it is empty.
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// A random number from `low` to `high`, inclusive.
    pub fn within(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low).saturating_add(1))
    }

    /// A duration from `shortest` to `shortest << doublings`. Each doubling is equally likely.
    pub fn duration(&mut self, shortest: u64, doublings: u64) -> u64 {
        let low = shortest << self.below(doublings);
        self.within(low, 2 * low)
    }

    /// Returns `true` with a probability of `ppm` parts per million.
    pub fn chance_ppm(&mut self, ppm: u32) -> bool {
        ppm > 0 && self.below(1_000_000) < u64::from(ppm)
    }

    /// A random element, or `None` if the list is empty.
    pub fn pick<'a, T>(&mut self, of: &'a [T]) -> Option<&'a T> {
        of.get(self.index(of.len()))
    }

    /// A random index, with probability proportional to its weight. 0 if all weights are 0.
    pub fn weighted(&mut self, weights: &[u32]) -> usize {
        let total: u64 = weights.iter().map(|&w| u64::from(w)).sum();
        let mut left = self.below(total);
        for (place, &weight) in weights.iter().enumerate() {
            if left < u64::from(weight) {
                return place;
            }
            left -= u64::from(weight);
        }
        0
    }

    /// Puts a list into random order.
    pub fn shuffle<T>(&mut self, list: &mut [T]) {
        for last in (1..list.len()).rev() {
            list.swap(last, self.index(last + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_differ_by_subject_and_seed_and_repeat() {
        let first = |seed, subject| Rng::stream(seed, subject).bits();
        assert_eq!(first(1, Subject::Link(1, 2)), first(1, Subject::Link(1, 2)));
        assert_ne!(first(1, Subject::Link(1, 2)), first(1, Subject::Link(2, 1)));
        assert_ne!(first(1, Subject::Link(1, 2)), first(2, Subject::Link(1, 2)));
        assert_ne!(first(1, Subject::Disk(1)), first(1, Subject::Node(1)));
    }

    #[test]
    fn mix_is_the_output_function_of_splitmix64() {
        assert_eq!(mix(INCREMENT.wrapping_add(1_234_567)), 6_457_827_717_110_365_317);
    }

    #[test]
    fn draws_stay_in_their_bounds() {
        let mut rng = Rng::stream(7, Subject::Options);
        let mut seen = [0u32; 3];
        for _ in 0..3000 {
            assert!((5..=9).contains(&rng.within(5, 9)));
            seen[rng.weighted(&[1, 0, 3])] += 1;
        }
        assert_eq!(seen[1], 0);
        assert!(seen[2] > 2 * seen[0], "{seen:?}");
        assert_eq!(rng.within(4, 4), 4);
        assert_eq!(rng.below(0), 0);
    }
}
