//! Complete workers, built on guards.

pub(crate) mod backlog;
pub(crate) mod locks;
pub(crate) mod pools;
pub(crate) mod worker;
