//! A client for a gossip-rs cluster: workers take shards of a key space under leases, and know when to stop.
//!
//! A first worker. It takes shards of the run `demo` until the run has ended:
//!
//! ```no_run
#![doc = include_str!("../examples/first_worker.rs")]
//! ```
//!
//! To try it, start a node with `gossip-worker dev`, then:
//!
//! ```sh
//! gossipctl run create demo
//! gossipctl shard register demo a:..m b:m.. --start
//! cargo run --example first_worker
//! ```
//!
//! # Below that
//!
//! * [`Client::work`] is the whole worker: it claims, renews, completes and parks.
//! * [`LeaseGuard`] holds one lease and renews it in the background; [`LeaseGuard::next`] claims the next shard of a run.
//! * [`with_place`] says where in the log a call was decided. A stale read can then ask any node for at least that: [`Client::at_least`].
//! * [`Client`] has every call of the service. It finds the leader, keeps to a deadline and tries again where that is safe. Every
//!   mutation takes an [`OpId`]: after an indefinite [`Error`] the same call with the same id tells what happened.
//!
//! For harnesses: [`Client::pinned`] asks one node and sends each call once; `Options { retries: 0, .. }` sends once but still
//! goes where the leader was last seen.

mod client;
pub mod clock;
mod cluster;
mod convert;
mod error;
mod guard;
mod opid;
mod options;
mod pipeline;
mod place;
mod pool;
mod reason;
mod retry;
mod runs;
mod shards;
mod tls;
mod token;
mod types;
mod watch;
mod work;

pub use client::Client;
pub use cluster::{Backup, ClusterView, Health, JoinResponse, Member, NodeStatus, Role, Tenant};
pub use error::{DEADLINE, Error, TRANSPORT, UNREACHABLE};
pub use guard::{Finish, LEASE_LOST, LeaseGuard, LeaseOptions, Lost};
pub use opid::OpId;
pub use options::{DRIFT_MARGIN, Options};
pub use place::{LogPlace, with_place};
pub use pool::LAST_WAIT;
pub use reason::Reason;
pub use tls::Tls;
pub use types::{
    Child, Consistency, Counts, Cursor, Grant, LeaseRecord, LeaseRef, Page, Range, Read, Renewal, RunInfo, RunStatus,
    ShardInfo, ShardProgress, ShardSpec, ShardStatus,
};
pub use watch::RunWatch;
pub use work::{Failure, Shard, Worked};
