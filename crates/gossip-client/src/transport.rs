//! Connections to single nodes, and the credentials that requests carry.

pub(crate) mod address;
pub(crate) mod bytes_codec;
pub(crate) mod connection;
pub(crate) mod last_commit;
pub(crate) mod own_cluster;
pub(crate) mod pipeline;
pub(crate) mod tls;
pub(crate) mod token;
