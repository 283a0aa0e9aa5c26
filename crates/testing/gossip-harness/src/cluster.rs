//! A cluster of real nodes on this machine.

mod certs;
pub mod damage;
#[cfg(test)]
pub(crate) mod fixtures;
mod local;
pub mod logs;
pub mod machine;
mod points;
mod process;
mod settings;
mod watchdog;
mod wiring;

pub use gossip_programs::Port;
pub use local::{Cluster, Node, NodeEnded, NotServing, Plan};
pub use points::Points;
pub use process::{Environment, Process};
pub use settings::Settings;
pub use watchdog::Watchdog;
pub use wiring::Wiring;
pub(crate) use wiring::link_state;
