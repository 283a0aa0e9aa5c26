//! The workers that execute a workload's sessions, and the runs that they work on.

mod keys;
mod lifecycle;
mod rotation;
mod throwaway;
mod worker;

pub use lifecycle::Lifecycle;
pub use rotation::Rotation;
pub use worker::{Worker, register};
