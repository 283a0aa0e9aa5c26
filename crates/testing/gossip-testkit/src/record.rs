//! What a run records and stores: its history, its coverage and its result.

pub mod clock;
pub mod coverage;
pub mod events;
pub mod finding;
pub mod history_file;
pub mod recorder;
pub mod result;
pub mod store;
