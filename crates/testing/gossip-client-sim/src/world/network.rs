//! Decides when each packet arrives. turmoil holds all packets, because its own faults are symmetric or lose data.
//! TCP retransmits, so a link that is cut delays its data instead.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

use gossip_testkit::schedule::{ClientFault, LinkFault};
use turmoil::{Protocol, Segment, Sim};

use super::hosts::Host;
use super::time::{Millis, is_paused, now};

thread_local! {
    pub(crate) static LINK_FAULTS: RefCell<LinkFaults> = RefCell::default();
}

/// The active faults of links.
#[derive(Debug, Default)]
pub(crate) struct LinkFaults {
    /// By sender and receiver.
    pub(crate) peers: BTreeMap<(usize, usize), LinkFault>,
    /// The bytes per second of every link between nodes.
    pub(crate) bandwidth: Option<u64>,
    /// The bytes per second from the operator to all nodes together.
    pub(crate) operator_bandwidth: Option<u64>,
    /// By node.
    pub(crate) clients: BTreeMap<usize, ClientFault>,
    /// The nodes whose clients may get no connection.
    pub(crate) flooded: BTreeSet<usize>,
    /// The workers that reach no node.
    pub(crate) isolated: BTreeSet<usize>,
}

impl LinkFaults {
    pub(crate) fn between(&self, from: Host, to: Host) -> Option<LinkFault> {
        let is_silent = |host| match host {
            Host::Node(node) => is_paused(node),
            Host::Worker(worker) => self.isolated.contains(&worker),
            Host::Operator => false,
        };
        if is_silent(from) || is_silent(to) {
            return Some(LinkFault::Drop);
        }
        match (from, to) {
            (Host::Node(from), Host::Node(to)) => {
                let narrow = self.bandwidth.map(|bytes_per_second| LinkFault::Throttle { bytes_per_second });
                self.peers.get(&(from, to)).copied().or(narrow)
            }
            (Host::Node(node), _) => match *self.clients.get(&node)? {
                ClientFault::LoseAnswers | ClientFault::Hang => Some(LinkFault::Drop),
                ClientFault::DelayAnswers { millis } => Some(LinkFault::Delay { millis }),
                ClientFault::Duplicate => None,
            },
            (Host::Operator, _) if self.operator_bandwidth.is_some() => {
                self.operator_bandwidth.map(|bytes_per_second| LinkFault::Throttle { bytes_per_second })
            }
            (_, Host::Node(node)) => (self.clients.get(&node) == Some(&ClientFault::Hang)).then_some(LinkFault::Drop),
            _ => None,
        }
    }
}

/// One direction between two hosts.
#[derive(Debug, Default)]
struct Link {
    fault: Option<LinkFault>,
    /// When each packet that is under way arrives, in microseconds.
    arrivals: VecDeque<u64>,
    /// The number of packets that this step has visited and left under way.
    visited: usize,
}

impl Link {
    /// Returns the time of the packet's arrival.
    fn send(&mut self, now: u64, bytes: usize) -> u64 {
        let previous = self.arrivals.back().map_or(now, |arrival| now.max(*arrival));
        let arrival = match self.fault {
            Some(LinkFault::Delay { millis }) => previous.max(now + millis * 1_000),
            Some(LinkFault::Throttle { bytes_per_second }) => previous + bytes as u64 * 1_000_000 / bytes_per_second,
            _ => previous,
        };
        self.arrivals.push_back(arrival);
        arrival
    }

    fn set_fault(&mut self, fault: Option<LinkFault>) {
        // Like the proxies of a local run, a repaired link delivers its backlog at once. So does one whose next fault
        // begins in the same step.
        if self.fault != fault {
            self.arrivals.iter_mut().for_each(|arrival| *arrival = 0);
        }
        self.fault = fault;
    }

    fn is_cut(&self) -> bool {
        matches!(self.fault, Some(LinkFault::Drop | LinkFault::Tear { .. }))
    }
}

#[derive(Debug)]
pub(crate) struct Network {
    hosts: BTreeMap<IpAddr, Host>,
    links: BTreeMap<(Host, Host), Link>,
    /// When the operator's narrow link has sent its last packet, in microseconds.
    uplink_free_at: u64,
    traffic: DefaultHasher,
}

impl Network {
    pub(crate) fn new(sim: &Sim<'_>, nodes: usize) -> Self {
        let all = (0..nodes).map(Host::Node).chain(Host::clients());
        let hosts: BTreeMap<IpAddr, Host> = all.map(|host| (sim.lookup(host.name()), host)).collect();
        let mut links = BTreeMap::new();
        for node in (0..nodes).map(Host::Node) {
            for &other in hosts.values().filter(|other| **other != node) {
                sim.hold(node.name(), other.name());
                links.insert((node, other), Link::default());
                links.insert((other, node), Link::default());
            }
        }
        Network { hosts, links, uplink_free_at: 0, traffic: DefaultHasher::new() }
    }

    /// Lets the packets arrive that are due.
    pub(crate) fn step(&mut self, sim: &Sim<'_>) {
        let now: Millis = now();
        let micros = now * 1_000;
        for (&(from, to), link) in &mut self.links {
            link.set_fault(LINK_FAULTS.with_borrow(|faults| faults.between(from, to)));
            link.visited = 0;
        }
        sim.links(|links| {
            for packet in links.flatten() {
                let (from, to) = packet.pair();
                let ends = (self.hosts[&from.ip()], self.hosts[&to.ip()]);
                let link = self.links.get_mut(&ends).expect("only nodes listen");
                if link.visited == link.arrivals.len() {
                    let data = payload(packet.protocol());
                    (now, from, to, data).hash(&mut self.traffic);
                    if ends.0 == Host::Operator && matches!(link.fault, Some(LinkFault::Throttle { .. })) {
                        self.uplink_free_at = link.send(micros.max(self.uplink_free_at), data.len());
                    } else {
                        link.send(micros, data.len());
                    }
                }
                if link.visited == 0 && link.arrivals[0] <= micros && !link.is_cut() {
                    link.arrivals.pop_front();
                    packet.deliver();
                } else {
                    link.visited += 1;
                }
            }
        });
    }

    /// The links that lose or delay packets, by sender and receiver.
    pub(super) fn faulty_links(&self) -> Vec<(Host, Host)> {
        self.links.iter().filter(|(_, link)| link.fault.is_some()).map(|(ends, _)| *ends).collect()
    }

    /// A hash of the time, the addresses and the bytes of every packet so far.
    pub(crate) fn digest(&self) -> u64 {
        self.traffic.finish()
    }
}

fn payload(packet: &Protocol) -> &[u8] {
    match packet {
        Protocol::Tcp(Segment::Data(_, data)) => data,
        _ => &[],
    }
}
