//! The flags of `gossipctl lock`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use gossip_ctl::parse;

use super::work::Children;

// clap wraps this text to the terminal. So a paragraph is one line, and an indented line must fit in 80 columns.
pub(super) const LOCK_HELP: &str = "\
Waits for the lock, runs the command, and releases the lock. Waiters are served in order.

  gossipctl lock report --no-wait --hold-at-least 5m -- ./job
  gossipctl lock scheduler -- ./daemon

The command keeps gossipctl's stdin, output and terminal, and receives its signals. It gets GOSSIP_LOCK, and \
GOSSIP_FENCE, which rises with each holder. The lock is held until its children have exited too, except for \
daemons, which keep running. If a signal stops a child, the exit code is not 0.

If the lock cannot be renewed, all these processes get SIGTERM, and SIGKILL before anyone else can get it. That cannot \
stop another user's process, as under sudo, or work that a service runs, as with docker or ssh. It also fails on a paused \
machine, or if both gossipctl and gossip-supervisor are killed. So let your storage check the fence.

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
    /// Keep the lock for this long after getting it, even if the command ends earlier; at most 1d
    #[arg(long, value_name = "TIME", value_parser = hold_time)]
    pub hold_at_least: Option<Duration>,
    /// Print nothing if the lock is held. The exit code is still 252
    #[arg(short, long)]
    pub quiet: bool,
    /// Kill the command and its children this long after a stop signal [default: wait for the command]
    #[arg(long, value_name = "TIME", value_parser = parse::duration)]
    pub grace: Option<Duration>,
    /// How to handle child processes that outlive the command [default: wait, except for daemons]
    #[arg(long, value_name = "ACTION")]
    pub children: Option<Children>,
    /// The same as --children wait
    #[arg(long, conflicts_with = "children")]
    pub wait_for_children: bool,
    /// Run no command: print the fence, and hold the lock until stdin ends
    #[arg(long, conflicts_with_all = ["command", "grace", "children", "wait_for_children"])]
    pub until_eof: bool,
    /// With --until-eof: after the fence, keep printing when work must stop, in nanoseconds of CLOCK_BOOTTIME
    #[arg(long, conflicts_with = "command")]
    pub print_deadlines: bool,
    /// The command to run
    #[arg(last = true, required_unless_present = "until_eof")]
    pub command: Vec<OsString>,
}

fn hold_time(text: &str) -> Result<Duration, String> {
    const LONGEST_LEASE: Duration = Duration::from_secs(24 * 60 * 60);
    let time = parse::some_time(text)?;
    if time > LONGEST_LEASE {
        return Err("the longest is 1d. It only has to cover the differences between the machines' start times".into());
    }
    Ok(time)
}
