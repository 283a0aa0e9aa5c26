//! The broadcast, set and counter workloads, on the service's gossip with the service's settings.
//!
//! A node publishes its own clients' updates as metadata entries. A read combines all nodes' entries from the gossip
//! store. There is no other copy, so an entry that gossip loses or replaces with an older one is missing from reads.

use std::collections::HashSet;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gossip_core::gossip::facts::{Invalid, MAX_VALUE};
use gossip_core::gossip::membership::NodeId;
use gossip_core::gossip::{Config, Input, Message, Node, Output, Peer};
use gossip_core::mutants::Planted;
use gossip_core::time::Time;
use serde_json::Value;

use super::wire::{Code, ErrorReply, canonical, parse};

/// The key of the sum of a node's own deltas.
const COUNTER: &str = "counter";
/// The prefix of the keys of a node's own values. Each entry holds as many values as fit, one per line.
const VALUES: &str = "values-";

/// The service's gossip settings.
pub(crate) fn defaults() -> Config {
    Config::new(0, "0", 0, 0)
}

/// One node's gossip. A node's id is its index in Maelstrom's node list.
#[derive(Debug)]
pub(super) struct Gossip {
    node: Node,
    me: NodeId,
    nodes: u64,
}

impl Gossip {
    /// Starts node `me` of `nodes`, and contacts the others.
    pub(super) fn new(
        (me, nodes): (NodeId, u64),
        incarnation: u64,
        push_interval: Duration,
        planted: Planted,
        now: Time,
    ) -> Result<Self, Invalid> {
        let seed = incarnation.rotate_left(32) ^ me;
        let config = Config { push_interval, ..Config::new(me, me.to_string(), incarnation, seed) };
        let mut node = Node::with_bug(config, now, planted)?;
        let peers = (0..nodes).map(|id| Peer { id, address: id.to_string() }).collect();
        node.handle(now, Input::Join { peers })?;
        Ok(Gossip { node, me, nodes })
    }

    pub(super) fn deadline(&self) -> Time {
        self.node.deadline()
    }

    pub(super) fn wake(&mut self, now: Time) {
        self.node.handle(now, Input::Tick).expect("a tick is always valid");
    }

    /// Handles a peer's packet: the service's encoding, in base64.
    pub(super) fn receive(&mut self, now: Time, from: NodeId, packet: &str) -> Result<(), ErrorReply> {
        let malformed = |problem: &dyn std::error::Error| ErrorReply::malformed("packet", &problem.to_string());
        let bytes = BASE64_STANDARD.decode(packet).map_err(|e| malformed(&e))?;
        let message = Message::decode(&bytes).map_err(|e| malformed(&e))?;
        self.node.handle(now, Input::Packet { from, message }).map_err(|e| malformed(&e))
    }

    /// The next packet to send, and its recipient.
    pub(super) fn poll(&mut self) -> Option<(NodeId, String)> {
        std::iter::from_fn(|| self.node.poll()).find_map(|output| match output {
            Output::Send { to, message } => Some((to, BASE64_STANDARD.encode(message.encode()))),
            Output::Event(_) => None,
        })
    }

    /// Adds a value to the grow-only set.
    pub(super) fn add_value(&mut self, now: Time, value: &Value) -> Result<(), ErrorReply> {
        let line = canonical(value);
        let own: Vec<&str> = self.value_entries(self.me).collect();
        if own.iter().any(|entry| entry.lines().any(|known| known == line)) {
            return Ok(());
        }
        let (index, entry) = match own.last() {
            Some(last) if last.len() + 1 + line.len() <= MAX_VALUE => (own.len() - 1, format!("{last}\n{line}")),
            _ => (own.len(), line),
        };
        self.publish(now, format!("{VALUES}{index:02}"), entry)
    }

    /// All nodes' values, without duplicates.
    pub(super) fn values(&self) -> Vec<Value> {
        let mut seen = HashSet::new();
        let lines = (0..self.nodes).flat_map(|owner| self.value_entries(owner)).flat_map(str::lines);
        lines.filter(|line| seen.insert(*line)).map(parse).collect()
    }

    fn value_entries(&self, owner: NodeId) -> impl Iterator<Item = &str> {
        self.node.facts().of(owner).filter(|(key, _)| key.starts_with(VALUES)).map(|(_, entry)| entry)
    }

    pub(super) fn add_delta(&mut self, now: Time, delta: i64) -> Result<(), ErrorReply> {
        let total = self.total_of(self.me).unwrap_or(0).checked_add(delta);
        let total = total.ok_or_else(|| ErrorReply::new(Code::Abort, "delta: the counter would overflow"))?;
        self.publish(now, COUNTER.into(), total.to_string())
    }

    /// The sum of all nodes' deltas, or `None` if no node is known to have added one.
    pub(super) fn counter(&self) -> Result<Option<i64>, ErrorReply> {
        let totals = (0..self.nodes).filter_map(|owner| self.total_of(owner)).map(i128::from);
        let sum = totals.reduce(|sum, total| sum + total).map(i64::try_from);
        sum.transpose().map_err(|_| ErrorReply::new(Code::Abort, "the counter overflows 64 bits"))
    }

    fn total_of(&self, owner: NodeId) -> Option<i64> {
        self.node.facts().get(owner, COUNTER)?.parse().ok()
    }

    fn publish(&mut self, now: Time, key: String, value: String) -> Result<(), ErrorReply> {
        let published = self.node.handle(now, Input::Publish { key, value });
        published.map_err(|e| ErrorReply::new(Code::Abort, format!("the update does not fit into gossip: {e}")))
    }
}
