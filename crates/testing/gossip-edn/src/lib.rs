//! Reads and writes EDN, the format of Jepsen's and Maelstrom's files.
//!
//! The Maelstrom node shares its package with the server. With this crate, that package needs no history checker.

mod parse;
mod validity;
mod value;
mod write;

pub use parse::{Parser, SyntaxError};
pub use validity::Validity;
pub use value::{Map, Value};
pub use write::write_value;
