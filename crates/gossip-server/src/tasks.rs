//! Background tasks that run beside consensus.

pub(crate) mod comparison;
pub(crate) mod disk_space;
pub(crate) mod gauges;
pub(crate) mod moves;
pub(crate) mod search;
pub(crate) mod ticks;
pub(crate) mod unready_leader;
