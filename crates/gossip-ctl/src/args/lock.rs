//! The flags of `gossipctl lock`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::parse;

// clap wraps this text to the terminal. So a paragraph is one line, and an indented line must fit in 80 columns.
pub(super) const LOCK_HELP: &str = "\
Waits for the lock, runs the command, and releases the lock. Waiters are served in order.

  gossipctl lock nightly-report --no-wait -- ./report.sh
  gossipctl lock scheduler -- ./daemon

The command keeps gossipctl's stdin, output and terminal, and receives its signals. It gets GOSSIP_LOCK, and \
GOSSIP_FENCE, which rises with each holder. The command and its children are killed before anyone else can get the lock.

The exit code is the command's, or 128 plus the number of the signal that killed it, or:
  126, 127  the command is not executable, or was not found
  251       the cluster refused the request or did not respond
  252       the lock is held, and --no-wait or --wait ended the wait
  253       the lock was lost while the command ran";

#[derive(Args, Debug)]
pub struct Lock {
    /// Any text. Each tenant has its own locks
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub name: String,
    /// Exit with 252 at once if the lock is held
    #[arg(long, conflicts_with = "wait")]
    pub no_wait: bool,
    /// Exit with 252 if the lock is still held after this long [default: wait forever]
    #[arg(long, value_name = "TIME", value_parser = parse::duration)]
    pub wait: Option<Duration>,
    /// The holder's name in `gossipctl locks` [default: host name and process id]
    #[arg(long, env = "GOSSIP_WORKER")]
    pub worker: Option<String>,
    /// How long a dead holder blocks the lock; the lease is renewed while the command runs
    #[arg(long, value_name = "TIME", value_parser = parse::at_least_a_second, default_value = "30s")]
    pub lease: Duration,
    /// The command to run
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}
