//! A register model for [`gossip_check::wgl`], and generators of histories.

pub(crate) mod generate;
mod register;

pub(crate) use register::{Register, RegisterInput, RegisterOutput};
