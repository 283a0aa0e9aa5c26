//! Runs consensus in one tokio task, and holds back messages until their writes are durable.

mod budget;
mod event_loop;
mod handle;
mod lane;
mod leader_log;
mod meters;
mod shares;
mod turns;
mod watchers;

pub use event_loop::{Driver, DriverConfig, Stopped};
pub(crate) use handle::RETRY_AFTER;
pub use handle::{Failure, Handle, PeerRejection, ReadAnswer, StatusPage};
pub(crate) use lane::Lane;
pub(crate) use shares::Shares;
pub use watchers::Subscription;

use gossip_core::consensus::{Group, Input, Output};
use gossip_core::coordination::State;

/// The group that the service replicates.
pub type ServiceGroup = Group<State>;
/// The group's input type.
pub type ServiceInput = Input<State>;
/// The group's output type.
pub type ServiceOutput = Output<State>;
