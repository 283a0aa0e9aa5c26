//! The random choices of a seed.

use std::cell::RefCell;

use gossip_testkit::rng::Stream;

thread_local! {
    static RANDOM: RefCell<Stream> = RefCell::new(Stream::new(0, ""));
}

pub(crate) fn seed(seed: u64) {
    RANDOM.set(Stream::new(seed, "simulation"));
}

pub(crate) fn bits() -> u64 {
    RANDOM.with_borrow_mut(Stream::next_u64)
}

/// A random number from `low` to `high`, inclusive.
pub(crate) fn within(low: u64, high: u64) -> u64 {
    RANDOM.with_borrow_mut(|random| random.between(low, high))
}

pub(crate) fn index(length: usize) -> usize {
    within(0, length as u64 - 1) as usize
}

pub(crate) fn pick<T: Copy>(of: &[T]) -> T {
    of[index(of.len())]
}

pub(crate) fn chance(percent: u64) -> bool {
    within(1, 100) <= percent
}

/// `count` different elements, in their original order.
pub(crate) fn sample<T: Copy>(of: &[T], count: usize) -> Vec<T> {
    let mut chosen = of.to_vec();
    while chosen.len() > count {
        chosen.remove(index(chosen.len()));
    }
    chosen
}
