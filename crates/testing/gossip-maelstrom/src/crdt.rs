//! The broadcast, set and counter workloads, as CRDTs on top of the broadcast protocol.

use std::collections::{BTreeMap, BTreeSet};

use crate::broadcast::{Broadcast, Config, History, Input, Message, NodeIndex, Origin, Output, View};
use gossip_core::mutants::Planted;
use gossip_core::time::Time;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::wire::{Code, ErrorReply, canonical};

/// A state that is built by merging all nodes' payloads.
pub(super) trait Crdt: Default + std::fmt::Debug {
    type Payload: Clone + std::fmt::Debug + Serialize + DeserializeOwned;
    /// Identifies the type in messages between nodes.
    const KIND: &'static str;
    const HISTORY: History;

    /// Applies a local client's update. Returns the payload to publish, if any.
    fn update(&mut self, me: Origin, update: Self::Payload) -> Result<Option<Self::Payload>, ErrorReply>;
    /// Merges a payload that a peer published.
    fn merge(&mut self, origin: Origin, payload: Self::Payload);
}

/// A grow-only set of all broadcast or added values.
#[derive(Debug, Default)]
pub(super) struct Values {
    known: BTreeSet<String>,
    pub(super) list: Vec<Value>,
}

impl Crdt for Values {
    type Payload = Value;
    const KIND: &'static str = "values";
    const HISTORY: History = History::All;

    fn update(&mut self, _: Origin, update: Value) -> Result<Option<Value>, ErrorReply> {
        let new = self.add(&update);
        Ok(new.then_some(update))
    }

    fn merge(&mut self, _: Origin, payload: Value) {
        self.add(&payload);
    }
}

impl Values {
    fn add(&mut self, value: &Value) -> bool {
        let new = self.known.insert(canonical(value));
        if new {
            self.list.push(value.clone());
        }
        new
    }
}

/// A counter. Each node publishes the running total of its own deltas, so only its newest payload matters.
#[derive(Debug, Default)]
pub(super) struct Counter {
    by_origin: BTreeMap<Origin, i64>,
}

impl Crdt for Counter {
    type Payload = i64;
    const KIND: &'static str = "counter";
    const HISTORY: History = History::Newest;

    fn update(&mut self, me: Origin, update: i64) -> Result<Option<i64>, ErrorReply> {
        let mine = self.by_origin.entry(me).or_default();
        let total = mine
            .checked_add(update)
            .ok_or_else(|| ErrorReply::new(Code::Abort, "delta: the counter would overflow"))?;
        *mine = total;
        Ok((update != 0).then_some(total))
    }

    fn merge(&mut self, origin: Origin, payload: i64) {
        self.by_origin.insert(origin, payload);
    }
}

impl Counter {
    pub(super) fn value(&self) -> Result<i64, ErrorReply> {
        let total: i128 = self.by_origin.values().map(|v| i128::from(*v)).sum();
        i64::try_from(total).map_err(|_| ErrorReply::new(Code::Abort, "the counter overflows 64 bits"))
    }
}

/// A CRDT and the broadcast protocol that replicates it.
#[derive(Debug)]
pub(super) struct ReplicatedCrdt<S: Crdt> {
    me: Origin,
    protocol: Broadcast<S::Payload>,
    /// The view at the last call of [`Self::new_role`].
    last_view: View,
    pub(super) state: S,
}

impl<S: Crdt> ReplicatedCrdt<S> {
    pub(super) fn new(node: NodeIndex, nodes: NodeIndex, incarnation: u64, config: Config, now: Time) -> Self {
        let protocol = Broadcast::new(node, nodes, incarnation, S::HISTORY, config, Planted::NONE, now);
        ReplicatedCrdt { me: Origin { node, incarnation }, protocol, last_view: View::default(), state: S::default() }
    }

    pub(super) fn deadline(&self) -> Time {
        self.protocol.deadline()
    }

    /// The epoch, if this node has become the hub since the last call.
    pub(super) fn new_role(&mut self) -> Option<u64> {
        let view = self.protocol.view();
        let new = view != self.last_view && view.epoch > 0 && view.hub == self.me.node;
        self.last_view = view;
        new.then_some(view.epoch)
    }

    pub(super) fn update(&mut self, now: Time, update: S::Payload) -> Result<Vec<(NodeIndex, Value)>, ErrorReply> {
        Ok(match self.state.update(self.me, update)? {
            Some(payload) => self.pump(now, Input::Publish(payload)),
            None => Vec::new(),
        })
    }

    pub(super) fn wake(&mut self, now: Time) -> Vec<(NodeIndex, Value)> {
        self.pump(now, Input::Wake)
    }

    /// Handles a protocol message from a peer.
    pub(super) fn receive(
        &mut self,
        now: Time,
        from: NodeIndex,
        message: &Value,
    ) -> Result<Vec<(NodeIndex, Value)>, ErrorReply> {
        let message = Message::<S::Payload>::deserialize(message)
            .map_err(|e| ErrorReply::malformed("message", &e.to_string()))?;
        Ok(self.pump(now, Input::Message { from, message }))
    }

    fn pump(&mut self, now: Time, input: Input<S::Payload>) -> Vec<(NodeIndex, Value)> {
        self.protocol.handle(now, input);
        let mut sends = Vec::new();
        while let Some(output) = self.protocol.poll() {
            match output {
                Output::Send { to, message } => {
                    let message = serde_json::to_value(message).expect("messages are always serializable");
                    sends.push((to, message));
                }
                Output::Deliver { origin, payload, .. } => self.state.merge(origin, payload),
            }
        }
        sends
    }
}
