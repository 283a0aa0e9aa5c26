//! A node, and calls of `gossipctl` against it. The tests of `gossip-jobs` use this file too.

use gossip_programs::until;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The output and exit code of one invocation.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Ended {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|e| panic!("{e}: {self:?}"))
    }
}

pub(crate) fn gossipctl(endpoints: &str, line: &str) -> Ended {
    let mut command = gossip_programs::command("gossipctl");
    let output = command.env("GOSSIP_ENDPOINTS", endpoints).args(line.split_whitespace()).output().unwrap();
    Ended {
        code: output.status.code().expect("ended by a signal"),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

/// A node in a temporary folder, which is stopped when the test ends.
pub(crate) struct Node {
    pub(crate) process: gossip_programs::Node,
    _folder: TempDir,
}

impl Node {
    pub(crate) fn start() -> Node {
        let node = Node::with_flags(&[]);
        // A new cluster starts at level 0.
        until("the level has risen", || node.json("status")["nodes"][0]["level"] != json!(0));
        node
    }

    pub(crate) fn with_flags(flags: &[&str]) -> Node {
        let folder = tempfile::tempdir().unwrap();
        let node = Node { process: gossip_programs::Node::alone(folder.path(), flags), _folder: folder };
        until("it serves", || node.ctl("run list").code == 0);
        node
    }

    pub(crate) fn ctl(&self, line: &str) -> Ended {
        gossipctl(&self.process.address, line)
    }

    /// Runs a command that must succeed, and parses its output as JSON.
    pub(crate) fn json(&self, line: &str) -> Value {
        let ended = self.ctl(&format!("--json {line}"));
        assert_eq!(ended.code, 0, "{line}: {ended:?}");
        ended.json()
    }
}
