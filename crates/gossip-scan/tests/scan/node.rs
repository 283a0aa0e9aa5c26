//! A cluster of one node for tests.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// A single-node cluster that stops when it is dropped.
pub(crate) struct Node(Child, pub(crate) SocketAddr);

impl Node {
    pub(crate) fn start(folder: &Path) -> Self {
        let free = TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).expect("a port");
        let binary = Path::new(env!("CARGO_BIN_EXE_gossip-scan")).with_file_name("gossip-worker");
        let mut node = Command::new(&binary);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("GOSSIP_")) {
            node.env_remove(name);
        }
        node.args(["--id", "n1", "--listen", &free.to_string(), "--peers", &format!("n1={free}"), "--data"]);
        let child = node.arg(folder.join("node")).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let hint = "this test needs a node: cargo build --release -p gossip-worker";
        let node = Self(child.unwrap_or_else(|error| panic!("{}: {error}; {hint}", binary.display())), free);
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
