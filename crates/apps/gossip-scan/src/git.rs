//! Reads git repositories through git's plumbing commands, whose output does not depend on the user's configuration, and from
//! their pack files.

mod cache;
mod changes;
mod discover;
#[cfg(fuzzing)]
pub mod fuzz;
mod objects;
mod pack;
mod refs;
mod remote;
mod tree;

pub(crate) use changes::{Change, Renames, Target};
pub(crate) use discover::nested_repositories;
pub(crate) use objects::{Kind, Object};
pub use refs::{Pins, Selection};
pub use remote::Remote;

use objects::Objects;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Variables that git sets for a hook. They hold paths, and apply only to the repository that runs the hook.
const HOOK_PATHS: [&str; 4] = ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_OBJECT_DIRECTORY"];
/// Other variables that apply only to the repository that runs the hook.
const HOOK_OTHERS: [&str; 3] = ["GIT_ALTERNATE_OBJECT_DIRECTORIES", QUARANTINE, "GIT_COMMON_DIR"];
/// The variable that git sets while a pre-receive hook runs.
const QUARANTINE: &str = "GIT_QUARANTINE_PATH";

/// An open repository.
#[derive(Debug)]
pub(crate) struct Repository {
    git: Git,
    /// The git directory that all work trees of the repository share.
    pub(crate) common_dir: PathBuf,
    /// The opened folder's path within the work tree: empty, or with a trailing slash.
    pub(crate) prefix: Vec<u8>,
    pub(crate) has_work_tree: bool,
    objects: Objects,
}

/// A repository's paths. Opening a repository from these needs no git process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    git: Git,
    common_dir: PathBuf,
    prefix: Vec<u8>,
    has_work_tree: bool,
}

impl From<Layout> for Repository {
    fn from(Layout { git, common_dir, prefix, has_work_tree }: Layout) -> Self {
        Self { objects: Objects::new(git.clone(), common_dir.join("objects")), git, common_dir, prefix, has_work_tree }
    }
}

/// Runs commands in one git directory.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Git {
    dir: PathBuf,
    hook_variables: Vec<(&'static str, OsString)>,
}

impl Git {
    /// A command that reads only local objects.
    fn command(&self, args: &[&str]) -> Command {
        let mut command = command();
        command.envs(self.hook_variables.iter().cloned()).env("GIT_DIR", &self.dir).current_dir(&self.dir);
        // A partial clone must not fetch. Versions of git that ignore the first variable obey the second.
        command.env("GIT_NO_LAZY_FETCH", "1").env("GIT_ALLOW_PROTOCOL", "none");
        command.args(args);
        command
    }

    fn output(&self, args: &[&str]) -> io::Result<Vec<u8>> {
        run(&mut self.command(args), b"")
    }
}

impl Repository {
    /// Opens the repository that contains `folder`.
    pub(crate) fn open(folder: &Path) -> io::Result<Self> {
        let variables = hook_variables()?;
        if variables.is_empty() {
            return Self::locate(folder, Vec::new());
        }
        let current = std::env::current_dir()?;
        let hooked = Self::locate(&current, variables);
        if folder.canonicalize()? == current {
            return hooked;
        }
        let found = Self::locate(folder, Vec::new())?;
        Ok(match hooked {
            Ok(hooked) if hooked.git.dir == found.git.dir => Self { prefix: found.prefix, ..hooked },
            _ => found,
        })
    }

