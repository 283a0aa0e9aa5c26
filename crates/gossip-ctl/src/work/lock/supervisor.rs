//! The supervisor of a lock's command. The command inherits all of `gossipctl`'s files.

use std::ffi::{CString, OsString};
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::ffi::OsStringExt;

use gossip_client::Client;
use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, PosixSpawnFlags, posix_spawn};
use nix::sys::signal::SigSet;
use nix::unistd::{Pid, dup, getpgrp};
use serde::{Deserialize, Serialize};

use crate::args::Lock;
use crate::work::messages::{Deadline, Event};
use crate::work::process_tree::{ProcessTree, Role};
use crate::work::supervisor::Supervisor;
use crate::work::{exec, process_tree};

/// The supervisor's first argument. Its [`Settings`] as JSON and the command follow.
pub(in crate::work) const SUPERVISE: &str = "supervise-lock";

/// The first argument of the process that executes the command.
pub(in crate::work) const EXEC: &str = "exec-lock";

#[derive(Serialize, Deserialize)]
struct Settings {
    deadline: Deadline,
    /// A copy of `gossipctl`'s stdin. The supervisor's own is its socket.
    stdin: RawFd,
    /// The process group that the command joins. 0 starts a new one.
    group: i32,
}

/// Also returns whether the command is in the process group of `gossipctl`. At a terminal it is, because the shell gives the
/// terminal to that group. Elsewhere it has its own, so that a signal to `gossipctl`'s group does not reach it twice.
pub(super) fn start(client: &Client, args: &Lock, fence: u64, deadline: Deadline) -> io::Result<(Supervisor, bool)> {
    let has_terminal = File::open("/dev/tty").is_ok();
    // Unlike `try_clone`, `dup` leaves the copy open across `exec`.
    let stdin = dup(io::stdin())?;
    let group = if has_terminal { getpgrp().as_raw() } else { 0 };
    let settings = serde_json::to_string(&Settings { deadline, stdin: stdin.as_raw_fd(), group })?;
    let supervisor = Supervisor::start(client, |command| {
        command.arg(SUPERVISE).arg(settings).args(&args.command);
        command.env("GOSSIP_LOCK", &args.name).env("GOSSIP_FENCE", fence.to_string());
    })?;
    Ok((supervisor, group != 0))
}

/// Returns when the command and all its descendants have exited.
pub(in crate::work) fn supervise(line: &[OsString]) -> io::Result<()> {
    let [settings, command @ ..] = line else { return Err(io::Error::other("no command")) };
    let settings: Settings = serde_json::from_slice(settings.as_encoded_bytes())?;
    process_tree::supervise(async |mut monitor| {
        let mut tree = ProcessTree::new(spawn(&settings, command)?, Role::Holder);
        if let Some(exit) = monitor.watch(&mut tree, settings.deadline).await {
            monitor.events.send(&Event::Ended { exit, last_line: None }).await;
        }
        Ok(())
    })
}

/// `std::process::Command` cannot take an inherited file descriptor without `unsafe`.
fn spawn(settings: &Settings, command: &[OsString]) -> io::Result<Pid> {
    let mut files = PosixSpawnFileActions::init()?;
    files.add_dup2(settings.stdin, 0)?;
    files.add_close(settings.stdin)?;
    let mut attributes = PosixSpawnAttr::init()?;
    attributes.set_flags(PosixSpawnFlags::POSIX_SPAWN_SETPGROUP | PosixSpawnFlags::POSIX_SPAWN_SETSIGMASK)?;
    attributes.set_pgroup(Pid::from_raw(settings.group))?;
    attributes.set_sigmask(&SigSet::empty())?;

    let own = ["gossipctl", EXEC, &std::process::id().to_string()].map(OsString::from);
    let arguments = own.iter().chain(command).map(|word| CString::new(word.as_encoded_bytes()));
    let variables =
        std::env::vars_os().map(|(name, value)| CString::new([name.into_vec(), value.into_vec()].join(&b'=')));
    let arguments = arguments.collect::<Result<Vec<_>, _>>()?;
    Ok(posix_spawn("/proc/self/exe", &files, &attributes, &arguments, &variables.collect::<Result<Vec<_>, _>>()?)?)
}

/// Becomes the command, or exits as a shell would.
pub(in crate::work) fn exec_command(line: &[OsString]) -> ! {
    let error = exec::exec(line);
    let _ = writeln!(io::stderr(), "gossipctl: {error}");
    std::process::exit(if error.kind() == ErrorKind::NotFound { 127 } else { 126 })
}
