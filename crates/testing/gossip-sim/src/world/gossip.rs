//! Runs the gossip protocol in each process, over the same simulated network as consensus.
//!
//! As in the service, gossip gets its members from consensus, and each process periodically publishes its own metadata.
//! The incarnation number is the wall-clock time at process start, and that clock may have jumped.

use std::time::Duration;

use gossip_check::history::{Map, Value};
use gossip_core::consensus::Lane;
use gossip_core::consensus::{NodeId, Role};
use gossip_core::gossip::membership;
use gossip_core::gossip::{Config, Event as Change, Input, Message, Node, Output, Peer, keys};
use gossip_core::time::Time;

use super::queue::{MILLI, Nanos};
use super::{Event, World, address};
use crate::faults::Fault;
use crate::faults::options::Builds;
use crate::reach::Event as Rare;
use crate::subject::Subject;

/// How often a process checks for new metadata to publish.
const PUBLISH: Duration = Duration::from_millis(500);
/// The number of packets that a paused process buffers. Further ones are lost.
const BACKLOG: usize = 256;
/// The key of a counter that each node increments, to check that updates propagate.
const COUNTER: &str = "beat";
/// The counter is incremented once per this many publish intervals.
const COUNTER_INTERVAL: u64 = 4;
/// The first process number that nodes use in the history.
const FIRST_PROCESS: i64 = 1 << 32;

/// The gossip state of one process.
#[derive(Debug)]
pub(super) struct GossipNode {
    node: Node,
    /// When to publish next, on the process's own clock.
    next_publish: Time,
    published: u64,
    /// The members last passed to the gossip node.
    known_members: Vec<NodeId>,
    /// The packets that arrived while the process was paused.
    inbox: Vec<(NodeId, Box<Message>)>,
    wake: Nanos,
}

/// A gossip packet in transit.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) message: Box<Message>,
}

/// Gossip settings with shorter intervals than in production, where the suspicion timeout alone may be longer than a
/// run.
fn settings() -> membership::Config {
    membership::Config {
        probe_interval: Duration::from_millis(300),
        probe_timeout: Duration::from_millis(150),
        gossip_interval: Duration::from_millis(100),
        ..membership::Config::default()
    }
}

impl World {
    /// Starts gossip in a process that has just started.
    pub(super) fn start_gossip(&mut self, place: usize) {
        if !self.options.gossip {
            return;
        }

        let now = self.queue.now();
        let machine = &mut self.machines[place];
        if machine.clock.wall_offset() != 0 {
            self.reach.fault(Fault::WallJump);
        }

        let incarnation = machine.clock.wall(now) / MILLI;
        let time = machine.clock.read(now);
        let seed = machine.seed ^ u64::from(machine.generation).rotate_left(32);
        let mut config = Config::new(machine.id, address(&machine.name), incarnation, seed);
        config.membership = settings();
        // Nodes of the old build do not push, so that some seeds depend on anti-entropy, as a large cluster does.
        if machine.build == Builds::Old.first() {
            config.push_up_to = 0;
        }
        let node = Node::with_bug(config, time, self.planted).expect("node addresses are valid");

        let gossip = GossipNode {
            node,
            next_publish: time,
            published: 0,
            known_members: Vec::new(),
            inbox: Vec::new(),
            wake: Nanos::MAX,
        };
        if let Some(process) = &mut machine.process {
            process.gossip = Some(gossip);
        }

        self.publish(place);
        self.increment_counter(place);
    }

    /// Publishes this process's role and leader, and passes membership changes from consensus to gossip.
    fn publish(&mut self, place: usize) {
        let now = self.queue.now();
        let machine = &mut self.machines[place];
        let Some(process) = &mut machine.process else { return };
        let Some(gossip) = &mut process.gossip else { return };
        gossip.next_publish = machine.clock.read(now) + PUBLISH;
        gossip.published += 1;
        let status = process.group.status();
        let role = match status.role {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::PreCandidate | Role::Candidate => "candidate",
            Role::Learner => "learner",
        };
        let leader = status.leader.map(|leader| keys::LeaderHint { term: status.term, leader }.to_string());
        let nodes = &process.group.members().nodes;
        let members: Vec<NodeId> = nodes.iter().map(|member| member.id).collect();
        let peers = nodes.iter().map(|member| Peer { id: member.id, address: member.address.clone() });
        let join = (members != gossip.known_members).then(|| Input::Join { peers: peers.collect() });
        gossip.known_members = members;
        self.gossip(place, Input::Publish { key: keys::ROLE.into(), value: role.into() });
        if let Some(value) = leader {
            self.gossip(place, Input::Publish { key: keys::LEADER.into(), value });
        }
        if let Some(join) = join {
            self.gossip(place, join);
        }
    }

