//! Background tasks that run beside consensus.

pub mod gauges;
pub mod moves;
pub(crate) mod ticks;
