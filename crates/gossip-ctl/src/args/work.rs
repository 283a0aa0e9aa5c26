//! The flags of `work`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, value_parser};

use crate::parse;

#[derive(Args, Debug)]
pub struct Work {
    pub run: String,
    /// The worker id [default: host name and process id]
    #[arg(long, env = "GOSSIP_WORKER")]
    pub worker: Option<String>,
    /// The lease's length; it is renewed while the command runs
    #[arg(long, value_name = "TIME", value_parser = parse::at_least_a_second, default_value = "30s")]
    pub lease: Duration,
    /// How many commands to run at once [default: 1; in a pool, no limit]
    #[arg(short, long, value_name = "N", value_parser = value_parser!(u16).range(1..=1_024))]
    pub jobs: Option<u16>,
    /// Jobs only: items per command. A batch that keeps failing is halved until the failing item is found [default: 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub batch: Option<u64>,
    /// Jobs only: how often to try an item before it is set aside [default: 3]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1_000))]
    pub tries: Option<u32>,
    /// Jobs only: exit after this many items fail in a row; 0 never exits [default: 8, or 100 after a success]
    #[arg(long, value_name = "N")]
    pub max_failures: Option<u32>,
    /// Fail a command that neither finishes nor saves a checkpoint for this long
    #[arg(long, value_name = "TIME", value_parser = parse::some_time)]
    pub stall: Option<Duration>,
    /// How long a command may take to exit after a signal or a stall, before it is killed
    #[arg(long, value_name = "TIME", value_parser = parse::duration, default_value = "10s")]
    pub grace: Duration,
    /// Plant a bug
    #[cfg(feature = "mutants")]
    #[arg(long, value_parser = ["job-split-skips-item"])]
    pub mutant: Option<String>,
    /// The command to run
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}

impl Work {
    /// The number of parallel commands, outside a pool.
    pub fn slots(&self) -> u16 {
        self.jobs.unwrap_or(1)
    }
}
