//! Injects faults, and records when each worker could not expect service.
//!
//! One fault of a node and one of the network can be active at a time, so a majority is always healthy.

use std::cell::Cell;
use std::rc::Rc;

use turmoil::Sim;

use crate::cluster::Cluster;
use crate::environment::{Millis, NODES, TICK, WORKERS, chance, duration, index, node_name, pick, within, worker_name};

/// No fault starts after this time.
const LAST_START: Millis = 18_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The node's process ends, and its port refuses connections.
    Kill(usize),
    /// The node neither responds nor closes its connections.
    Pause(usize),
    /// The node cannot reach the other nodes.
    Isolate(usize),
    /// The node's connections to clients are reset.
    Reset(usize),
    /// The node hands over its leadership, if it leads.
    Transfer(usize),
    /// Packets between the worker and the node, or all nodes, are held back.
    Cut {
        worker: usize,
        node: Option<usize>,
    },
    SlowLinks {
        worker: usize,
        latency: Millis,
    },
    /// Mutations take effect at once, but their responses are late.
    SlowResponses(Millis),
}

/// The steps in which a worker could not expect service, in order.
#[derive(Debug, Default)]
pub(crate) struct Outages(Vec<Millis>);

impl Outages {
    fn between(&self, from: Millis, to: Millis) -> &[Millis] {
        let rest = &self.0[self.0.partition_point(|at| *at < from)..];
        &rest[..rest.partition_point(|at| *at <= to)]
    }

    /// The longest time without an outage in this interval.
    pub(crate) fn longest_service(&self, from: Millis, to: Millis) -> Millis {
        let outages = self.between(from, to);
        let gaps = [from].into_iter().chain(outages.iter().copied()).zip(outages.iter().chain([&to]));
        gaps.map(|(start, end)| end.saturating_sub(start)).max().unwrap_or(0)
    }

    /// The time from the first outage in this interval to the last.
    pub(crate) fn span(&self, from: Millis, to: Millis) -> Millis {
        let outages = self.between(from, to);
        outages.first().zip(outages.last()).map_or(0, |(first, last)| last - first)
    }
}

/// A sequence of faults with pauses between them.
#[derive(Default)]
struct Series {
    active: Option<Fault>,
    next_change: Millis,
}

#[derive(Default)]
pub(crate) struct Nemesis {
    /// The faults of nodes, and those of the network.
    series: [Series; 2],
    /// The node whose port must stay closed.
    pub(crate) killed: Rc<Cell<Option<usize>>>,
    held: [[bool; NODES]; WORKERS],
    /// Until when messages that were delayed may still be under way.
    slow_until: [Millis; WORKERS],
    pub(crate) outages: [Outages; WORKERS],
    /// Each fault, with its start and its end.
    pub(crate) injected: Vec<(Millis, Millis, Fault)>,
}

impl Nemesis {
    pub(crate) fn new() -> Self {
        Nemesis { series: [(); 2].map(|()| Series { active: None, next_change: within(0, 5_000) }), ..Self::default() }
    }

    pub(crate) fn step(&mut self, now: Millis, sim: &mut Sim<'_>, cluster: &mut Cluster) {
        let mut has_started = false;
        for series in 0..self.series.len() {
            if now < self.series[series].next_change {
                continue;
            }
            let longest = pick(&[300, 1_500, 7_000]);
            if let Some(fault) = self.series[series].active.take() {
                self.switch(fault, false, sim, cluster);
                self.series[series].next_change = now + within(TICK, 2 * longest);
            } else if now <= LAST_START {
                let fault = draw(series == 0, cluster);
                let end = now + within(longest / 4, longest);
                self.series[series] = Series { active: Some(fault), next_change: end };
                self.injected.push((now, end, fault));
                self.switch(fault, true, sim, cluster);
                has_started = true;
            }
        }
        self.hold_links(sim, cluster);
        let leader = cluster.leader();
        for worker in 0..WORKERS {
            match self.series[1].active {
                Some(Fault::SlowResponses(delay)) => self.slow_until[worker] = now + delay,
                Some(Fault::SlowLinks { worker: slow, latency }) if slow == worker => {
                    self.slow_until[worker] = now + latency;
                }
                _ => {}
            }
            let is_usable = |node: &usize| cluster.is_healthy(*node) && !self.held[worker][*node];
            let has_service = leader.as_ref().is_some_and(is_usable) && (0..NODES).filter(is_usable).count() > 1;
            if has_started || !has_service || now < self.slow_until[worker] {
                self.outages[worker].0.push(now);
            }
        }
    }

    /// Starts or ends a fault.
    fn switch(&mut self, fault: Fault, is_on: bool, sim: &mut Sim<'_>, cluster: &mut Cluster) {
        match fault {
            Fault::Kill(node) => {
                self.killed.set(is_on.then_some(node));
                sim.bounce(node_name(node));
                if is_on { cluster.kill(node) } else { cluster.start(node) }
            }
            Fault::Pause(node) => cluster.paused = is_on.then_some(node),
            Fault::Isolate(node) => cluster.isolated = is_on.then_some(node),
            Fault::Reset(node) if is_on => sim.bounce(node_name(node)),
            Fault::Transfer(node) if is_on => cluster.transfer_leadership(node),
            Fault::SlowLinks { worker, latency } => {
                let latency = duration(if is_on { latency } else { TICK });
                (0..NODES).for_each(|node| sim.set_link_latency(worker_name(worker), node_name(node), latency));
            }
            Fault::SlowResponses(delay) => cluster.response_delay = if is_on { delay } else { 0 },
            Fault::Reset(_) | Fault::Transfer(_) | Fault::Cut { .. } => {}
        }
    }

    /// TCP retransmits, so a link that is down delays its data instead of losing it.
    fn hold_links(&mut self, sim: &Sim<'_>, cluster: &Cluster) {
        for (worker, links) in self.held.iter_mut().enumerate() {
            for (node, is_held) in links.iter_mut().enumerate() {
                let cuts = [None, Some(node)].map(|node| Some(Fault::Cut { worker, node }));
                let must_hold = cluster.paused == Some(node) || cuts.contains(&self.series[1].active);
                match (std::mem::replace(is_held, must_hold), must_hold) {
                    (false, true) => sim.hold(worker_name(worker), node_name(node)),
                    (true, false) => sim.release(worker_name(worker), node_name(node)),
                    _ => {}
                }
            }
        }
    }
}

fn draw(is_of_node: bool, cluster: &Cluster) -> Fault {
    let node = cluster.leader().filter(|_| chance(60)).unwrap_or_else(|| index(NODES));
    let worker = index(WORKERS);
    if is_of_node {
        return pick(&[Fault::Kill, Fault::Pause, Fault::Isolate, Fault::Reset, Fault::Transfer])(node);
    }
    pick(&[
        Fault::Cut { worker, node: Some(node) },
        Fault::Cut { worker, node: None },
        Fault::SlowLinks { worker, latency: within(50, 700) },
        Fault::SlowResponses(within(100, 2_500)),
    ])
}
