//! The Maelstrom node. It is sans-IO like the core, except for the random ids of `generate`.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use gossip_client::OpId;
use gossip_core::mutants::Planted;
use gossip_core::time::Time;
use serde_json::{Value, json};

use super::gossip::Gossip;
use super::kv::Kv;
use super::logs::Logs;
use super::replica::{Effect, Replica, Service};
use super::txn::Lists;
use super::wire::{Body, Caller, Code, Envelope, ErrorReply, body, field, text};

/// The settings of a node.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The shortest time between two gossip pushes.
    pub batch: Duration,
    /// The incarnation: a number that differs on each start, such as the start time.
    pub incarnation: u64,
    /// The result of a keyless read before any add: `[]` for a set, `0` for a counter.
    pub empty_value: Value,
    /// The bug to plant in gossip.
    pub planted: Planted,
}

#[derive(Debug)]
struct Identity {
    name: String,
    /// This node's index in `nodes`.
    index: u64,
    nodes: Vec<String>,
}

/// A Maelstrom node. Pass it each line of stdin, write each [`Node::poll`] result to stdout, and wake it at
/// [`Node::deadline`].
///
/// Each workload's component is created on its first request.
#[derive(Debug)]
pub struct Node {
    settings: Settings,
    now: Time,
    identity: Option<Identity>,
    broadcasts: bool,
    gossip: Option<Gossip>,
    kv: Option<Replica<Kv>>,
    lists: Option<Replica<Lists>>,
    logs: Option<Replica<Logs>>,
    out: VecDeque<Envelope>,
    log: Vec<String>,
    failed: Option<String>,
}

