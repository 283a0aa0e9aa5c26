//! A node as a child process.

use std::fs::{self, OpenOptions};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::ports::free_address;
use crate::programs::{command, isolated, path};
use crate::wait::{TEST_TIMEOUT, holds_in_time, until};

/// How many lines of each node's log a failed test prints.
const LOG_LINES_ON_FAILURE: usize = 12;

/// A `gossip-worker` process, which is killed when this value is dropped. Each method panics if it fails.
#[derive(Debug)]
pub struct Node {
    pub name: String,
    pub address: String,
    /// The limit on file descriptors from the next start on. By default it is inherited.
    pub max_files: Option<u32>,
    child: Option<Child>,
    args: Vec<String>,
    log: PathBuf,
}

impl Node {
    /// Starts a node without waiting for it. Its data goes to `folder/NAME`, and its log to `folder/NAME.log`.
    pub fn new(folder: &Path, name: &str, address: &str, flags: &[&str]) -> Node {
        let data = folder.join(name).display().to_string();
        let identity = ["--id", name, "--listen", address, "--data", &data];
        let mut node = Node {
            name: name.into(),
            address: address.into(),
            max_files: None,
            child: None,
            args: identity.iter().chain(flags).map(ToString::to_string).collect(),
            log: folder.join(format!("{name}.log")),
        };
        node.start();
        node
    }

    /// Starts a cluster whose only node is n1, and runs `gossipctl init`.
    pub fn alone(folder: &Path, flags: &[&str]) -> Node {
        let address = free_address();
        let peers = format!("n1={address}");
        let mut node = Node::new(folder, "n1", &address, &[&["--peers", &peers], flags].concat());
        until("the node listens", || {
            assert!(!node.has_ended(), "the node has exited\n{}", node.log());
            TcpStream::connect(&address).is_ok()
        });
        node.init();
        node
    }

    /// Runs `gossipctl init` for this node, which must not use TLS.
    pub fn init(&self) {
        let timeout = format!("--timeout={}s", TEST_TIMEOUT.as_secs());
        let output = command("gossipctl").args(["--endpoints", &self.address, &timeout, "init"]).output();
        let output = output.expect("gossipctl starts");
        assert!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stderr), self.log());
    }

    /// Starts a node that was stopped.
    pub fn start(&mut self) {
        self.start_with(&[]);
    }

    /// Restarts the node with additional flags.
    pub fn restart_with(&mut self, flags: &[String]) {
        self.signal(Signal::SIGTERM);
        self.ended();
        self.start_with(flags);
    }

    fn start_with(&mut self, flags: &[String]) {
        assert!(!self.is_started(), "{} is already running", self.name);
        let log = OpenOptions::new().create(true).append(true).open(&self.log).expect("the log opens");
        let mut command = self.command();
        command.args(&self.args).args(flags);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.child = Some(command.spawn().expect("the node starts"));
    }

    fn command(&self) -> Command {
        let program = path("gossip-worker");
        let Some(max_files) = self.max_files else { return isolated(program) };
        let mut shell = isolated("sh");
        shell.args(["-c", &format!("ulimit -n {max_files}; exec \"$0\" \"$@\"")]).arg(program);
        shell
    }

    /// Whether the test has started the node, and has not yet waited for its end.
    pub fn is_started(&self) -> bool {
        self.child.is_some()
    }

    pub fn has_ended(&mut self) -> bool {
        self.child.as_mut().is_none_or(|child| child.try_wait().expect("the node is a child").is_some())
    }

    fn pid(&self) -> Pid {
        let child = self.child.as_ref().expect("the node was started");
        Pid::from_raw(child.id().cast_signed())
    }

    pub fn signal(&self, signal: Signal) {
        kill(self.pid(), signal).expect("the node exists");
    }

    /// Sends SIGSTOP, and waits until it has taken effect.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
        let status = waitpid(self.pid(), Some(WaitPidFlag::WUNTRACED));
        assert_eq!(status, Ok(WaitStatus::Stopped(self.pid(), Signal::SIGSTOP)));
    }

    /// Waits until the node exits.
    pub fn ended(&mut self) -> ExitStatus {
        assert!(holds_in_time(|| self.has_ended()), "{} has not exited\n{}", self.name, self.log());
        let mut child = self.child.take().expect("the node was started");
        child.wait().expect("the node is a child")
    }

    pub fn kill(&mut self) {
        self.signal(Signal::SIGKILL);
        self.ended();
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Both calls fail only if the process is already gone.
            let _ = child.kill();
            let _ = child.wait();
        }
        // The log is in a temporary folder, which is about to be removed.
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            let last_lines = &lines[lines.len().saturating_sub(LOG_LINES_ON_FAILURE)..];
            eprintln!("the end of the log of {}:\n{}", self.name, last_lines.join("\n"));
        }
    }
}
