//! One method of [`Client`](crate::Client) for each RPC.

pub(crate) mod cluster;
pub(crate) mod digest;
pub(crate) mod node_report;
pub(crate) mod quotas;
pub(crate) mod runs;
pub(crate) mod shards;
pub(crate) mod watch;
