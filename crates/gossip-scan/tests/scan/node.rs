//! A cluster of one node for tests.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// A single-node cluster that stops when it is dropped.
pub(crate) struct Node(Child, pub(crate) SocketAddr);

impl Node {
    pub(crate) fn start(folder: &Path) -> Self {
        let mut node = Command::new(gossip_programs::path("gossip-worker"));
        let free = gossip_programs::free_address();
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("GOSSIP_")) {
            node.env_remove(name);
        }
        node.args(["--id", "n1", "--listen", &free.to_string(), "--peers", &format!("n1={free}"), "--data"]);
        let child = node.arg(folder.join("node")).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let node = Self(child.expect("the node starts"), free);
        let start = Instant::now();
        while TcpStream::connect(free).is_err() {
            assert!(start.elapsed() < Duration::from_secs(60), "the node does not serve");
            std::thread::sleep(Duration::from_millis(20));
        }
        node
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.0.kill().expect("a child");
        self.0.wait().expect("a child");
    }
}
