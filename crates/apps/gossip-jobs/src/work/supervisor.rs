//! Starts a supervisor process, and cleans up if it is killed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_client::Client;
use gossip_ctl::failure::Failure;
use gossip_ctl::show::printable;
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};
use tokio::time::sleep;

use super::messages::{self, Receiver, Sender};
use super::process_tree::table::{self, Process};
use super::process_tree::{Policy, unkillable_warning};
use super::worker::warn;

/// The name in `ps`. It differs from `gossipctl`,
/// so that the supervisor survives `pkill gossipctl` and can kill the command.
const NAME: &str = "gossip-supervisor";

/// The grace of a command whose supervisor was killed, and the time between checks. It fits into the shortest lease.
const ORPHAN_GRACE: Duration = Duration::from_millis(100);

/// The soft and hard limits on open files that `gossipctl` started with. The first use raises the soft one, because
/// each supervisor needs a few files.
static FILE_LIMITS: LazyLock<Option<(rlim_t, rlim_t)>> = LazyLock::new(|| {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).ok()?;
    Some((soft, hard))
});

/// The running supervisors, and the children inherited from a shell that called `exec`. Any other child is an orphan of
/// a command whose supervisor was killed.
static KNOWN_CHILDREN: LazyLock<Mutex<BTreeSet<Pid>>> =
    LazyLock::new(|| Mutex::new(table::children().iter().map(|child| child.pid).collect()));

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

/// A supervisor's second argument, as JSON.
#[derive(Serialize, Deserialize)]
struct Settings {
    policy: Policy,
    file_limits: Option<(rlim_t, rlim_t)>,
}

/// Inside a supervisor: applies the settings at the start of `line`. Returns the policy and the remaining arguments.
pub(super) fn apply_settings(line: &[OsString]) -> io::Result<(Policy, &[OsString])> {
    let (settings, rest) = line.split_first().ok_or_else(|| io::Error::other("no settings"))?;
    let settings: Settings = serde_json::from_slice(settings.as_encoded_bytes())?;
    if let Some((soft, hard)) = settings.file_limits {
        setrlimit(Resource::RLIMIT_NOFILE, soft, hard)?;
    }
    Ok((settings.policy, rest))
}

#[derive(Debug)]
pub(super) struct Supervisor {
    pub(super) process: Child,
    pub(super) events: Receiver,
    pub(super) requests: Sender,
}

impl Supervisor {
    /// `kind` is the supervisor's first argument. `configure` may add further ones.
    pub(super) fn start(
        client: &Client,
        kind: &str,
        policy: Policy,
        configure: impl FnOnce(&mut Command),
    ) -> io::Result<Supervisor> {
        prctl::set_child_subreaper(true)?;
        let settings = serde_json::to_string(&Settings { policy, file_limits: *FILE_LIMITS })?;
        let (ours, theirs) = UnixStream::pair()?;
        let (events, requests) = messages::open(ours)?;
        // This path refers to the running binary, even if the file has been replaced or removed.
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).arg(kind).arg(settings).stdin(OwnedFd::from(theirs)).process_group(0);
        // Pass the endpoints on, so that `gossipctl` in a script uses the same cluster.
        command.env("GOSSIP_ENDPOINTS", client.endpoints().join(",")).env("GOSSIP_TENANT", &client.options().tenant);
        configure(&mut command);
        let mut known = known_children();
        let process = command.spawn()?;
        known.extend(process.id().map(|id| Pid::from_raw(id.cast_signed())));
        Ok(Supervisor { process, events, requests })
    }

    /// Waits for the supervisor to exit. If it was killed, this stops the command and its descendants.
    pub(super) async fn finish(self) -> io::Result<()> {
        let Supervisor { mut process, events, requests } = self;
        drop((events, requests));
        let pid = process.id().map(|id| Pid::from_raw(id.cast_signed()));
        let status = process.wait().await?;
        known_children().retain(|known| Some(*known) != pid);
        if !status.success() {
            stop_orphans().await;
        }
        Ok(())
    }
}

/// Whether a process of any command cannot be killed.
pub(super) fn has_unkillable_process() -> bool {
    table::descendants_except(&daemons()).iter().any(Process::is_unkillable)
}

/// Returns when the processes that have lost their supervisor have exited.
async fn stop_orphans() {
    let mut orphans = signal_orphans(&[Signal::SIGTERM, Signal::SIGCONT]);
    let mut has_warned = false;
    while !orphans.is_empty() {
        sleep(ORPHAN_GRACE).await;
        orphans = signal_orphans(&[Signal::SIGKILL]);
        if !has_warned && let Some(warning) = unkillable_warning(&orphans) {
            warn(&printable(&warning));
            has_warned = true;
        }
    }
}

/// Also reaps the orphans that have exited, and returns all that it found.
fn signal_orphans(signals: &[Signal]) -> Vec<Process> {
    let known = known_children();
    let orphans = table::descendants_except(&known.union(&daemons()).copied().collect());
    for orphan in &orphans {
        for &signal in signals {
            let _ = kill(orphan.pid, signal);
        }
        let _ = waitpid(orphan.pid, Some(WaitPidFlag::WNOHANG));
    }
    orphans
}

pub(super) fn failed(error: io::Error) -> Failure {
    Failure::Internal(format!("cannot run a command: {error}"))
}
