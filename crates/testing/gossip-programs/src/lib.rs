//! The fixture of tests with real processes: the workspace's programs, nodes, and ports and faulty links for them.

pub mod link;
mod node;
mod ports;
mod programs;
mod wait;

pub use node::Node;
pub use ports::{Port, free_address, free_addresses};
pub use programs::{command, example, isolated, outside_nohup, path};
pub use wait::{TEST_TIMEOUT, until};
