//! The local test harness: runs real `gossip-worker` processes on this machine under load and faults, and checks the
//! history.

pub mod cli;
pub mod clock;
pub mod cluster;
pub mod contract;
pub mod coverage;
pub mod events;
pub mod gate;
pub mod gossipctl;
pub mod history_file;
pub mod job;
pub mod lock;
pub mod logs;
pub mod machine;
pub mod mutants;
pub mod names;
pub mod nemesis;
pub mod pool;
pub mod power_loss;
pub mod progress;
pub mod proxy;
pub mod rate_limiter;
pub mod recorder;
pub mod result;
pub mod rng;
pub mod runner;
pub mod scan;
pub mod schedule;
pub mod side_load;
pub mod spec;
pub mod starvation;
pub mod store;
pub mod verdict;
pub mod workload;
