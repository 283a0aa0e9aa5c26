//! A TCP relay, which stands for a load balancer, a DNS name or a faulty link.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Forwards each connection to a target. Dropping the relay closes all of them.
#[derive(Debug)]
pub struct Relay {
    /// Where callers connect.
    pub address: String,
    state: watch::Sender<State>,
    _listener: JoinSet<()>,
}

#[derive(Debug, Default)]
struct State {
    target: Option<String>,
    connections: usize,
    holds_requests: bool,
    time_per_byte: Duration,
}

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Requests,
    Responses,
}

impl Relay {
    /// A relay that closes each connection until it gets a target.
    pub async fn without_target() -> Relay {
        let listener = TcpListener::bind("127.0.0.2:0").await.expect("a free port");
        let address = listener.local_addr().expect("a bound address").to_string();
        let state = watch::Sender::new(State::default());

        let mut task = JoinSet::new();
        task.spawn(accept(listener, state.clone()));
        Relay { address, state, _listener: task }
    }

    /// A relay to this address.
    pub async fn to(target: &str) -> Relay {
        let relay = Relay::without_target().await;
        relay.point_at(target);
        relay
    }

    /// Changes the target of new connections. Open ones stay where they are.
    pub fn point_at(&self, target: &str) {
        self.state.send_modify(|state| state.target = Some(target.into()));
    }

    /// Delays what callers send, until this is called with `false`. Responses still pass.
    pub fn hold_requests(&self, holds: bool) {
        self.state.send_modify(|state| state.holds_requests = holds);
    }

    /// Limits each direction of each connection.
    pub fn limit_rate(&self, bytes_per_second: u32) {
        self.state.send_modify(|state| state.time_per_byte = Duration::from_secs(1) / bytes_per_second);
    }

    /// The number of connections so far, including closed ones.
    pub fn connections(&self) -> usize {
        self.state.borrow().connections
    }

    /// Waits for the first connection.
    pub async fn until_connected(&self) {
        self.state.subscribe().wait_for(|state| state.connections > 0).await.expect("the relay has a sender");
    }
}

async fn accept(listener: TcpListener, state: watch::Sender<State>) {
    let mut connections = JoinSet::new();
    while let Ok((caller, _)) = listener.accept().await {
        let Some(target) = state.borrow().target.clone() else { continue };
        state.send_modify(|state| state.connections += 1);
        connections.spawn(connect(caller, target, state.subscribe()));
    }
}

async fn connect(mut caller: TcpStream, target: String, state: watch::Receiver<State>) -> io::Result<()> {
    let mut node = TcpStream::connect(target).await?;
    caller.set_nodelay(true)?;
    node.set_nodelay(true)?;

    let (from_caller, to_caller) = caller.split();
    let (from_node, to_node) = node.split();
    let requests = forward(from_caller, to_node, Direction::Requests, state.clone());
    let responses = forward(from_node, to_caller, Direction::Responses, state);
    tokio::try_join!(requests, responses).map(drop)
}

async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    direction: Direction,
    mut state: watch::Receiver<State>,
) -> io::Result<()> {
    let is_open = |state: &State| direction == Direction::Responses || !state.holds_requests;
    let mut buffer = vec![0; 16 << 10];
    while let count @ 1.. = from.read(&mut buffer).await? {
        let time_per_byte = state.wait_for(is_open).await.map_err(io::Error::other)?.time_per_byte;
        to.write_all(&buffer[..count]).await?;
        // Even a sleep of no length waits for the timer's next tick.
        if !time_per_byte.is_zero() {
            tokio::time::sleep(time_per_byte * count as u32).await;
        }
    }
    to.shutdown().await
}
