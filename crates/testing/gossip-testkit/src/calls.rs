//! Calls to the service that are recorded in the history.

pub mod answers;
mod caller;
mod duplicates;
mod reads;
mod shard_names;
pub mod values;
mod watch;
mod writes;

pub use caller::{Caller, Outcome, Start};
pub use duplicates::Duplicates;
pub use reads::NodeAddress;
pub use shard_names::{root_name, run_of};
pub use watch::Watcher;