    /// Increments the counter and publishes it.
    fn increment_counter(&mut self, place: usize) {
        let now = self.queue.now();
        let machine = &mut self.machines[place];
        machine.beat += 1;
        let version = Value::Int(machine.beat);
        let value = Value::map([("node", machine.name.as_str()), ("key", COUNTER)]).with("version", version);
        let input = Input::Publish { key: COUNTER.into(), value: machine.beat.to_string() };
        let history_process = FIRST_PROCESS + place as i64;
        self.history.invoke(now, history_process, "publish", value.clone());
        self.gossip(place, input);
        self.history.ok(now, history_process, "publish", value);
    }

    /// Passes one input to a node's gossip, and handles the outputs.
    fn gossip(&mut self, place: usize, input: Input) {
        let now = self.queue.now();
        let machine = &mut self.machines[place];
        let from = machine.id;
        let time = machine.clock.read(now);
        let Some(gossip) = machine.process.as_mut().and_then(|process| process.gossip.as_mut()) else { return };
        gossip.node.handle(time, input).expect("nodes send only valid gossip");
        let mut packets = Vec::new();
        while let Some(output) = gossip.node.poll() {
            match output {
                Output::Send { to, message } => packets.push(Packet { from, to, message: Box::new(message) }),
                Output::Event(Change::MemberDead(_)) => self.reach.event(Rare::MemberDead),
                Output::Event(_) => {}
            }
        }
        packets.into_iter().for_each(|packet| self.send_packet(place, packet));
        self.plan_gossip(place);
    }

    fn send_packet(&mut self, from: usize, packet: Packet) {
        let now = self.queue.now();
        self.trace.mark(now, 0x800 | from as u64 | packet.to << 16);
        let Some(to) = self.place_of(packet.to).filter(|&to| !self.is_muted(from, to)) else { return };
        let delays = self.net.send(now, (from, to), Lane::Control, 0, &mut self.reach);
        let Some(first) = delays.first else { return };
        if let Some(copy) = delays.copy {
            let packet = Packet { message: packet.message.clone(), ..packet };
            self.queue.after(copy, Event::Packet { to, packet });
        }
        self.queue.after(first, Event::Packet { to, packet });
    }

    pub(super) fn packet(&mut self, to: usize, packet: Packet) {
        let Packet { from, to: id, message } = packet;
        // Gossip shares its connection with consensus, so a rejected peer cannot send gossip.
        if self.machines[to].process.is_none() || self.place_of(from).is_some_and(|place| !self.takes(to, place, from))
        {
            return;
        }
        let machine = &mut self.machines[to];
        let Some(process) = machine.process.as_mut().filter(|_| machine.id == id) else { return };
        let Some(gossip) = &mut process.gossip else { return };
        if process.stopped.is_none() {
            self.packets += 1;
            self.gossip(to, Input::Packet { from, message: *message });
        } else if gossip.inbox.len() < BACKLOG {
            gossip.inbox.push((from, message));
        }
    }

    /// Handles the packets that arrived during a pause, and reschedules the timer.
    pub(super) fn resume_gossip(&mut self, place: usize) {
        let gossip = self.machines[place].process.as_mut().and_then(|process| process.gossip.as_mut());
        let Some(inbox) = gossip.map(|gossip| std::mem::take(&mut gossip.inbox)) else { return };
        for (from, message) in inbox {
            self.gossip(place, Input::Packet { from, message: *message });
        }
        self.replan_gossip(place);
    }

