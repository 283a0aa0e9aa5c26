//! A simulated network of real gossip nodes, with latency, loss, cut links, pauses, crashes and traffic counters.
//!
//! `gossip-bench` also uses this file.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use gossip_core::gossip::membership::{NodeId, Status};
use gossip_core::gossip::{Config, Event, Input, Message, Node, Output, Peer};
use gossip_core::mutants::Planted;
use gossip_core::time::Time;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// The settings of a simulated network.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    /// The minimum latency. Each message takes between one and two times as long.
    pub(crate) latency: Duration,
    /// The fraction of messages that are lost.
    pub(crate) loss: f64,
    /// Timers are rounded up to multiples of this, so that nodes act in rounds. Zero disables rounding.
    pub(crate) grid: Duration,
    pub(crate) planted: Planted,
    /// Changes the settings of every node.
    pub(crate) tune: fn(&mut Config),
}

impl Default for Plan {
    fn default() -> Self {
        Plan {
            seed: 1,
            latency: Duration::from_millis(1),
            loss: 0.0,
            grid: Duration::ZERO,
            planted: Planted::NONE,
            tune: |_| {},
        }
    }
}

#[derive(Debug)]
struct Host {
    node: Node,
    up: bool,
    /// The node is paused until this time, and its incoming messages are queued.
    paused_until: Time,
    /// The time of the node's next queued tick.
    tick_at: Time,
}

#[derive(Debug)]
enum Due {
    Tick(NodeId),
    Arrive { from: NodeId, to: NodeId, message: Message },
}

/// The simulated network and its nodes.
#[derive(Debug)]
pub(crate) struct Net {
    plan: Plan,
    pub(crate) now: Time,
    random: ChaCha8Rng,
    hosts: BTreeMap<NodeId, Host>,
    queue: BinaryHeap<Reverse<(Time, u64)>>,
    due: BTreeMap<u64, Due>,
    order: u64,
    /// Links that drop all messages, as (from, to).
    pub(crate) cut: BTreeSet<(NodeId, NodeId)>,
    /// Extra latency for all messages to and from a node.
    pub(crate) slow: BTreeMap<NodeId, Duration>,
    /// The number of messages sent to each node, including lost ones.
    pub(crate) sent_to: BTreeMap<NodeId, u64>,
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) largest: usize,
    /// All emitted events, with their time and node.
    pub(crate) events: Vec<(Time, NodeId, Event)>,
}

pub(crate) fn address(id: NodeId) -> String {
    format!("10.0.{}.{}:7400", id / 256, id % 256)
}

impl Net {
    /// An empty network.
    pub(crate) fn new(plan: Plan) -> Self {
        Net {
            random: ChaCha8Rng::seed_from_u64(plan.seed),
            plan,
            now: Time::from_millis(1000),
            hosts: BTreeMap::new(),
            queue: BinaryHeap::new(),
            due: BTreeMap::new(),
            order: 0,
            cut: BTreeSet::new(),
            slow: BTreeMap::new(),
            sent_to: BTreeMap::new(),
            messages: 0,
            bytes: 0,
            largest: 0,
            events: Vec::new(),
        }
    }

    /// A converged cluster of nodes 1 to `nodes`.
    pub(crate) fn joined(nodes: u64, plan: Plan) -> Self {
        let mut net = Net::new(plan);
        let peers: Vec<NodeId> = (1..=nodes).collect();
        for id in 1..=nodes {
            net.start(id, 1, &[1]);
        }
        let deadline = net.now + Duration::from_secs(120);
        while !net.agreed(&peers) {
            net.run(Duration::from_millis(200));
            assert!(net.now < deadline, "{nodes} nodes did not converge");
        }
        net.run(Duration::from_secs(10));
        net.reset_counters();
        net
    }

    /// Starts or restarts a node with this incarnation.
    pub(crate) fn start(&mut self, id: NodeId, incarnation: u64, seeds: &[NodeId]) {
        let mut config = Config::new(id, address(id), incarnation, self.random.random());
        (self.plan.tune)(&mut config);
        let node = Node::with_bug(config, self.now, self.plan.planted).expect("valid config");
        self.hosts.insert(id, Host { node, up: true, paused_until: Time::ZERO, tick_at: Time::MAX });
        let peers = seeds.iter().map(|id| Peer { id: *id, address: address(*id) }).collect();
        self.input(id, Input::Join { peers });
    }

    /// Stops the node without notifying its peers.
    pub(crate) fn crash(&mut self, id: NodeId) {
        self.hosts.get_mut(&id).expect("a node").up = false;
    }

    /// Pauses the node, like SIGSTOP.
    pub(crate) fn stall(&mut self, id: NodeId, length: Duration) {
        let until = self.now + length;
        self.hosts.get_mut(&id).expect("a node").paused_until = until;
    }

    pub(crate) fn input(&mut self, id: NodeId, input: Input) {
        let host = self.hosts.get_mut(&id).expect("a node");
        host.node.handle(self.now, input).expect("valid input");
        self.drain(id);
    }

    pub(crate) fn publish(&mut self, id: NodeId, key: &str, value: &str) {
        self.input(id, Input::Publish { key: key.into(), value: value.into() });
    }

