//! A register model for [`crate::wgl`], and generators of histories for tests and benchmarks.

pub mod generate;
mod register;

pub use register::{Register, RegisterInput, RegisterOutput};
