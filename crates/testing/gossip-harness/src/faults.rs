//! The mechanisms that break links, disks and name resolution.

pub mod hosts;
pub mod power_loss;
pub mod proxy;