    /// Reschedules the gossip timer, after a pause or a change of the clock's rate.
    pub(super) fn replan_gossip(&mut self, place: usize) {
        if let Some(gossip) = self.machines[place].process.as_mut().and_then(|process| process.gossip.as_mut()) {
            gossip.wake = Nanos::MAX;
        }
        self.plan_gossip(place);
    }

    fn plan_gossip(&mut self, place: usize) {
        let now = self.queue.now();
        let machine = &mut self.machines[place];
        let Some(gossip) = machine.process.as_mut().and_then(|process| process.gossip.as_mut()) else { return };
        let Some(when) = machine.clock.when(gossip.node.deadline().min(gossip.next_publish), now) else { return };
        if when < gossip.wake {
            gossip.wake = when;
            self.queue.at(when, Event::GossipWake { place, generation: machine.generation });
        }
    }

    pub(super) fn wake_gossip(&mut self, place: usize, generation: u32) {
        let now = self.queue.now();
        let is_fault_phase = self.finish.is_none();
        let machine = &mut self.machines[place];
        if machine.generation != generation || !machine.is_up() {
            return;
        }
        let time = machine.clock.read(now);
        let Some(gossip) = machine.process.as_mut().and_then(|process| process.gossip.as_mut()) else { return };
        if gossip.wake > now {
            return;
        }
        gossip.wake = Nanos::MAX;
        if time >= gossip.next_publish {
            // The counters stop after the fault phase, so that the views can converge.
            let increments = is_fault_phase && gossip.published.is_multiple_of(COUNTER_INTERVAL);
            self.publish(place);
            if increments {
                self.increment_counter(place);
            }
        }
        self.gossip(place, Input::Tick);
    }

    /// At the end, cuts gossip between two nodes and lets every node publish.
    /// The other nodes must relay their metadata.
    pub(super) fn mute(&mut self) {
        let mut rng = Subject::Mute.stream(self.options.seed);
        let n = self.machines.len();
        let a = rng.index(n);
        self.muted = Some((a, (a + 1 + rng.index(n - 1)) % n));
        self.trace.line(self.queue.now(), || format!("MUTE {:?}", self.muted));
        (0..n).for_each(|place| self.increment_counter(place));
    }

    fn is_muted(&self, from: usize, to: usize) -> bool {
        self.muted.is_some_and(|pair| pair == (from, to) || pair == (to, from))
    }

    /// Whether all nodes have the same view.
    pub(super) fn views_agree(&self) -> bool {
        let views: Vec<Value> = (0..self.machines.len()).filter_map(|place| self.view(place)).collect();
        views.windows(2).all(|pair| pair[0] == pair[1])
    }

    /// Records each node's final view in the history.
    pub(super) fn read_views(&mut self) {
        let now = self.queue.now();
        for place in 0..self.machines.len() {
            let Some(view) = self.view(place) else { continue };
            let sent = Value::map([("node", self.machines[place].name.as_str())]).with("final?", true);
            let history_process = FIRST_PROCESS + place as i64;
            self.history.invoke(now, history_process, "read-view", sent.clone());
            self.history.ok(now, history_process, "read-view", sent.with("view", view));
        }
    }

    /// This node's view of each current member: its status and its metadata. Removed nodes are omitted,
    /// because nodes that join later never learn of them (see `gossip_core::gossip::membership`).
    fn view(&self, place: usize) -> Option<Value> {
        let gossip = self.machines[place].process.as_ref()?.gossip.as_ref()?;
        let mut seen = Map::new();
        for (id, member) in gossip.node.view().members {
            if !member.state.status.is_live() {
                continue;
            }
            let machine = &self.machines[*self.places.get(id as usize)?];
            // The view may still hold a Raft id that the machine no longer has.
            let name = if machine.id == id { machine.name.clone() } else { format!("{}#{id}", machine.name) };
            let mut entries = Map::new();
            for (key, value) in member.facts {
                let number = value.parse().ok().filter(|_| key == COUNTER).map(Value::Int);
                entries.insert(Value::Str(key), number.unwrap_or(Value::Str(value)));
            }
            let standing = format!("{:?}", member.state.status).to_ascii_lowercase();
            entries.insert("standing".into(), Value::keyword(standing));
            seen.insert(name.into(), entries.into());
        }
        Some(seen.into())
    }
}
