//! The mechanisms that break disks, and the links of single hosts.

pub mod hosts;
pub mod power_loss;
