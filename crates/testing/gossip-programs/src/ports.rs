//! Loopback ports that stay reserved while their node is down.
//!
//! Nodes use only TCP. A process reserves a block of ports by binding the UDP port at its start, so concurrent tests,
//! local runs and benchmarks never select the same port.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Below the ephemeral ports, which any outgoing connection may take while a node is down.
const PORTS: Range<u16> = 10_000..32_000;
const BLOCK: u16 = 100;

/// The ports of this process.
#[derive(Default)]
struct Reserved {
    blocks: Vec<UdpSocket>,
    unused: VecDeque<u16>,
}

impl Reserved {
    fn lock() -> MutexGuard<'static, Reserved> {
        static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { blocks: Vec::new(), unused: VecDeque::new() });
        RESERVED.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&mut self) -> io::Result<u16> {
        loop {
            let Some(number) = self.unused.pop_front() else {
                self.add_block()?;
                continue;
            };
            if unless_in_use(TcpListener::bind(loopback(number)))?.is_some() {
                return Ok(number);
            }
        }
    }

    fn add_block(&mut self) -> io::Result<()> {
        let mut starts: Vec<u16> = PORTS.step_by(BLOCK.into()).collect();
        // Clients that an interrupted run left behind still call its ports, so each process starts at another block.
        let offset = std::process::id() as usize % starts.len();
        starts.rotate_left(offset);
        for start in starts {
            if let Some(socket) = unless_in_use(UdpSocket::bind(loopback(start)))? {
                self.blocks.push(socket);
                self.unused.extend(start..start + BLOCK);
                return Ok(());
            }
        }
        Err(io::Error::other(format!("no free loopback port between {} and {}", PORTS.start, PORTS.end)))
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

fn unless_in_use<S>(bound: io::Result<S>) -> io::Result<Option<S>> {
    match bound {
        Ok(socket) => Ok(Some(socket)),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
        Err(error) => Err(error),
    }
}

/// A port that is reserved until this value is dropped.
#[derive(Debug)]
pub struct Port(u16);

impl Port {
    /// Reserves a free port.
    ///
    /// # Errors
    /// No port is left, or no socket can be opened.
    pub fn take() -> io::Result<Port> {
        Reserved::lock().take().map(Port)
    }

    /// The port number.
    pub fn number(&self) -> u16 {
        self.0
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        Reserved::lock().unused.push_back(self.0);
    }
}

/// A loopback address that is reserved until this process ends.
///
/// # Panics
/// No port is left.
pub fn free_address() -> String {
    let number = Reserved::lock().take().expect("a loopback port is free");
    loopback(number).to_string()
}

/// Several addresses of [`free_address`].
pub fn free_addresses(count: usize) -> Vec<String> {
    (0..count).map(|_| free_address()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ports_are_distinct_and_can_be_bound() {
        let ports: Vec<Port> = (0..250).map(|_| Port::take().unwrap()).collect();
        let numbers: BTreeSet<u16> = ports.iter().map(Port::number).collect();
        assert_eq!(numbers.len(), 250);
        let mut other_process = Reserved::default();
        for &number in &numbers {
            assert!(!numbers.contains(&other_process.take().unwrap()), "a node that is down keeps its port");
            TcpListener::bind(loopback(number)).unwrap();
        }
    }

    #[test]
    fn a_port_with_a_listener_is_skipped() {
        let mut reserved = Reserved::default();
        let number = reserved.take().unwrap();
        let _listener = TcpListener::bind(loopback(number)).unwrap();
        reserved.unused.push_front(number);
        assert_ne!(reserved.take().unwrap(), number);
    }
}