impl Node {
    /// A node that waits for `init`.
    pub fn new(settings: Settings) -> Self {
        Node {
            settings,
            now: Time::ZERO,
            identity: None,
            broadcasts: false,
            gossip: None,
            kv: None,
            lists: None,
            logs: None,
            out: VecDeque::new(),
            log: Vec::new(),
            failed: None,
        }
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The next message for stdout.
    pub fn poll(&mut self) -> Option<Envelope> {
        self.out.pop_front()
    }

    /// Takes the pending log messages for stderr.
    pub fn take_log(&mut self) -> Vec<String> {
        std::mem::take(&mut self.log)
    }

    /// A fatal error, if any. The process must write the remaining output of [`Self::poll`], and exit with this
    /// message.
    pub fn failed(&self) -> Option<&str> {
        self.failed.as_deref()
    }

    /// When [`Node::wake`] is due at the latest.
    pub fn deadline(&self) -> Time {
        let all = [
            self.gossip.as_ref().map(Gossip::deadline),
            self.kv.as_ref().map(Replica::deadline),
            self.lists.as_ref().map(Replica::deadline),
            self.logs.as_ref().map(Replica::deadline),
        ];
        all.into_iter().flatten().min().unwrap_or(Time::MAX)
    }

    /// Fires the timers that are due.
    pub fn wake(&mut self, now: Time) {
        self.now = self.now.max(now);
        let now = self.now;
        if let Some(gossip) = &mut self.gossip {
            gossip.wake(now);
        }
        self.send_gossip();
        let effects = self.kv.as_mut().map(|r| r.wake(now)).unwrap_or_default();
        self.apply_effects::<Kv>(effects);
        let effects = self.lists.as_mut().map(|r| r.wake(now)).unwrap_or_default();
        self.apply_effects::<Lists>(effects);
        let effects = self.logs.as_mut().map(|r| r.wake(now)).unwrap_or_default();
        self.apply_effects::<Logs>(effects);
    }

    /// Handles a line of stdin, which may be invalid UTF-8.
    pub fn line(&mut self, now: Time, line: &[u8]) {
        match serde_json::from_slice::<Envelope>(line) {
            Ok(envelope) => self.receive(now, envelope),
            Err(e) => self.log.push(format!("invalid message: {e}")),
        }
    }

    /// Handles a parsed message.
    pub fn receive(&mut self, now: Time, envelope: Envelope) {
        self.now = self.now.max(now);
        let Envelope { src, body, .. } = envelope;
        let kind = match text(&body, "type") {
            Ok(kind) => kind.to_owned(),
            Err(error) => return self.refuse(&src, &body, error),
        };
        let peer = self.identity.as_ref().and_then(|i| i.nodes.iter().position(|n| *n == src));
        let result = match (kind.as_str(), peer) {
            ("gossip", Some(peer)) => self.peer_gossip(peer as u64, &body),
            ("group", Some(peer)) => self.peer_group(peer as u64 + 1, &body),
            _ => return self.request(&src, &kind, &body),
        };
        if let Err(error) = result {
            self.log.push(format!("dropped a message from {src}: {}", error.text));
        }
    }

    fn request(&mut self, src: &str, kind: &str, request: &Body) {
        let Some(msg_id) = request.get("msg_id").and_then(Value::as_u64) else {
            return self.refuse(src, request, ErrorReply::malformed("msg_id", "must be a non-negative integer"));
        };
        let caller = Caller { name: src.into(), msg_id };
        if kind == "init" {
            let result = self.init(request);
            return self.reply(&caller, result);
        }
        if self.identity.is_none() {
            return self.reply(&caller, Err(not_initialized()));
        }
        match kind {
            "read" if request.contains_key("key") => self.ask::<Kv>(caller, kind, request),
            "write" | "cas" => self.ask::<Kv>(caller, kind, request),
            "txn" => self.ask::<Lists>(caller, kind, request),
            "send" | "poll" | "commit_offsets" | "list_committed_offsets" => self.ask::<Logs>(caller, kind, request),
            _ => {
                let result = self.answer(kind, request);
                self.reply(&caller, result);
            }
        }
    }

    /// Handles the requests that need no Raft round trip.
    fn answer(&mut self, kind: &str, request: &Body) -> Result<Body, ErrorReply> {
        match kind {
            "read" => self.view(),
            "echo" => Ok(body(json!({ "type": "echo_ok", "echo": field(request, "echo")? }))),
            "topology" => {
                // Gossip chooses its own peers, but can join before the first value arrives.
                field(request, "topology")?;
                self.with_gossip(|_, _| Ok(()))?;
                self.broadcasts = true;
                Ok(body(json!({ "type": "topology_ok" })))
            }
            "broadcast" => {
                let message = field(request, "message")?;
                self.broadcasts = true;
                self.with_gossip(|gossip, now| gossip.add_value(now, message))?;
                Ok(body(json!({ "type": "broadcast_ok" })))
            }
            "add" => {
                match (request.get("element"), request.get("delta")) {
                    (Some(element), None) => self.with_gossip(|gossip, now| gossip.add_value(now, element))?,
                    (None, Some(delta)) => {
                        let delta =
                            delta.as_i64().ok_or_else(|| ErrorReply::malformed("delta", "must be an integer"))?;
                        self.with_gossip(|gossip, now| gossip.add_delta(now, delta))?;
                    }
                    _ => return Err(ErrorReply::malformed("element, delta", "exactly one must be specified")),
                }
                Ok(body(json!({ "type": "add_ok" })))
            }
            "generate" => {
                // The client library's idempotency keys are 128 random bits, so nodes and restarts need no
                // coordination.
                Ok(body(json!({ "type": "generate_ok", "id": OpId::random().to_string() })))
            }
            _ => Err(ErrorReply::new(Code::NotSupported, format!("type: unknown request type {kind:?}"))),
        }
    }

    fn init(&mut self, request: &Body) -> Result<Body, ErrorReply> {
        let name = text(request, "node_id")?.to_owned();
        let nodes = super::wire::list(request, "node_ids")?;
        let nodes: Option<Vec<String>> = nodes.iter().map(|n| n.as_str().map(str::to_owned)).collect();
        let nodes = nodes.ok_or_else(|| ErrorReply::malformed("node_ids", "must be strings"))?;
        if nodes.iter().collect::<BTreeSet<_>>().len() < nodes.len() {
            return Err(ErrorReply::malformed("node_ids", "must not contain duplicates"));
        }
        let index = nodes.iter().position(|n| *n == name);
        let index = index.ok_or_else(|| ErrorReply::malformed("node_ids", "must contain node_id"))?;
        match &self.identity {
            Some(known) if known.name != name || known.nodes != nodes => {
                return Err(ErrorReply::malformed("node_id", "this node was already initialized with different ids"));
            }
            _ => self.identity = Some(Identity { name, index: index as u64, nodes }),
        }
        Ok(body(json!({ "type": "init_ok" })))
    }

    /// The response to a read without a key.
    fn view(&self) -> Result<Body, ErrorReply> {
        let values = self.gossip.as_ref().map(Gossip::values).unwrap_or_default();
        if self.broadcasts {
            return Ok(body(json!({ "type": "read_ok", "messages": values })));
        }
        let value = match self.gossip.as_ref().map(Gossip::counter).transpose()?.flatten() {
            Some(counter) => json!(counter),
            None if values.is_empty() => self.settings.empty_value.clone(),
            None => Value::Array(values),
        };
        Ok(body(json!({ "type": "read_ok", "value": value })))
    }

    fn reply(&mut self, caller: &Caller, result: Result<Body, ErrorReply>) {
        let me = self.identity.as_ref().map_or("", |i| i.name.as_str());
        self.out.push_back(caller.answer(me, result));
    }

    /// Replies to a malformed request with an error, or logs it if it has no `msg_id`.
    fn refuse(&mut self, src: &str, body: &Body, error: ErrorReply) {
        match body.get("msg_id").and_then(Value::as_u64) {
            Some(msg_id) => self.reply(&Caller { name: src.into(), msg_id }, Err(error)),
            None => self.log.push(format!("dropped a message from {src}: {}", error.text)),
        }
    }

    fn send(&mut self, to: usize, body: Body) {
        let Some(identity) = &self.identity else { return };
        if let Some(dest) = identity.nodes.get(to) {
            self.out.push_back(Envelope { src: identity.name.clone(), dest: dest.clone(), body });
        }
    }
}

fn not_initialized() -> ErrorReply {
    ErrorReply::new(Code::TemporarilyUnavailable, "not initialized")
}

/// Finds a node's component by its type.
trait Component: Sized {
    fn of(node: &mut Node) -> &mut Option<Self>;
}

macro_rules! components {
    ($($field:ident: $component:ty,)*) => {
        $(impl Component for $component {
            fn of(node: &mut Node) -> &mut Option<Self> {
                &mut node.$field
            }
        })*
    };
}

components! {
    kv: Replica<Kv>,
    lists: Replica<Lists>,
    logs: Replica<Logs>,
}

impl Node {
    /// Calls `action` on the gossip component, which is created on first use, and sends its packets.
    fn with_gossip(
        &mut self,
        action: impl FnOnce(&mut Gossip, Time) -> Result<(), ErrorReply>,
    ) -> Result<(), ErrorReply> {
        let gossip = match &mut self.gossip {
            Some(gossip) => gossip,
            unused => {
                let identity = self.identity.as_ref().ok_or_else(not_initialized)?;
                let Settings { batch, incarnation, planted, .. } = self.settings;
                let place = (identity.index, identity.nodes.len() as u64);
                let gossip = Gossip::new(place, incarnation, batch, planted, self.now);
                let gossip = gossip.map_err(|e| ErrorReply::new(Code::Abort, format!("gossip cannot start: {e}")))?;
                self.log.push("gossip started".into());
                unused.insert(gossip)
            }
        };
        let result = action(gossip, self.now);
        self.send_gossip();
        result
    }

