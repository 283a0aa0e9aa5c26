//! Sends messages to peers. Each peer's queue and link are created on first use.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use gossip_core::consensus::{Lane, Member, NodeId};
use raft::eraftpb::{Message, MessageType};
use tokio::runtime;

use super::link;
use super::queue::{Queue, queue};
use super::session::Peer;
use super::{Addresses, Local, is_removed};
use crate::driver::Handle;
use crate::store::IdentityFile;

/// The links to all peers. Its methods never block.
#[derive(Debug)]
pub struct Outbound {
    local: Local,
    identity_file: Arc<IdentityFile>,
    /// The peers' addresses. Until the log provides them, they come from the flags.
    known: BTreeMap<NodeId, Arc<str>>,
    /// Overrides for `known`.
    addresses: Addresses,
    names: BTreeMap<NodeId, String>,
    links: BTreeMap<NodeId, Link>,
    runtime: runtime::Handle,
    core: Arc<OnceLock<Handle>>,
}

#[derive(Debug)]
struct Link {
    address: Arc<str>,
    /// This node's advertised address. The peer only learns it when a stream opens.
    own: Option<Arc<str>>,
    queue: Queue,
    is_connected: Arc<AtomicBool>,
}

impl Outbound {
    /// Creates the links of the node `local`, with `members` as its initial peers. `core` must be set before the first
    /// message.
    pub fn new(
        local: Local,
        identity_file: Arc<IdentityFile>,
        members: &[Member],
        addresses: Addresses,
        core: Arc<OnceLock<Handle>>,
        runtime: runtime::Handle,
    ) -> Self {
        let mut outbound = Outbound {
            local,
            identity_file,
            known: BTreeMap::new(),
            addresses,
            names: BTreeMap::new(),
            links: BTreeMap::new(),
            runtime,
            core,
        };
        outbound.learn(members);
        outbound
    }

    /// Records the addresses of these members.
    fn learn(&mut self, members: &[Member]) {
        for member in members {
            if !self.knows(member) {
                self.known.insert(member.id, member.address.as_str().into());
                self.names.insert(member.id, member.name.clone());
            }
        }
    }

    /// Connects to these members, although there is nothing to send. The handshake tells them this node's address.
    pub fn connect(&mut self, members: &[Member]) {
        self.learn(members);
        for member in members {
            if member.id != self.local.id {
                self.link(member.id, &[]);
            }
        }
    }

    /// Whether this node can send to `node`. It can always reach itself.
    pub fn is_connected(&self, node: NodeId) -> bool {
        node == self.local.id || self.links.get(&node).is_some_and(|link| link.is_connected.load(Ordering::Relaxed))
    }

    fn knows(&self, member: &Member) -> bool {
        self.names.contains_key(&member.id)
            && self.known.get(&member.id).is_some_and(|address| **address == member.address)
    }

    /// Sends a Raft message. `members` is the current member list.
    pub fn send(&mut self, message: Message, members: &[Member]) {
        let to = message.to;
        let snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
        let lane = Lane::of(&message, self.local.planted);
        let sent = self.link(to, members).is_some_and(|link| link.queue.raft(lane, Box::new(message)));
        if sent {
            return;
        }
        let name = self.names.get(&to).cloned().unwrap_or_default();
        metrics::counter!("gossip_peer_dropped_messages_total", "peer" => name).increment(1);
        // The peer is not reported as unreachable, because Raft would send the queued entries again.
        if snapshot && let Some(core) = self.core.get() {
            core.snapshot_sent(to, false);
        }
    }

    /// Sends a gossip packet. The node need not be a member yet.
    pub fn gossip(&mut self, to: NodeId, address: Option<String>, packet: Vec<u8>) {
        // Gossip retains a removed node for a while, and its replacement may have the same address.
        if self.is_removed(to) {
            return;
        }
        if let Some(address) = address
            && !self.known.contains_key(&to)
        {
            self.known.insert(to, address.into());
        }
        if !self.link(to, &[]).is_some_and(|link| link.queue.gossip(packet)) {
            let name = self.names.get(&to).cloned().unwrap_or_default();
            metrics::counter!("gossip_peer_dropped_packets_total", "peer" => name).increment(1);
        }
    }

    fn is_removed(&self, id: NodeId) -> bool {
        // A new node has no member list until its first snapshot,
        // but it has the addresses of the members that admitted it.
        let was_skipped =
            !self.names.contains_key(&id) && self.names.last_key_value().is_some_and(|(last, _)| id < *last);
        was_skipped || self.core.get().is_some_and(|core| is_removed(core, id))
    }

    /// Returns the link to a node, and creates it if necessary. `None` if its address is unknown.
    fn link(&mut self, to: NodeId, members: &[Member]) -> Option<&Link> {
        // The member list takes precedence over addresses learned through gossip.
        let member = members.iter().find(|member| member.id == to);
        let is_outdated = member.is_some_and(|member| !self.knows(member));
        if is_outdated || !self.known.contains_key(&to) || self.links.len() > members.len() {
            self.learn(members);
            // Dropping a removed node's queue closes its link. A node that is far behind needs those to unknown members.
            let core = self.core.get()?;
            self.links.retain(|id, _| !is_removed(core, *id));
        }
        let name = self.names.get(&to).map_or("", String::as_str);
        let address = self.addresses.dial(to, name, self.known.get(&to)?);
        let core = self.core.get()?;
        let own = self.addresses.own();
        if self.links.get(&to).is_none_or(|link| link.address != address || link.own != own) {
            let (queue, waiting) = queue();
            let is_connected = Arc::default();
            let peer = Peer { id: to, address: Arc::clone(&address), is_connected: Arc::clone(&is_connected) };
            let local = self.local.clone();
            let identity_file = Arc::clone(&self.identity_file);
            let link = link::run(local, identity_file, self.addresses.clone(), peer, waiting, core.clone());
            self.runtime.spawn(link);
            self.links.insert(to, Link { address, own, queue, is_connected });
        }
        self.links.get(&to)
    }
}
