//! The local test harness: runs real `gossip-worker` processes on this machine under load and faults, and checks the
//! history.

pub mod cli;
pub mod cluster;
mod exit;
mod faults;
mod jepsen;
mod load;
mod record;
pub mod rng;
mod run;

pub use cluster::{logs, machine};
pub use faults::{hosts, power_loss, proxy, schedule};
pub use load::{contract, gate, gossipctl, job, lock, pool, rate_limiter, scan, side_load, workload};
pub use record::{clock, coverage, events, finding, history_file, recorder, result, store};
pub use run::{mutants, names, nemesis, node_load, progress, quiet, runner, spec, starvation, verdict};
