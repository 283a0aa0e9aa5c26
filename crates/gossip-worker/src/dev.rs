//! One node in a temporary folder, for trying things.

use std::io::Write;
use std::net::SocketAddr;

use gossip_common::DEFAULT_ENDPOINT;

use crate::config::{LogFormat, NodeArgs};
use crate::node::{self, Exit};
use crate::telemetry;

/// Runs the node until it is stopped, and then deletes its folder.
///
/// # Errors
/// [`Exit`].
pub fn run(listen: SocketAddr) -> Result<(), Exit> {
    let listen = free_port(listen)?;
    let folder = tempfile::Builder::new().prefix("gossip-dev-").tempdir();
    let folder = folder.map_err(|e| Exit::Config(format!("cannot create a temporary folder: {e}")))?;
    let data = folder.path().display().to_string();
    // Bypass clap, because the environment may have flags for a real node.
    let flags = NodeArgs::alone("dev", listen, folder.path());
    let settings = flags.settings().map_err(|e| Exit::Config(e.to_string()))?;
    telemetry::start_logs("warn", LogFormat::Text).map_err(|e| Exit::Config(e.to_string()))?;
    let mut greet = |serving| {
        let text = welcome(serving, &data);
        // A closed or blocked stdout must not stop the node.
        let write = move || drop(std::io::stdout().write_all(text.as_bytes()));
        let _ = std::thread::Builder::new().name("greeting".into()).spawn(write);
    };
    node::run_to_end(settings, &mut greet)
}

/// The cluster's id depends on the port, so it must be known before the start.
fn free_port(listen: SocketAddr) -> Result<SocketAddr, Exit> {
    let taken = |e: std::io::Error| Exit::Config(format!("--listen: cannot listen on {listen}: {e}"));
    std::net::TcpListener::bind(listen).and_then(|socket| socket.local_addr()).map_err(taken)
}

fn welcome(serving: SocketAddr, data: &str) -> String {
    // gossipctl needs no flag for its default endpoint.
    let export = match serving.to_string() {
        usual if usual == DEFAULT_ENDPOINT => String::new(),
        other => format!("  export GOSSIP_ENDPOINTS={other}\n"),
    };
    format!(
        "A node serves at {serving}; its data is in {data} until you press Ctrl-C.

In another terminal:
{export}  gossipctl status
  gossipctl run create demo
  gossipctl shard register demo a:..m b:m.. --start
  gossipctl claim demo --worker me --lease 30s
  gossipctl shard list demo
"
    )
}
