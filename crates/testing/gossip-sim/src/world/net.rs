//! The network: decides for each message whether, when and how often it arrives.

use gossip_core::consensus::Lane;
use gossip_testkit::rng::Stream;

use super::capacity::Capacity;
use super::queue::Nanos;
use crate::faults::Fault;
use crate::faults::options::{NetOptions, Options};
use crate::reach::RunCoverage;
use crate::subject::Subject;

/// The delays after which a message and its duplicate arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// `None` if the message is lost.
    pub first: Option<Nanos>,
    /// `None` if the message is not duplicated.
    pub copy: Option<Nanos>,
}

const LOST: Delivery = Delivery { first: None, copy: None };

#[derive(Debug)]
struct Link {
    rng: Stream,
    /// The scheduled faults that currently cut the link.
    cuts: Vec<Fault>,
    /// The multiplier for the link's latency.
    slowness: u64,
    loses_entries: bool,
    /// The connection for each [`Lane`].
    connections: [Connection; 2],
}

#[derive(Debug, Default)]
struct Connection {
    /// When the last queued byte leaves.
    free_at: Nanos,
    /// The arrival time of the latest message. Later messages arrive after it, unless they are reordered.
    latest: Nanos,
}

/// All links between nodes, and from each worker to the nodes.
#[derive(Debug)]
pub struct Net {
    options: NetOptions,
    pub(super) capacity: Capacity,
    nodes: usize,
    links: Vec<Link>,
    /// For each node, one bit for each node to which its link is cut or slow. Derived from the links.
    faulty: [u32; 8],
    worker_rng: Vec<Stream>,
    worker_cuts: Vec<u32>,
}

impl Net {
    /// A network without active faults.
    pub fn new(options: &Options) -> Self {
        let n = options.nodes;
        let link = |index: usize| Link {
            rng: Subject::Link((index / n) as u32, (index % n) as u32).stream(options.seed),
            cuts: Vec::new(),
            slowness: 1,
            loses_entries: false,
            connections: Default::default(),
        };
        // The operator is the last client.
        let clients = options.workers + 1;
        Net {
            options: options.net,
            capacity: Capacity::default(),
            nodes: n,
            links: (0..n * n).map(link).collect(),
            faulty: [0; 8],
            worker_rng: (0..clients).map(|w| Subject::Link(u32::MAX, w as u32).stream(options.seed)).collect(),
            worker_cuts: vec![0; clients],
        }
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.nodes + to]
    }

    /// Decides whether and when a message between two nodes arrives.
    pub fn send(
        &mut self,
        now: Nanos,
        (from, to): (usize, usize),
        lane: Lane,
        bytes: u64,
        reach: &mut RunCoverage,
    ) -> Delivery {
        let options = self.options;
        let link = &mut self.links[from * self.nodes + to];

        if !link.cuts.is_empty() {
            link.cuts.iter().for_each(|&fault| reach.fault(fault));
            return LOST;
        }
        if link.rng.chance_ppm(options.loss) {
            reach.fault(Fault::Loss);
            return LOST;
        }
        if link.loses_entries && lane == Lane::Data {
            reach.fault(Fault::LostEntries);
            return LOST;
        }

        let connection = &mut link.connections[lane as usize];
        let Some(mut delay) = self.capacity.transmit(&mut connection.free_at, bytes, now, reach) else { return LOST };
        delay += link.rng.between(options.delay.0, options.delay.1) * link.slowness;
        if link.slowness > 1 {
            reach.fault(Fault::SlowLink);
        }
        if link.rng.chance_ppm(options.reorder) {
            reach.fault(Fault::Reorder);
            delay += link.rng.between(1, 30) * options.delay.1;
        } else {
            // The message must not overtake an earlier one on its connection.
            connection.latest = connection.latest.max(now + delay);
            delay = connection.latest - now;
        }

        let copy = link.rng.chance_ppm(options.duplicate).then(|| delay + link.rng.between(0, 20 * options.delay.1));
        if copy.is_some() {
            reach.fault(Fault::Duplicate);
        }
        Delivery { first: Some(delay), copy }
    }

    /// The latency of a client's request or of its response, or `None` if it is lost.
    /// These messages are never duplicated, because they are sent over connections.
    pub fn call(&mut self, client: usize, reach: &mut RunCoverage) -> Option<Nanos> {
        let options = self.options;
        if self.worker_cuts[client] > 0 {
            reach.fault(Fault::CutWorker);
            return None;
        }
        let rng = &mut self.worker_rng[client];
        if rng.chance_ppm(options.lost_answer) {
            reach.fault(Fault::LostAnswer);
            return None;
        }
        Some(rng.between(options.delay.0, options.delay.1))
    }

    /// Cuts directed links. If `cut` is false, removes one cut of this kind from each link.
    pub fn cut(&mut self, links: &[(usize, usize)], fault: Fault, cut: bool) {
        for &(from, to) in links {
            let cuts = &mut self.link(from, to).cuts;
            if cut {
                cuts.push(fault);
            } else if let Some(at) = cuts.iter().position(|&known| known == fault) {
                cuts.swap_remove(at);
            }
        }
        self.find_faulty();
    }

    fn find_faulty(&mut self) {
        self.faulty = [0; 8];
        for (index, link) in self.links.iter().enumerate() {
            let is_faulty = !link.cuts.is_empty() || link.slowness > 1 || link.loses_entries;
            self.faulty[index / self.nodes] |= u32::from(is_faulty) << (index % self.nodes);
        }
    }

    /// Whether this directed link drops all messages.
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        !self.links[from * self.nodes + to].cuts.is_empty()
    }

    /// For each node, one bit for each node to which its link is cut or has more than its usual latency.
    pub fn faulty_links(&self) -> [u32; 8] {
        self.faulty
    }

    /// Sets the factor on the latency of these links.
    pub fn slow(&mut self, links: &[(usize, usize)], slowness: u64) {
        links.iter().for_each(|&(from, to)| self.link(from, to).slowness = slowness);
        self.find_faulty();
    }

    /// Makes these links drop entries and snapshots.
    pub fn lose_entries(&mut self, links: &[(usize, usize)]) {
        links.iter().for_each(|&(from, to)| self.link(from, to).loses_entries = true);
        self.find_faulty();
    }

    /// Whether single messages are lost or overtaken at random.
    pub fn is_lossy(&self) -> bool {
        self.options.loss > 0 || self.options.reorder > 0
    }

    /// Disconnects a worker. If `cut` is false, removes one such fault.
    pub fn cut_worker(&mut self, worker: usize, cut: bool) {
        let cuts = &mut self.worker_cuts[worker];
        *cuts = if cut { *cuts + 1 } else { cuts.saturating_sub(1) };
    }

    /// Ends all network faults, including random loss, duplication and reordering.
    pub fn heal(&mut self, now: Nanos) {
        self.capacity.restore(now);
        for link in &mut self.links {
            link.cuts.clear();
            link.slowness = 1;
            link.loses_entries = false;
        }
        self.find_faulty();
        self.worker_cuts.fill(0);
        let NetOptions { loss, duplicate, reorder, lost_answer, .. } = &mut self.options;
        *loss = 0;
        *duplicate = 0;
        *reorder = 0;
        *lost_answer = 0;
    }
}
