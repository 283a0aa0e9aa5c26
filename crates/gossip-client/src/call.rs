//! The steps that all calls share: admission, retries and encoding.

pub(crate) mod flow;
pub(crate) mod overdue;
pub(crate) mod retry;
pub(crate) mod rpc;
