//! Seeded random streams: one for each purpose, so that consuming more values from one never affects another.

use std::fmt;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};
use sha2::{Digest, Sha256};

/// A `SplitMix64` generator. Its output is the same on every platform, which the schedule digest requires.
#[derive(Clone, PartialEq, Eq)]
pub struct Stream(SplitMix64);

/// Prints `Stream(STATE)`. Schedule digests include this text, and the generator shows its state only through `Debug`.
impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let generator = format!("{:?}", self.0);
        let state = generator.split(' ').find(|word| word.parse::<u64>().is_ok());
        write!(f, "Stream({})", state.unwrap_or(&generator))
    }
}

/// SplitMix64 adds this to its state before each output.
const INCREMENT: u64 = 0x9e37_79b9_7f4a_7c15;

/// Hashes a number with the output function of SplitMix64.
#[inline]
pub fn mix(number: u64) -> u64 {
    SplitMix64::seed_from_u64(number.wrapping_sub(INCREMENT)).next_u64()
}

// The simulator draws for every message, so it must be able to inline these functions.
impl Stream {
    /// The stream for `purpose` under `seed`. Streams of two purposes are independent.
    pub fn new(seed: u64, purpose: &str) -> Self {
        let hash = Sha256::new().chain_update(seed.to_be_bytes()).chain_update(purpose.as_bytes()).finalize();
        let mut state = [0; 8];
        state.copy_from_slice(&hash[..8]);
        Stream(SplitMix64::seed_from_u64(u64::from_be_bytes(state)))
    }

    /// Like [`Stream::new`], for the many streams of a simulation. A purpose and its instance are numbers, which are
    /// much cheaper to hash.
    #[inline]
    pub fn numbered(seed: u64, purpose: u64, instance: u64) -> Self {
        let key = mix(mix(instance).wrapping_add(purpose));
        Stream(SplitMix64::seed_from_u64(mix(seed.wrapping_add(INCREMENT)) ^ key))
    }

    /// The next 64 bits.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// 128 bits, for op ids.
    #[inline]
    pub fn wide(&mut self) -> u128 {
        (u128::from(self.next_u64()) << 64) | u128::from(self.next_u64())
    }

    /// Uniform in `[0, bound)`, or 0 if the bound is 0. The bias is below 2^-32 for bounds of 32 bits.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Uniform in `[low, high]`.
    #[inline]
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        assert!(low <= high, "{low} > {high}");
        low + self.below(high - low + 1)
    }

    /// A duration from `shortest` to `shortest << doublings`. Each doubling is equally likely.
    pub fn duration(&mut self, shortest: u64, doublings: u64) -> u64 {
        let low = shortest << self.below(doublings);
        self.between(low, 2 * low)
    }

    /// Returns `true` with a probability of `percent` %.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns `true` with a probability of `ppm` parts per million. If that is 0, it consumes no value.
    #[inline]
    pub fn chance_ppm(&mut self, ppm: u32) -> bool {
        ppm > 0 && self.below(1_000_000) < u64::from(ppm)
    }

    /// A random index for a list of this length, or 0 if it is empty.
    #[inline]
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// A random index, with a probability proportional to its weight. 0 if all weights are 0.
    #[inline]
    pub fn weighted(&mut self, weights: &[u32]) -> usize {
        let total: u64 = weights.iter().map(|&weight| u64::from(weight)).sum();
        let mut left = self.below(total);
        for (index, &weight) in weights.iter().enumerate() {
            if left < u64::from(weight) {
                return index;
            }
            left -= u64::from(weight);
        }
        0
    }

    /// A random element, or `None` if the list is empty.
    pub fn try_pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.index(items.len()))
    }

    /// A random element of a list that is not empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        self.try_pick(items).expect("the list is not empty")
    }

    /// Reorders `items` (Fisher-Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last + 1));
        }
    }
}

/// A fresh seed from the system, small enough to be typed.
pub fn fresh_seed() -> u64 {
    let nanos = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |d| d.as_nanos() as u64);
    Stream::new(nanos ^ (u64::from(std::process::id()) << 32), "fresh").below(1 << 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_depends_on_seed_and_purpose_only() {
        let draw = |seed, purpose| {
            (0..8).map(|_| 0).scan(Stream::new(seed, purpose), |s, _| Some(s.next_u64())).collect::<Vec<_>>()
        };
        assert_eq!(draw(7, "nemesis"), draw(7, "nemesis"));
        assert_ne!(draw(7, "nemesis"), draw(8, "nemesis"));
        assert_ne!(draw(7, "nemesis"), draw(7, "worker-0"));

        let numbered = [(1, 4, 2), (2, 4, 2), (1, 5, 2), (1, 4, 3), (1, 2, 4)];
        let firsts = numbered.map(|(seed, purpose, instance)| Stream::numbered(seed, purpose, instance).next_u64());
        assert_eq!(std::collections::BTreeSet::from(firsts).len(), numbered.len());
    }

    #[test]
    fn the_stream_matches_the_splitmix64_reference_values() {
        // Reference values of splitmix64.c for state 1234567.
        let mut stream = Stream(SplitMix64::seed_from_u64(1_234_567));
        assert_eq!(format!("{stream:?}"), "Stream(1234567)");
        assert_eq!([stream.next_u64(), stream.next_u64()], [6_457_827_717_110_365_317, 3_203_168_211_198_807_973]);
        assert_eq!(mix(INCREMENT.wrapping_add(1_234_567)), 6_457_827_717_110_365_317);
    }

    #[test]
    fn bounds_hold_and_all_values_occur() {
        let mut stream = Stream::new(1, "bounds");
        let mut seen = [0u32; 5];
        for _ in 0..1000 {
            seen[stream.between(3, 7) as usize - 3] += 1;
        }
        assert!(seen.iter().all(|&n| n > 100), "{seen:?}");
    }

    #[test]
    fn indices_follow_their_weights() {
        let mut stream = Stream::new(7, "weights");
        let mut seen = [0u32; 3];
        for _ in 0..3000 {
            seen[stream.weighted(&[1, 0, 3])] += 1;
        }
        assert!(seen[1] == 0 && seen[2] > 2 * seen[0], "{seen:?}");
    }

    #[test]
    fn shuffle_keeps_every_item() {
        let mut items: Vec<u32> = (0..50).collect();
        Stream::new(3, "shuffle").shuffle(&mut items);
        assert_ne!(items, (0..50).collect::<Vec<_>>());
        items.sort_unstable();
        assert_eq!(items, (0..50).collect::<Vec<_>>());
    }
}
