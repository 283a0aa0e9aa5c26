//! Idempotency keys.

use std::cell::Cell;
use std::time::UNIX_EPOCH;
use std::{fmt, process};

use crate::clock::Moment;

/// A 128-bit idempotency key for one mutation. Retries with the same id take effect once and get the same response.
///
/// The id also records the earliest time it could have been sent. A retry may return the original grant, so the client
/// measures the lease from that time.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct OpId {
    id: u128,
    since: Moment,
}

impl OpId {
    /// Creates a random id, timestamped by the system clock. If the client has a custom clock, use
    /// [`crate::Client::op_id`].
    pub fn random() -> Self {
        OpId::fresh(random_bits(), Moment::now())
    }

    /// Creates an id from 32 bits of wall-clock time and 96 random bits. Nodes store ids in order, so increasing ids
    /// give much better memory locality.
    pub(crate) fn rising(now: Moment) -> Self {
        // The time in units of 16 ms. It wraps every two years, which is harmless.
        let time = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() / 16;
        OpId::fresh(time << 96 | random_bits() >> 32, now)
    }

    /// Wraps your own id. It must not have been sent before `now`.
    pub fn fresh(id: u128, now: Moment) -> Self {
        OpId { id, since: now }
    }

    /// Wraps an id that may have been sent earlier, for example before a restart. Renew any lease
    /// it returns before you rely on it.
    pub fn again(id: u128) -> Self {
        OpId { id, since: Moment::from_nanos(0) }
    }

    /// The id as a number.
    pub fn get(self) -> u128 {
        self.id
    }

    /// The earliest time at which the id could have been sent.
    pub fn since(self) -> Moment {
        self.since
    }
}

/// A forked child inherits the thread's generator, and would repeat the ids of its parent and its siblings.
fn random_bits() -> u128 {
    thread_local! {
        static SEEDED_IN: Cell<u32> = const { Cell::new(0) };
    }
    let process = process::id();
    if SEEDED_IN.replace(process) != process {
        rand::rng().reseed().expect("the system provides random bytes");
    }
    rand::random()
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.id)
    }
}

impl fmt::Debug for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.id)
    }
}
