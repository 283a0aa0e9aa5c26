//! Runs one script in any mode, with a tenant and a folder of its own.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;

use nix::unistd::Pid;
use serde_json::Value;

use crate::fixture::{Fixture, expect_exit, until};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Job,
    Persistent,
    Shard,
    Pool,
    Lock,
}

pub(super) const MODES: [Mode; 5] = [Mode::Job, Mode::Persistent, Mode::Shard, Mode::Pool, Mode::Lock];

/// The name of the command's file.
pub(super) const SCRIPT: &str = "nightly.sh";

pub(super) struct Case<'a> {
    pub(super) mode: Mode,
    fixture: &'a Fixture,
    name: String,
}

/// Runs `test` in each mode with each named script. A failure names both, as its thread.
pub(super) fn for_each(modes: &[Mode], scripts: &[(&str, &str)], test: impl Fn(&Case<'_>) + Sync) {
    let fixture = Fixture::empty();
    for (kind, script) in scripts {
        thread::scope(|scope| {
            for &mode in modes {
                let case = Case { mode, fixture: &fixture, name: format!("{mode:?}-{kind}").to_lowercase() };
                case.prepare(script);
                let test = &test;
                thread::Builder::new().name(case.name.clone()).spawn_scoped(scope, move || test(&case)).unwrap();
            }
        });
    }
}

impl Case<'_> {
    fn prepare(&self, script: &str) {
        fs::create_dir(self.path("")).unwrap();
        self.write(SCRIPT, script);
        let create = match self.mode {
            Mode::Job | Mode::Persistent => "gossipctl run create r --ids 0..1",
            Mode::Shard => "gossipctl run create r && gossipctl shard register r a:.. --start",
            Mode::Pool => "echo a | gossipctl run create r --pool --lines -",
            Mode::Lock => return,
        };
        expect_exit(0, self.shell(create).output());
    }

    pub(super) fn shell(&self, script: &str) -> Command {
        let mut command = self.fixture.shell(script);
        command.current_dir(self.path("")).env("GOSSIP_TENANT", &self.name);
        command
    }

    pub(super) fn command_line(&self, flags: &str) -> String {
        let subcommand = match self.mode {
            Mode::Lock => "lock l",
            Mode::Persistent => "work r --persistent",
            Mode::Job | Mode::Shard | Mode::Pool => "work r",
        };
        format!("gossipctl {subcommand} {flags} -- bash {SCRIPT}")
    }

    pub(super) fn start(&self, flags: &str) -> Running {
        self.spawn(&self.command_line(flags))
    }

    /// Its stderr goes to the file `log`.
    pub(super) fn spawn(&self, line: &str) -> Running {
        let log = File::create(self.path("log")).unwrap();
        Running(self.shell(&format!("exec {line}")).stdin(Stdio::piped()).stderr(log).spawn().unwrap())
    }

    pub(super) fn is_leased(&self) -> bool {
        let run = if self.mode == Mode::Lock { "@locks" } else { "r" };
        let listing = self.fixture.node.json(&format!("--tenant {} shard list {run}", self.name));
        listing["shards"][0]["lease"] != Value::Null
    }

    /// Returns once another holder has got the lease.
    pub(super) fn take_over(&self) {
        let take = if self.mode == Mode::Lock { "lock l --wait 1m -- true" } else { "claim r --worker next --wait 1m" };
        expect_exit(0, self.shell(&format!("gossipctl {take}")).output());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.fixture.folder.path().join(&self.name).join(name)
    }

    pub(super) fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).unwrap();
    }

    pub(super) fn file(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    pub(super) fn wait_for(&self, name: &str, text: &str) {
        until(&format!("{name} has {text:?}"), || self.file(name).contains(text));
    }

    /// Waits for the first process id in a file.
    pub(super) fn pid(&self, name: &str) -> Pid {
        self.wait_for(name, "\n");
        Pid::from_raw(self.file(name).lines().next().unwrap().parse().unwrap())
    }
}

/// A process that is killed when its test ends.
pub(super) struct Running(pub(super) Child);

impl Running {
    pub(super) fn exit_code(&mut self) -> Option<i32> {
        until("the process exits", || self.0.try_wait().unwrap().is_some());
        self.0.wait().unwrap().code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