    fn locate(folder: &Path, hook_variables: Vec<(&'static str, OsString)>) -> io::Result<Self> {
        let mut command = command();
        command.envs(hook_variables.iter().cloned()).arg("-C").arg(folder);
        command.args(["rev-parse", "--path-format=absolute", "--git-dir", "--git-common-dir"]);
        let output = run(command.args(["--is-inside-work-tree", "--show-prefix"]), b"")?;
        let lines: Vec<&[u8]> = output.splitn(4, |byte| *byte == b'\n').collect();
        let [dir, common_dir, inside @ (b"true" | b"false"), prefix] = lines[..] else {
            return Err(unexpected(&output));
        };
        let git = Git { dir: OsStr::from_bytes(dir).into(), hook_variables };
        // A receive hook runs in the git directory with GIT_DIR=., which git then mistakes for a work tree.
        let has_work_tree = inside == b"true" && folder.canonicalize()? != git.dir;
        let prefix = prefix.strip_suffix(b"\n").unwrap_or(prefix).to_vec();
        Ok(Layout { git, common_dir: OsStr::from_bytes(common_dir).into(), prefix, has_work_tree }.into())
    }

    pub(crate) fn layout(&self) -> Layout {
        let Self { git, common_dir, prefix, has_work_tree, .. } = self;
        Layout {
            git: git.clone(),
            common_dir: common_dir.clone(),
            prefix: prefix.clone(),
            has_work_tree: *has_work_tree,
        }
    }

    pub(crate) fn objects(&self) -> &Objects {
        &self.objects
    }
}

/// The hook variables that are set, with absolute paths.
fn hook_variables() -> io::Result<Vec<(&'static str, OsString)>> {
    let mut variables = Vec::new();
    for name in HOOK_PATHS.into_iter().chain(HOOK_OTHERS) {
        let Some(value) = std::env::var_os(name).filter(|value| !value.is_empty()) else { continue };
        variables.push((name, if HOOK_PATHS.contains(&name) { hook_path(name, &value)?.into() } else { value }));
    }
    Ok(variables)
}

/// A hook may change to a subfolder, but its index file stays relative to the top folder. A missing index would count as empty.
fn hook_path(name: &str, value: &OsStr) -> io::Result<PathBuf> {
    let current = std::env::current_dir()?;
    let mut paths = current.ancestors().map(|folder| folder.join(value));
    Ok(paths.find(|path| name != "GIT_INDEX_FILE" || path.exists()).unwrap_or_else(|| current.join(value)))
}

/// A `git` command, without the settings that mask objects or select another repository.
fn command() -> Command {
    let mut command = Command::new("git");
    for name in HOOK_PATHS.into_iter().chain(HOOK_OTHERS).chain(["GIT_NAMESPACE", "GIT_SHALLOW_FILE"]) {
        command.env_remove(name);
    }
    command.env("GIT_NO_REPLACE_OBJECTS", "1").env("GIT_GRAFT_FILE", "").env("GIT_OPTIONAL_LOCKS", "0");
    command.env("GIT_FLUSH", "1").env("LC_ALL", "C");
    command.args(["--no-pager", "-c", "core.fsmonitor=false"]);
    command
}

/// Runs a command to completion and returns its output. A failure returns git's error message.
fn run(command: &mut Command, input: &[u8]) -> io::Result<Vec<u8>> {
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = piped.spawn().map_err(cannot_start)?;
    let stdin = child.stdin.take().filter(|_| !input.is_empty());
    let (written, output) = std::thread::scope(|scope| {
        let writer = stdin.map(|mut stdin| scope.spawn(move || stdin.write_all(input)));
        let output = child.wait_with_output();
        (writer.map_or(Ok(()), |writer| writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))), output)
    });
    let output = output?;
    let message = one_line(&output.stderr);
    // git only warns about a ref that it cannot read, and omits its commits.
    if !output.status.success() || message.contains("ignoring broken ref") || message.contains("with broken name") {
        return Err(io::Error::other(if message.is_empty() { format!("git: {}", output.status) } else { message }));
    }
    written.map(|()| output.stdout)
}

fn one_line(stderr: &[u8]) -> String {
    String::from_utf8_lossy(stderr).split_whitespace().collect::<Vec<_>>().join(" ")
}

fn cannot_start(error: io::Error) -> io::Error {
    io::Error::other(format!("cannot run git: {error}"))
}

fn unexpected(output: &[u8]) -> io::Error {
    let start = String::from_utf8_lossy(&output[..output.len().min(80)]);
    io::Error::new(io::ErrorKind::InvalidData, format!("unexpected output from git: {start:?}"))
}

/// Parses a full SHA-1 or SHA-256 object id.
fn object_id(text: &[u8]) -> io::Result<String> {
    if matches!(text.len(), 40 | 64) && text.iter().all(u8::is_ascii_hexdigit) {
        return Ok(String::from_utf8_lossy(text).into_owned());
    }
    Err(unexpected(text))
}

/// The records of an output, each of which ends with `terminator`.
fn records(output: &[u8], terminator: u8) -> impl Iterator<Item = &[u8]> {
    output.split(move |byte| *byte == terminator).filter(|record| !record.is_empty())
}
