//! The flags of `work`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use gossip_ctl::parse;
use serde::{Deserialize, Serialize};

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
    /// Jobs only: set an item aside at once if its command exits with one of these codes
    #[arg(long, value_name = "CODE,…", value_delimiter = ',', value_parser = value_parser!(u8).range(1..))]
    pub no_retry: Vec<u8>,
    /// Jobs only: store each item's stdout in this folder, for `run results`
    #[arg(long, value_name = "DIR")]
    pub results: Option<PathBuf>,
    /// With --results: all workers share the folder, so any result that it lacks is an error
    #[arg(long, requires = "results")]
    pub shared_results: bool,
    /// Jobs only: a name for the command. Workers with the same label can share a job, even if their commands differ.
    /// To accept items that another command has finished, add a --label with its name or hash
    #[arg(long, value_name = "TEXT")]
    pub label: Vec<OsString>,
    /// Jobs only: store this text beside the label. A worker whose first label is this text accepts the items too
    #[arg(long, requires = "label", value_name = "TEXT")]
    pub label_note: Option<String>,
    /// Jobs only: print each line of output at once, also from a try that fails later
    #[arg(long)]
    pub live: bool,
    /// Jobs only: start at most this many commands on all workers together, such as 10/s, 100/m or 1/5s
    #[arg(long = "rate", value_name = "N/TIME", value_parser = start_interval)]
    pub start_interval: Option<Duration>,
    /// Jobs only: start the command once per slot. It reads requests as JSON lines, and answers on file descriptor 3
    #[arg(long)]
    pub persistent: bool,
    /// Fail a command that neither finishes nor saves a checkpoint for this long
    #[arg(long, value_name = "TIME", value_parser = parse::some_time)]
    pub stall: Option<Duration>,
    /// How long a command and its children may take to exit after a signal or a stall, before they are killed
    #[arg(long, value_name = "TIME", value_parser = parse::duration, default_value = "10s")]
    pub grace: Duration,
    /// Pools only: how to handle child processes that outlive the command [default: wait, except for daemons]
    #[arg(long, value_name = "ACTION")]
    pub children: Option<Children>,
    /// Plant a bug
    #[cfg(feature = "mutants")]
    #[arg(long, value_parser = ["job-split-skips-item"])]
    pub mutant: Option<String>,
    /// The command to run
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub enum Children {
    /// Keep the lease until they have exited, including daemons
    Wait,
    /// Stop them 1s after the command's exit
    Stop,
    /// Let them keep running without the lease
    Leave,
}

impl Work {
    /// The number of parallel commands, outside a pool.
    pub fn slots(&self) -> u16 {
        self.jobs.unwrap_or(1)
    }

    /// One of the given flags that only a job supports.
    pub fn job_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--batch", self.batch.is_some()),
            ("--tries", self.tries.is_some()),
            ("--max-failures", self.max_failures.is_some()),
            ("--no-retry", !self.no_retry.is_empty()),
            ("--results", self.results.is_some()),
            ("--label", !self.label.is_empty()),
            ("--live", self.live),
            ("--rate", self.start_interval.is_some()),
            ("--persistent", self.persistent),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }
}

/// Converts a rate to the time between two starts.
fn start_interval(rate: &str) -> Result<Duration, String> {
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);
    let interval = rate.split_once('/').and_then(|(count, time)| {
        let one = if time.starts_with(char::is_alphabetic) { "1" } else { "" };
        parse::some_time(&format!("{one}{time}")).ok()?.checked_div(count.parse().ok()?)
    });
    match interval {
        Some(interval) if interval <= DAY => Ok(interval),
        Some(_) => Err("the lowest rate is 1/d".into()),
        None => Err("use a whole number above zero and a time, such as 10/s, 100/m or 1/5s".into()),
    }
}

/// The arguments of `run results`.
#[derive(Args, Debug)]
pub struct Results {
    pub run: String,
    /// The folder that the workers were given
    #[arg(long, value_name = "DIR")]
    pub results: PathBuf,
    /// For programs: print the number of items, then each output as stored, after a line `POSITION ITEMS BYTES`
    #[arg(long)]
    pub raw: bool,
    /// Read only the folder. Results that `run reset` has discarded may then be printed
    #[arg(long)]
    pub offline: bool,
}
