//! The values that calls take and return.

pub(crate) mod convert;
pub(crate) mod opid;
pub(crate) mod place;
pub(crate) mod types;
