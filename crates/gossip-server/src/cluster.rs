//! What all nodes of a cluster agree on: the initial state, the identity, the fence offset and the level.

pub(crate) mod digests;
pub(crate) mod fence_offset;
pub mod founding;
pub(crate) mod identity;
pub(crate) mod levels;