    fn send_gossip(&mut self) {
        while let Some((to, packet)) = self.gossip.as_mut().and_then(Gossip::poll) {
            self.send(to as usize, body(json!({ "type": "gossip", "packet": packet })));
        }
    }

    fn peer_gossip(&mut self, from: u64, message: &Body) -> Result<(), ErrorReply> {
        let packet = text(message, "packet")?;
        self.with_gossip(|gossip, now| gossip.receive(now, from, packet))
    }

    /// The replica of this state machine, created on first use. `None` before `init`.
    fn replica<M: Service>(&mut self) -> Option<&mut Replica<M>>
    where
        Replica<M>: Component,
    {
        let identity = self.identity.as_ref()?;
        let me = identity.index + 1;
        let nodes = identity.nodes.len() as u64;
        let seed = self.settings.incarnation ^ me;
        let now = self.now;
        Some(Component::of(self).get_or_insert_with(|| Replica::new(me, nodes, seed, now)))
    }

    fn ask<M: Service>(&mut self, caller: Caller, kind: &str, request: &Body)
    where
        Replica<M>: Component,
    {
        let now = self.now;
        let effects = self.replica::<M>().map(|r| r.request(now, caller, kind, request)).unwrap_or_default();
        self.apply_effects::<M>(effects);
    }

    fn peer_group(&mut self, from: u64, message: &Body) -> Result<(), ErrorReply> {
        let packet = field(message, "packet")?;
        match text(message, "of")? {
            Kv::NAME => self.peer_packet::<Kv>(from, packet),
            Lists::NAME => self.peer_packet::<Lists>(from, packet),
            Logs::NAME => self.peer_packet::<Logs>(from, packet),
            _ => return Err(ErrorReply::malformed("of", "must be kv, lists or logs")),
        }
        Ok(())
    }

    fn peer_packet<M: Service>(&mut self, from: u64, packet: &Value)
    where
        Replica<M>: Component,
    {
        let now = self.now;
        let effects = self.replica::<M>().map(|r| r.receive(now, from, packet)).unwrap_or_default();
        self.apply_effects::<M>(effects);
    }

    fn apply_effects<M: Service>(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Reply(caller, result) => self.reply(&caller, result),
                Effect::Log(line) => self.log.push(line),
                Effect::Fatal(line) => self.failed = self.failed.take().or(Some(line)),
                Effect::Packet(to, packet) => {
                    let message = body(json!({ "type": "group", "of": M::NAME, "packet": packet }));
                    self.send(to as usize - 1, message);
                }
            }
        }
    }
}
