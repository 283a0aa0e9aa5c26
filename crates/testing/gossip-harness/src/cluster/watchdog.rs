//! Kills the child processes and removes the temporary folder, even if the harness is killed.
//!
//! A shell in its own process group reads process ids from a pipe.
//! The kernel closes the pipe when the harness exits, and the shell then sends SIGKILL to the remaining processes.
//! That also ends a paused process, which could not notice the exit itself.
//!
//! A faulty `gossipctl` may leave commands behind, in sessions of their own. An inherited variable identifies them.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};
use gossip_testkit::rng::fresh_seed;

const MARK: &str = "GOSSIP_VERIFY_WATCHDOG";

const SCRIPT: &str = r#"
pids=" " folder= mark=
while read -r verb pid; do
  case "$verb" in
    folder) folder=$pid ;;
    mark) mark=$pid ;;
    add) pids="$pids$pid " ;;
    del) pids="${pids%% "$pid" *} ${pids#* "$pid" }" ;;
  esac
done
for pid in $pids; do kill -KILL "$pid" 2>/dev/null; done
# A marked process may start another one before it is killed.
[ -z "$mark" ] || for _ in 1 2 3 4 5; do
  pids=$(grep -lsxzF -- "$mark" /proc/[0-9]*/environ | cut -d/ -f3)
  [ -n "$pids" ] || break
  kill -KILL $pids 2>/dev/null
done
[ -z "$folder" ] || rm -rf -- "$folder" || { sleep 1; rm -rf -- "$folder"; }
"#;

/// The watchdog's shell.
#[derive(Debug)]
pub struct Watchdog {
    child: Child,
    pipe: Mutex<Option<ChildStdin>>,
    processes: Mutex<BTreeSet<u32>>,
}

impl Watchdog {
    /// Starts the watchdog.
    ///
    /// # Errors
    /// When there is no `sh`.
    pub fn start() -> Result<Watchdog> {
        let mut child = Command::new("sh")
            .args(["-c", SCRIPT])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A Ctrl-C at the terminal goes to the foreground group only.
            .process_group(0)
            .spawn()
            .context("starting the watchdog (sh)")?;
        let pipe = Mutex::new(child.stdin.take());
        Ok(Watchdog { child, pipe, processes: Mutex::default() })
    }

    /// The ids of the registered processes.
    pub fn processes(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a process to be killed when the harness exits.
    pub fn add(&self, pid: u32) {
        self.processes().insert(pid);
        self.send("add", pid);
    }

    /// Unregisters a process that has exited, because its id may be reused.
    pub fn remove(&self, pid: u32) {
        self.processes().remove(&pid);
        self.send("del", pid);
    }

    /// Returns an environment variable. All processes that have it are killed with the registered ones. Call it once.
    pub fn mark(&self) -> (&'static str, PathBuf) {
        let value = format!("{}-{}", self.child.id(), fresh_seed());
        self.send("mark", format_args!("{MARK}={value}"));
        (MARK, value.into())
    }

    /// Registers a folder to be removed when the harness exits. A name that the shell would misread is ignored.
    pub fn remove_with_us(&self, folder: &Path) {
        if let Some(name) = folder.to_str().filter(|name| !name.contains('\n') && name.trim() == *name) {
            self.send("folder", name);
        }
    }

    fn send(&self, verb: &str, what: impl Display) {
        let mut pipe = self.pipe.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if let Some(pipe) = pipe.as_mut() {
            // If the watchdog is gone, our own `Drop` still kills the processes.
            let _ = writeln!(pipe, "{verb} {what}");
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.pipe.get_mut().unwrap_or_else(|poisoned| poisoned.into_inner()).take();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sleeper() -> Child {
        Command::new("sleep").arg("600").spawn().unwrap()
    }

    #[test]
    fn a_watchdog_kills_only_the_processes_with_its_own_mark() {
        let marked_by = |watchdog: &Watchdog| {
            let mut command = Command::new("sleep");
            command.arg("30").envs([watchdog.mark()]).process_group(0).spawn().unwrap()
        };
        let first = Watchdog::start().unwrap();
        let second = Watchdog::start().unwrap();
        let mut of_first = marked_by(&first);
        let mut of_second = marked_by(&second);
        drop(first);
        assert!(!of_first.wait().unwrap().success());
        assert!(of_second.try_wait().unwrap().is_none());
        drop(second);
        assert!(!of_second.wait().unwrap().success());
    }

    #[test]
    fn closing_the_pipe_kills_only_registered_processes() {
        let mut gone = sleeper();
        let mut left = sleeper();
        let mut other = sleeper();
        let watchdog = Watchdog::start().unwrap();
        for child in [&left, &gone, &other] {
            watchdog.add(child.id());
        }
        watchdog.remove(gone.id());

        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("a name with blanks");
        std::fs::create_dir(&data).unwrap();
        watchdog.remove_with_us(&data);
        for odd in ["a name with blanks\nand more", "a name with blanks "] {
            watchdog.remove_with_us(&folder.path().join(odd));
        }
        drop(watchdog);
        assert!(!data.exists() && folder.path().exists());

        let other_folder = folder.path().join("kept");
        let watchdog = Watchdog::start().unwrap();
        std::fs::create_dir(&other_folder).unwrap();
        watchdog.remove_with_us(&folder.path().join("kept\nand more"));
        drop(watchdog);
        assert!(other_folder.exists(), "a folder matching only a prefix must be kept");

        use std::os::unix::process::ExitStatusExt;
        assert_eq!(left.wait().unwrap().signal(), Some(9));
        assert_eq!(other.wait().unwrap().signal(), Some(9));
        assert!(gone.try_wait().unwrap().is_none(), "an unregistered process must not be killed");
        gone.kill().unwrap();
        gone.wait().unwrap();
    }
}
