//! Sequential specifications, for the search in [`crate::wgl`].

pub mod generate;
mod register;
mod set;

pub use register::{Register, RegisterInput, RegisterOutput};
pub use set::{Set, SetInput, SetOutput};
