//! The fault schedule, and the mechanisms that break links and disks.

pub mod hosts;
pub mod power_loss;
pub mod proxy;
pub mod schedule;