    pub(crate) fn node(&self, id: NodeId) -> &Node {
        &self.hosts[&id].node
    }

    /// Advances virtual time by `length`.
    pub(crate) fn run(&mut self, length: Duration) {
        let end = self.now + length;
        while let Some(Reverse((at, order))) = self.queue.peek().copied().filter(|Reverse((at, _))| *at <= end) {
            self.queue.pop();
            self.now = self.now.max(at);
            let due = self.due.remove(&order).expect("queued once");
            self.dispatch(due, order);
        }
        self.now = end;
    }

    fn dispatch(&mut self, due: Due, order: u64) {
        let id = match &due {
            Due::Tick(id) | Due::Arrive { to: id, .. } => *id,
        };
        let Some(host) = self.hosts.get_mut(&id).filter(|host| host.up) else { return };
        if host.paused_until > self.now {
            // Requeue the event for the end of the pause, preserving the order of events.
            self.queue.push(Reverse((host.paused_until, order)));
            self.due.insert(order, due);
            return;
        }
        match due {
            Due::Tick(_) if host.tick_at > self.now => return,
            Due::Tick(_) => {
                host.tick_at = Time::MAX;
                host.node.handle(self.now, Input::Tick).expect("a tick");
            }
            Due::Arrive { from, message, .. } => {
                host.node.handle(self.now, Input::Packet { from, message }).expect("a valid message");
            }
        }
        self.drain(id);
    }

    fn drain(&mut self, id: NodeId) {
        let mut outputs = Vec::new();
        if let Some(host) = self.hosts.get_mut(&id) {
            outputs.extend(std::iter::from_fn(|| host.node.poll()));
        }
        for output in outputs {
            match output {
                Output::Send { to, message } => self.send(id, to, message),
                Output::Event(event) => self.events.push((self.now, id, event)),
            }
        }
        let grid = self.plan.grid.as_nanos() as u64;
        let Some(host) = self.hosts.get_mut(&id) else { return };
        let due = host.node.deadline().max(self.now);
        let at = if grid == 0 { due } else { Time::from_nanos(due.as_nanos().div_ceil(grid) * grid) };
        if at < host.tick_at {
            host.tick_at = at;
            self.queue(at, Due::Tick(id));
        }
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        let bytes = message.encode();
        self.messages += 1;
        *self.sent_to.entry(to).or_default() += 1;
        self.bytes += bytes.len() as u64;
        self.largest = self.largest.max(bytes.len());
        if self.cut.contains(&(from, to)) || self.random.random_bool(self.plan.loss) {
            return;
        }
        let message = Message::decode(&bytes).expect("sent messages are valid");
        let latency = self.plan.latency.mul_f64(self.random.random_range(1.0..2.0));
        let longer: Duration = [from, to].iter().filter_map(|id| self.slow.get(id)).sum();
        self.queue(self.now + latency + longer, Due::Arrive { from, to, message });
    }

    fn queue(&mut self, at: Time, due: Due) {
        self.order += 1;
        self.queue.push(Reverse((at, self.order)));
        self.due.insert(self.order, due);
    }

    pub(crate) fn reset_counters(&mut self) {
        self.messages = 0;
        self.sent_to.clear();
        self.bytes = 0;
        self.largest = 0;
        self.events.clear();
    }

    /// Whether any running node still has membership updates to disseminate.
    pub(crate) fn has_pending_claims(&self) -> bool {
        self.hosts.values().any(|host| host.up && host.node.membership().has_pending_claims())
    }

    /// Whether each of these nodes considers exactly these nodes live. Suspected nodes count as live, because under
    /// message loss a large cluster always has a pending suspicion.
    pub(crate) fn agreed(&self, ids: &[NodeId]) -> bool {
        ids.iter().all(|id| {
            let membership = self.node(*id).membership();
            let is_live = |other| membership.state(other).is_some_and(|state| state.status.is_live());
            membership.live() == ids.len() && ids.iter().all(|other| is_live(*other))
        })
    }

    /// The status of `other` as seen by `id`.
    pub(crate) fn status(&self, id: NodeId, other: NodeId) -> Option<Status> {
        self.node(id).membership().state(other).map(|state| state.status)
    }

    /// How many of these nodes have this value.
    pub(crate) fn informed(&self, ids: &[NodeId], owner: NodeId, key: &str, value: &str) -> usize {
        ids.iter().filter(|id| self.node(**id).facts().get(owner, key) == Some(value)).count()
    }

    /// The number of confirmations that `id` has for its suspicion of `other`, or `None` if it has no suspicion.
    pub(crate) fn confirmations(&self, id: NodeId, other: NodeId) -> Option<usize> {
        self.node(id).membership().confirmations(other)
    }

    /// Every declaration of death, as (time, observer, subject).
    pub(crate) fn deaths(&self) -> Vec<(Time, NodeId, NodeId)> {
        self.events
            .iter()
            .filter_map(|(at, by, event)| match event {
                Event::MemberDead(node) => Some((*at, *by, *node)),
                _ => None,
            })
            .collect()
    }
}
