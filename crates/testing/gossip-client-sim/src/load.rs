//! The clients of a seed.

mod calls;
pub(crate) mod keys;
pub(crate) mod limits;
mod locks;
pub(crate) mod pool;
pub(crate) mod readers;
pub(crate) mod reads;
pub(crate) mod shared;
pub(crate) mod stubs;
pub(crate) mod workers;
