//! The port of `--listen`.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket};

use crate::system::exit::Exit;

/// After a fail-over, all workers connect at once. A connection beyond the backlog is retried only after a second.
/// The kernel caps this at `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;

/// The longest delay before the second attempt to listen, in milliseconds.
const MAX_RETRY_DELAY_MS: u64 = 100;

/// A port that is bound, but does not accept connections yet.
#[derive(Debug)]
pub(crate) struct Port {
    address: SocketAddr,
    socket: TcpSocket,
}

impl Port {
    pub(crate) fn bind(address: SocketAddr) -> Result<Port, Exit> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let bound = socket.and_then(|socket| {
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            Ok(Port { address, socket })
        });
        bound.map_err(|e| cannot_listen(address, &e))
    }

    /// Returns the listener and its address. If two processes start to listen on a port at the same moment,
    /// Linux may refuse both. So a refusal is retried once, after a random delay.
    pub(crate) async fn listen(self) -> Result<(TcpListener, SocketAddr), Exit> {
        let Port { address, socket } = self;
        let listener = match socket.listen(BACKLOG) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                let delay = RandomState::new().hash_one(address) % MAX_RETRY_DELAY_MS;
                tokio::time::sleep(Duration::from_millis(delay)).await;
                Port::bind(address)?.socket.listen(BACKLOG)
            }
            other => other,
        };
        let listening = listener.and_then(|listener| listener.local_addr().map(|serving| (listener, serving)));
        listening.map_err(|e| cannot_listen(address, &e))
    }
}

fn cannot_listen(address: SocketAddr, error: &io::Error) -> Exit {
    Exit::Config(format!("--listen: cannot listen on {address}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refused_listen_succeeds_only_if_the_other_listener_is_gone() {
        // Other tests use 127.0.0.1, and could take the port.
        let first = Port::bind("127.0.0.3:0".parse().unwrap()).unwrap();
        let address = first.socket.local_addr().unwrap();
        let [second, third] = [address; 2].map(|address| Port::bind(address).unwrap());
        let listening = first.listen().await.unwrap();
        assert!(matches!(second.listen().await, Err(Exit::Config(text)) if text.contains("cannot listen on")));
        let (retried, ()) = tokio::join!(biased; third.listen(), async { drop(listening) });
        assert_eq!(retried.unwrap().1, address);
    }
}
