//! `gossip-worker dev`: a single node that needs no set-up, for experiments.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;

use gossip_common::DEFAULT_ENDPOINT;

use crate::config::{HttpListen, LogFormat, NodeArgs};
use crate::network::address::{is_loopback, reachable};
use crate::node::{self, Exit};
use crate::telemetry;

/// Runs the node until it is stopped. Without `data`, it uses a temporary folder and deletes it at the end.
///
/// # Errors
/// The node could not start, or failed.
pub fn run(listen: SocketAddr, http_listen: SocketAddr, data: Option<&Path>, insecure: bool) -> Result<(), Exit> {
    for (flag, address) in [("--listen", listen), ("--http-listen", http_listen)] {
        if !insecure && !is_loopback(address) {
            let remedy = "use a loopback address, or pass --insecure to give every caller full access";
            return Err(Exit::Config(format!("{flag}: other machines can reach {address}: {remedy}")));
        }
    }

    // The cluster id depends on the port, so port 0 must be resolved before the node starts. The socket stays open
    // until the status page has its own port.
    let (reservation, listen) = bind(listen).map_err(|e| cannot_listen("--listen", listen, &e))?;
    let (http_socket, http_address) = bind(http_listen)
        .or_else(|_| bind(SocketAddr::new(http_listen.ip(), 0)))
        .map_err(|e| cannot_listen("--http-listen", http_listen, &e))?;
    drop(reservation);

    let temporary;
    let (folder, lifetime) = match data {
        Some(folder) => (folder, ""),
        None => {
            let created = tempfile::Builder::new().prefix("gossip-dev-").tempdir();
            temporary = created.map_err(|e| Exit::Config(format!("cannot create a temporary folder: {e}")))?;
            (temporary.path(), " until you press Ctrl-C. To keep it, use --data DIR")
        }
    };
    let data = format!("{}{lifetime}", folder.display());

    // Bypass clap, because the environment may contain settings for a real node.
    let mut flags = NodeArgs::alone("dev", listen, folder);
    flags.auth.insecure = insecure;
    let mut settings = flags.settings().map_err(|e| Exit::Config(e.to_string()))?;
    settings.is_dev = true;
    settings.auth.restrict_to_owner();
    settings.http = Some(HttpListen::Socket(Arc::new(http_socket)));
    telemetry::start_logs("warn", LogFormat::Text).map_err(|e| Exit::Config(e.to_string()))?;

    let mut greet = |serving| {
        let text = welcome(serving, reachable(http_address), &data);
        // A closed or blocked stdout must not stop the node.
        let write = move || drop(io::stdout().write_all(text.as_bytes()));
        let _ = std::thread::Builder::new().name("greeting".into()).spawn(write);
    };
    node::run_to_end(settings, &mut greet)
}

fn bind(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let socket = TcpListener::bind(address)?;
    let bound = socket.local_addr()?;
    Ok((socket, bound))
}

fn cannot_listen(flag: &str, address: SocketAddr, error: &io::Error) -> Exit {
    Exit::Config(format!("{flag}: cannot listen on {address}: {error}"))
}

fn welcome(serving: SocketAddr, status_page: SocketAddr, data: &str) -> String {
    // gossipctl needs no flag for its default endpoint.
    let export = match serving.to_string() {
        endpoint if endpoint == DEFAULT_ENDPOINT => String::new(),
        endpoint => format!("  export GOSSIP_ENDPOINTS={endpoint}\n"),
    };

    // gossipctl is installed beside this program, which may not be on `PATH`.
    let gossipctl = match gossip_flags::invocation("gossip-worker").rsplit_once("/gossip-worker") {
        Some((folder, closing_quote @ ("" | "'" | "\""))) => format!("{folder}/gossipctl{closing_quote}"),
        _ => "gossipctl".into(),
    };

    format!(
        "A node serves at {serving}; its data is in {data}.
The status page is at http://{status_page}/

In another terminal, run a command for each item of a job:
{export}  {gossipctl} run create demo --ids 1..21
  {gossipctl} work demo -j 4 -- echo item {{}}
  {gossipctl} run progress demo
"
    )
}
