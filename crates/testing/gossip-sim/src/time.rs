//! Simulated time.

/// True time in nanoseconds since the start of the simulation. Nodes and workers can read only their own clocks.
pub type Nanos = u64;

/// One microsecond.
pub const MICRO: Nanos = 1_000;
/// One millisecond.
pub const MILLI: Nanos = 1_000_000;
/// One second.
pub const SECOND: Nanos = 1_000_000_000;

/// The rate of an exact clock, in clock nanoseconds per true millisecond.
pub const TRUE_RATE: u64 = 1_000_000;
