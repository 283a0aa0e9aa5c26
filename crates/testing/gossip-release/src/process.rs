//! Runs other programs, and reads their exit codes and result files.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use gossip_check::judge::Validity;
use serde::de::DeserializeOwned;
use tokio::signal::unix::{SignalKind, signal};

/// Variables that would make a part test binaries that were not built from this commit.
const BINARY_OVERRIDES: [&str; 4] = ["BIN", "GOSSIP_BIN_DIR", "GOSSIP_VERIFY_WORKER", "GOSSIP_WORKER"];

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// A program's exit code, or `None` if a signal killed it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Exit(pub(crate) Option<i32>);

impl Exit {
    /// The verdict for this exit code. Bad arguments and crashes map to an unknown verdict.
    pub(crate) fn status(self) -> Validity {
        match self.0 {
            Some(0) => Validity::True,
            Some(1) => Validity::False,
            _ => Validity::Unknown,
        }
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(code) => write!(f, "exit {code}"),
            None => f.write_str("killed by a signal"),
        }
    }
}

/// A command without standard input, and without the variables that select other binaries.
pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null());
    for name in BINARY_OVERRIDES {
        command.env_remove(name);
    }
    command
}

/// Runs the command to completion, and copies its output to both `log` and stdout.
pub(crate) fn run_logged(mut command: Command, log: &Path) -> Result<Exit> {
    let mut file = create(log)?;
    let (mut reader, writer) = io::pipe()?;
    let child = command.stdout(writer.try_clone()?).stderr(writer).spawn();
    let mut child = child.with_context(|| format!("starting {}", command.get_program().display()))?;
    // The command holds the pipe's write end open.
    drop(command);

    let mut buffer = [0; 8192];
    loop {
        match reader.read(&mut buffer) {
            Ok(0) => break,
            Ok(length) => {
                // A full disk or a closed terminal must not block the program: its verdict is not in the log.
                let _ = file.write_all(&buffer[..length]);
                let _ = io::stdout().write_all(&buffer[..length]);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Exit(child.wait()?.code()))
}

/// Like [`run_logged`], but prints nothing, because other commands run at the same time.
pub(crate) fn run_quietly(mut command: Command, log: &Path) -> Result<Exit> {
    let file = create(log)?;
    let status = command.stdout(file.try_clone()?).stderr(file).status();
    Ok(Exit(status.with_context(|| format!("starting {}", command.get_program().display()))?.code()))
}

/// The output of a command that succeeds: stdout, then stderr.
pub(crate) fn output(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

pub(crate) fn create(path: &Path) -> Result<File> {
    File::create(path).with_context(|| format!("writing {}", path.display()))
}

/// Replaces the file atomically, so that a killed run leaves whole files.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    let new = path.with_extension("new");
    fs::write(&new, text).and_then(|()| fs::rename(&new, path)).with_context(|| format!("writing {}", path.display()))
}

pub(crate) fn create_folder(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("creating {}", path.display()))
}

/// Removes a file or folder of an earlier run, so that it cannot be mistaken for a new result.
pub(crate) fn remove(path: &Path) -> Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("removing {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// The absolute path of `name` in `folder`, cleared of anything left by an earlier run.
pub(crate) fn new_path(folder: &Path, name: &str) -> Result<PathBuf> {
    let path = std::path::absolute(folder.join(name))?;
    remove(&path)?;
    Ok(path)
}

/// Copies a run's folder.
pub(crate) fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    remove(to)?;
    let copied = output(command("cp").args(["-r", "--"]).arg(from).arg(to));
    copied.map(drop).with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

/// Reads a result file.
pub(crate) fn read_result<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let context = || format!("no result in {}", path.display());
    serde_json::from_slice(&fs::read(path).with_context(context)?).with_context(context)
}

/// From now on SIGINT, SIGTERM and SIGHUP only set [`is_interrupted`], so the running program's result is still
/// recorded.
pub(crate) fn catch_signals() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
    let is_under_nohup = gossip_common::signals::is_ignored(SignalKind::hangup().as_raw_value());
    if !is_under_nohup {
        kinds.push(SignalKind::hangup());
    }

    for kind in kinds {
        let _context = runtime.enter();
        let mut signals = signal(kind)?;
        runtime.spawn(async move {
            signals.recv().await;
            INTERRUPTED.store(true, Ordering::Relaxed);
        });
    }
    std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    Ok(())
}

pub(crate) fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}
