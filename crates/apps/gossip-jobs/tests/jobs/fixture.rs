//! A node and a directory in which shell scripts run as workers.

use std::ffi::OsStr;
use std::fs;
use std::process::{Child, Command, Output, Stdio};

pub(super) use gossip_programs::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::Node;

/// A node and a working directory for one test. The run is always named `r`.
pub(super) struct Fixture {
    pub(super) node: Node,
    pub(super) folder: TempDir,
}

impl Fixture {
    pub(super) fn empty() -> Fixture {
        Fixture { node: Node::start(), folder: tempfile::tempdir().unwrap() }
    }

    pub(super) fn with_shards(shards: &str) -> Fixture {
        let fixture = Fixture::empty();
        fixture.node.json("run create r");
        fixture.node.json(&format!("shard register r {shards} --start"));
        fixture
    }

    pub(super) fn with_job(flags: &str) -> Fixture {
        let fixture = Fixture::empty();
        fixture.node.json(&format!("run create r {flags}"));
        fixture
    }

    /// `gossipctl ARGUMENTS`, in the directory.
    pub(super) fn command(&self, arguments: &str) -> Command {
        self.program(gossip_programs::path("gossipctl"), arguments.split_whitespace())
    }

    /// `sh -c SCRIPT`, in the directory.
    pub(super) fn shell(&self, script: &str) -> Command {
        self.program("sh", ["-c", script])
    }

    fn program<'a>(&self, program: impl AsRef<OsStr>, arguments: impl IntoIterator<Item = &'a str>) -> Command {
        let gossipctl = gossip_programs::path("gossipctl");
        let path = format!("{}:{}", gossipctl.parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut command = gossip_programs::isolated(program);
        command.args(arguments).current_dir(self.folder.path());
        command.env("GOSSIP_ENDPOINTS", &self.node.process.address).env("PATH", path);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// `gossipctl work r FLAGS -- sh -c SCRIPT sh`. A job's item is `$1`.
    pub(super) fn worker(&self, flags: &str, script: &str) -> Command {
        let mut command = self.command(&format!("work r {flags} -- sh -c"));
        command.args([script, "sh"]);
        command
    }

    pub(super) fn file(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).unwrap_or_default()
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.folder.path().join(name), content).unwrap();
    }

    /// Waits until a script has written `count` process ids to `pids`.
    pub(super) fn pids(&self, count: usize) -> Vec<Pid> {
        let read =
            || -> Vec<_> { self.file("pids").lines().filter_map(|pid| pid.parse().ok()).map(Pid::from_raw).collect() };
        until("the script runs", || read().len() == count);
        read()
    }

    pub(super) fn shard(&self, name: &str) -> serde_json::Value {
        self.node.json(&format!("shard get r {name}"))
    }
}

pub(super) fn runs(pid: Pid) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    // An exited process stays in the table until its parent reaps it.
    !status.is_empty() && !status.contains("State:\tZ")
}

pub(super) fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().cast_signed()), signal).unwrap();
}

pub(super) fn sorted_numbers(text: &str) -> Vec<u32> {
    let mut numbers: Vec<u32> = text.lines().map(|line| line.parse().unwrap()).collect();
    numbers.sort_unstable();
    numbers
}

pub(super) fn texts(output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

/// Checks the exit code, and returns stdout and stderr.
#[track_caller]
pub(super) fn expect_exit(code: i32, output: std::io::Result<Output>) -> (String, String) {
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(code), "{:?}", texts(&output));
    texts(&output)
}

/// Three processes that ignore signals: the shell, its child, and one that left its process group.
pub(super) const STUBBORN: &str = "trap '' TERM INT HUP QUIT; echo $$ >> pids; sleep 600 & echo $! >> pids
    setsid sh -c 'echo $$ >> pids; exec sleep 600' & wait; wait; wait; sleep 600";
