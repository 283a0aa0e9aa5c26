//! Kills what this process started, also when this process is killed, and removes its folder.
//!
//! A `sh` of its own process group reads from a pipe which processes there are. When the pipe closes, which the kernel sees to
//! however the writer ends, it kills those that are left. SIGKILL also ends a stopped process, which could not watch for
//! itself.

use std::fmt::Display;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Mutex;

use anyhow::{Context, Result};

const SCRIPT: &str = r#"
pids=" " folder=
while read -r verb pid; do
  case "$verb" in
    folder) folder=$pid ;;
    add) pids="$pids$pid " ;;
    del) pids="${pids%% "$pid" *} ${pids#* "$pid" }" ;;
  esac
done
for pid in $pids; do kill -KILL "$pid" 2>/dev/null; done
[ -z "$folder" ] || rm -rf -- "$folder" || { sleep 1; rm -rf -- "$folder"; }
"#;

/// The watching shell.
#[derive(Debug)]
pub struct Watchdog {
    child: Child,
    pipe: Mutex<Option<ChildStdin>>,
}

impl Watchdog {
    /// Starts it.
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
        Ok(Watchdog { child, pipe })
    }

    /// From now on this process dies with us.
    pub fn add(&self, pid: u32) {
        self.send("add", pid);
    }

    /// This process has ended; its number may be given to another.
    pub fn remove(&self, pid: u32) {
        self.send("del", pid);
    }

    /// This folder is of no use without us. One whose name the shell would read as another's stays.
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
    fn closing_the_pipe_kills_those_that_are_left_and_only_those() {
        let (mut gone, mut left, mut other) = (sleeper(), sleeper(), sleeper());
        let dog = Watchdog::start().unwrap();
        for child in [&left, &gone, &other] {
            dog.add(child.id());
        }
        dog.remove(gone.id());
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("a name with blanks");
        std::fs::create_dir(&data).unwrap();
        dog.remove_with_us(&data);
        for odd in ["a name with blanks\nand more", "a name with blanks "] {
            dog.remove_with_us(&folder.path().join(odd));
        }
        drop(dog);
        assert!(!data.exists() && folder.path().exists());
        let (other_folder, dog) = (folder.path().join("kept"), Watchdog::start().unwrap());
        std::fs::create_dir(&other_folder).unwrap();
        dog.remove_with_us(&folder.path().join("kept\nand more"));
        drop(dog);
        assert!(other_folder.exists(), "the beginning of a name is another folder's");
        use std::os::unix::process::ExitStatusExt;
        assert_eq!(left.wait().unwrap().signal(), Some(9));
        assert_eq!(other.wait().unwrap().signal(), Some(9));
        assert!(gone.try_wait().unwrap().is_none(), "a process that was taken back must live");
        gone.kill().unwrap();
        gone.wait().unwrap();
    }
}
