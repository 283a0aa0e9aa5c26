//! Ports for the programs that tests start.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Below the ephemeral ports, which any socket may take while a node is down, and below those of the local tier.
const PORTS: Range<u16> = 10_000..20_000;
const BLOCK: u16 = 100;

/// The blocks of ports that this process has reserved, by binding the UDP port at the start of each.
struct Reserved {
    sockets: Vec<UdpSocket>,
    unused: Range<u16>,
}

/// A loopback address that no other test gets while this process runs.
///
/// # Panics
/// No port is left.
pub fn free_address() -> SocketAddr {
    static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { sockets: Vec::new(), unused: 0..0 });
    let loopback = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if let Some(port) = reserved.unused.find(|port| TcpListener::bind(loopback(*port)).is_ok()) {
            return loopback(port);
        }
        let reserve = |first| Some((first, UdpSocket::bind(loopback(first)).ok()?));
        let (first, socket) = PORTS.step_by(BLOCK.into()).find_map(reserve).expect("a block of ports is free");
        reserved.sockets.push(socket);
        reserved.unused = first..first + BLOCK;
    }
}
