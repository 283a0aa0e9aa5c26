//! Starts a supervisor process, and cleans up if it is killed.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_client::Client;
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::time::sleep;

use super::messages::{self, Receiver, Sender};
use super::process_tree::children;
use crate::failure::Failure;

/// The name in `ps`. It differs from `gossipctl`, so that the supervisor survives `pkill gossipctl` and can kill the command.
const NAME: &str = "gossip-supervisor";

/// The running supervisors, and the children inherited from a shell that called `exec`. Any other child is an orphan of
/// a command whose supervisor was killed.
static KNOWN_CHILDREN: LazyLock<Mutex<BTreeSet<Pid>>> = LazyLock::new(|| Mutex::new(children().into_iter().collect()));

/// The daemons that successful commands have left running. They become our children when their supervisor exits.
static DAEMONS: Mutex<BTreeSet<Pid>> = Mutex::new(BTreeSet::new());

fn daemons() -> MutexGuard<'static, BTreeSet<Pid>> {
    DAEMONS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps these processes from being killed as orphans. Also reaps the earlier ones that have exited.
pub(super) fn adopt_daemons(ids: &[i32]) {
    let mut daemons = daemons();
    daemons.retain(|daemon| {
        !matches!(waitpid(*daemon, Some(WaitPidFlag::WNOHANG)), Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)))
    });
    daemons.extend(ids.iter().copied().map(Pid::from_raw));
}

fn known_children() -> MutexGuard<'static, BTreeSet<Pid>> {
    KNOWN_CHILDREN.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug)]
pub(super) struct Supervisor {
    pub(super) process: Child,
    pub(super) events: Receiver,
    pub(super) requests: Sender,
}

impl Supervisor {
    /// `configure` adds the arguments that select the kind of supervisor.
    pub(super) fn start(client: &Client, configure: impl FnOnce(&mut Command)) -> io::Result<Supervisor> {
        prctl::set_child_subreaper(true)?;
        let (ours, theirs) = UnixStream::pair()?;
        let (events, requests) = messages::open(ours)?;
        // This path refers to the running binary, even if the file has been replaced or removed.
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).stdin(OwnedFd::from(theirs)).process_group(0);
        // Pass the endpoints on, so that `gossipctl` in a script uses the same cluster.
        command.env("GOSSIP_ENDPOINTS", client.endpoints().join(",")).env("GOSSIP_TENANT", &client.options().tenant);
        configure(&mut command);
        let mut known = known_children();
        let process = command.spawn()?;
        known.extend(process.id().map(|id| Pid::from_raw(id.cast_signed())));
        Ok(Supervisor { process, events, requests })
    }

    /// Waits for the supervisor to exit. If it was killed, this kills the command and its descendants.
    pub(super) async fn finish(self) -> io::Result<()> {
        let Supervisor { mut process, events, requests } = self;
        drop((events, requests));
        let pid = process.id().map(|id| Pid::from_raw(id.cast_signed()));
        let status = process.wait().await?;
        known_children().retain(|known| Some(*known) != pid);
        while !status.success() && kill_orphans() {
            sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }
}

/// Kills orphaned child processes, and returns whether there were any. Their own children then become orphans.
fn kill_orphans() -> bool {
    let known = known_children();
    let mut has_killed = false;
    for orphan in children().into_iter().filter(|child| !known.contains(child) && !daemons().contains(child)) {
        has_killed |= kill(orphan, Signal::SIGKILL).is_ok();
        let _ = waitpid(orphan, Some(WaitPidFlag::WNOHANG));
    }
    has_killed
}

pub(super) fn failed(error: io::Error) -> Failure {
    Failure::Internal(format!("cannot run a command: {error}"))
}
