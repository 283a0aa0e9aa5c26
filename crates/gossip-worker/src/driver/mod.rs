//! Runs consensus in one tokio task, and holds back messages until their writes are durable.

mod budget;
mod disk;
mod garbage;
mod handle;
mod notices;
mod pump;

pub use garbage::discard;
pub(crate) use handle::RETRY_AFTER;
pub use handle::{Failure, Handle, ReadAnswer, StatusPage, Verdict};
pub use pump::{Driver, Parts, Stopped};

use gossip_core::consensus::{Group, Input, Output};
use gossip_core::coordination::State;

/// The group that the service replicates.
pub type ServiceGroup = Group<State>;
/// Its inputs.
pub type ServiceInput = Input<State>;
/// Its outputs.
pub type ServiceOutput = Output<State>;
