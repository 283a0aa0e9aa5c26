//! Loopback ports that stay reserved while a node is down.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use anyhow::{Result, bail};

use crate::rng::{Stream, fresh_seed};

/// Below the ephemeral range, so that no outgoing connection can occupy a stopped node's port.
const RANGE: (u64, u64) = (20_000, 31_999);

/// A port that other runs on this machine cannot use until this value is dropped.
#[derive(Debug)]
pub struct Port {
    number: u16,
    /// Nodes use only TCP. Binding the same UDP port stops other runs from picking the same port number.
    _taken: UdpSocket,
}

impl Port {
    /// Reserves a free port.
    ///
    /// # Errors
    /// No free port was found in a hundred attempts.
    pub fn take() -> Result<Port> {
        let mut draw = Stream::new(fresh_seed(), "ports");
        let mut last = None;
        for _ in 0..100 {
            let number = draw.between(RANGE.0, RANGE.1) as u16;
            let taken = UdpSocket::bind((Ipv4Addr::LOCALHOST, number));
            match taken.and_then(|taken| TcpListener::bind((Ipv4Addr::LOCALHOST, number)).map(|_| taken)) {
                Ok(taken) => return Ok(Port { number, _taken: taken }),
                Err(error) => last = Some(error),
            }
        }
        let why = last.map_or_else(String::new, |error| format!(": {error}"));
        bail!("no free loopback port between {} and {}{why}", RANGE.0, RANGE.1)
    }

    /// The port number.
    pub fn number(&self) -> u16 {
        self.number
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ports_are_distinct_and_can_be_bound() {
        let ports: Vec<Port> = (0..20).map(|_| Port::take().unwrap()).collect();
        let numbers: BTreeSet<u16> = ports.iter().map(Port::number).collect();
        assert_eq!(numbers.len(), 20);
        let other_run = |number: &u16| UdpSocket::bind((Ipv4Addr::LOCALHOST, *number));
        assert!(numbers.iter().all(|number| other_run(number).is_err()), "a node that is down keeps its port");
        for number in numbers {
            // A process that another test has just forked may hold our probing socket until it calls exec.
            while TcpListener::bind((Ipv4Addr::LOCALHOST, number)).is_err() {
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
        }
    }
}
