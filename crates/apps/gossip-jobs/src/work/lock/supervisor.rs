//! The supervisor of a lock's command. The command inherits all of `gossipctl`'s files.

use std::ffi::{CString, OsString};
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::ffi::OsStringExt;

use gossip_client::Client;
use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, PosixSpawnFlags, posix_spawn};
use nix::unistd::{Pid, dup, getpgrp};
use serde::{Deserialize, Serialize};

use crate::args::{Children, Lock};
use crate::work::messages::Event;
use crate::work::process_tree::{Policy, ProcessTree, Role};
use crate::work::supervisor::{Supervisor, apply_settings};
use crate::work::{exec, monitor, signals};

/// The supervisor's first argument. Its last one is [`Settings`] as JSON.
pub(in crate::work) const SUPERVISE: &str = "supervise-lock";

/// The first argument of the process that executes the command.
pub(in crate::work) const EXEC: &str = "exec-lock";

#[derive(Serialize, Deserialize)]
struct Settings {
    /// A copy of `gossipctl`'s stdin. The supervisor's own is its socket.
    stdin: RawFd,
    /// The process group that the command joins. 0 starts a new one.
    group: i32,
}

/// Also returns whether the command is in the process group of `gossipctl`.
/// At a terminal it is, because the shell gives the terminal to that group.
/// Elsewhere it has its own, so that a signal to `gossipctl`'s group does not reach it twice.
pub(super) fn start(client: &Client, args: &Lock, fence: u64) -> io::Result<(Supervisor, bool)> {
    // Unlike `try_clone`, `dup` leaves the copy open across `exec`.
    let stdin = dup(io::stdin())?;
    let group = if signals::has_terminal() { getpgrp().as_raw() } else { 0 };
    let settings = serde_json::to_string(&Settings { stdin: stdin.as_raw_fd(), group })?;
    let children = if args.wait_for_children { Some(Children::Wait) } else { args.children };
    let policy = Policy { role: Role::Lock, children, grace: args.grace };
    let supervisor = Supervisor::start(client, SUPERVISE, policy, |command| {
        command.arg(settings);
        command.env("GOSSIP_LOCK", &args.name).env("GOSSIP_FENCE", fence.to_string());
    })?;
    Ok((supervisor, group != 0))
}

/// Returns when the command and all its descendants have exited.
pub(in crate::work) fn supervise(line: &[OsString]) -> io::Result<()> {
    let (policy, [settings]) = apply_settings(line)? else { return Err(io::Error::other("no settings")) };
    let settings: Settings = serde_json::from_slice(settings.as_encoded_bytes())?;
    monitor::supervise(async |mut monitor| {
        let Some((invocation, deadline)) = monitor.next_command().await else { return Ok(()) };
        let mut tree = ProcessTree::new(spawn(&settings, &invocation.command)?, policy);
        if let Some(exit) = monitor.watch(&mut tree, deadline).await {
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
    attributes.set_flags(PosixSpawnFlags::POSIX_SPAWN_SETPGROUP)?;
    attributes.set_pgroup(Pid::from_raw(settings.group))?;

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
