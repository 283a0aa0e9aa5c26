//! Relays between the nodes of any service, so that a benchmark can cut or slow their links without privileges.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::link::{Link, Speed};

/// The connections that stop delivering data, without being closed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cut {
    /// Those that this process opens.
    pub(crate) from_process: Option<u32>,
    /// Those to this node, by its position.
    pub(crate) to_node: Option<usize>,
}

/// The addresses at which nodes reach each other: their own, or those of relays in `network`.
pub(crate) async fn peer_addresses(network: Option<&mut Network>, own: &[String]) -> Result<Vec<String>> {
    let Some(network) = network else { return Ok(own.to_vec()) };
    let mut relays = Vec::new();
    for address in own {
        relays.push(network.add(address).await?);
    }
    Ok(relays)
}

/// One relay for each node. Dropping it closes all connections.
#[derive(Debug, Default)]
pub(crate) struct Network {
    cut: watch::Sender<Cut>,
    speed: watch::Sender<Speed>,
    relays: JoinSet<()>,
}

impl Network {
    /// Adds the next node, and returns the address at which its peers must reach it.
    async fn add(&mut self, target: &str) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let (node, target, cut) = (self.relays.len(), target.to_owned(), self.cut.subscribe());
        let links = Arc::new([(); 2].map(|()| Link::new(self.speed.subscribe())));
        self.relays.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((caller, _)) = listener.accept().await {
                connections.spawn(relay(caller, node, target.clone(), Arc::clone(&links), cut.clone()));
            }
        });
        Ok(address)
    }

    /// Changes the speed of all links.
    pub(crate) fn slow(&self, speed: Speed) {
        self.speed.send_replace(speed);
    }

    /// Cuts existing and future connections. After the next call, only new ones work again.
    pub(crate) fn cut(&self, cut: Cut) {
        self.cut.send_replace(cut);
    }
}

async fn relay(
    mut caller: TcpStream,
    node: usize,
    target: String,
    links: Arc<[Link; 2]>,
    mut cut: watch::Receiver<Cut>,
) -> Result<()> {
    let ports = [caller.peer_addr()?.port(), caller.local_addr()?.port()];
    let mut callee = TcpStream::connect(target).await?;
    caller.set_nodelay(true).and(callee.set_nodelay(true))?;
    let applies = |cut: &Cut| cut.to_node == Some(node) || cut.from_process.is_some_and(|pid| owns(pid, ports));
    let (from_caller, to_caller) = caller.split();
    let (from_callee, to_callee) = callee.split();
    let carry =
        async { tokio::try_join!(links[0].carry(from_caller, to_callee), links[1].carry(from_callee, to_caller)) };
    tokio::select! {
        biased;
        _ = cut.wait_for(applies) => {}
        _ = carry => return Ok(()),
    }
    std::future::pending().await
}

/// Whether the process has the TCP socket with this local and remote port.
fn owns(pid: u32, ports: [u16; 2]) -> bool {
    let [local, remote] = ports.map(|port| format!(":{port:04X}"));
    let table = fs::read_to_string("/proc/net/tcp").unwrap_or_default();
    let socket = table.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, from, to, _, _, _, _, _, _, inode, ..] if from.ends_with(&local) && to.ends_with(&remote) => {
            Some(format!("socket:[{inode}]"))
        }
        _ => None,
    });
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let mut targets = files.filter_map(|file| fs::read_link(file.path()).ok());
    socket.is_some_and(|socket| targets.any(|target| target == Path::new(&socket)))
}
