//! Tracks which nodes are mutually reachable, and since when.
//!
//! Two nodes are mutually reachable if messages can pass both ways, directly or through running nodes. After a fault ends, the
//! nodes that it separated get twice the time bound, so that they can start and reconnect.

use std::collections::{BTreeMap, BTreeSet};

use super::Bounds;
use crate::facts::healing::Healing;
use crate::history::{Name, Op, Value, name};

type Pair<'a> = (Name<'a>, Name<'a>);

pub(super) struct Reachability<'a> {
    nodes: BTreeSet<Name<'a>>,
    bounds: Bounds,
    cut: BTreeSet<Pair<'a>>,
    /// Nodes that were killed or removed.
    stopped: BTreeSet<Name<'a>>,
    paused: BTreeSet<Name<'a>>,
    /// Nodes that were added again. A node's view lists the new member only once the Raft log has reached that node, which a
    /// fault can prevent.
    joining: BTreeSet<Name<'a>>,
    /// When each node's process last started.
    started: BTreeMap<Name<'a>, i64>,
    /// Pairs with a working link in both directions.
    direct: BTreeSet<Pair<'a>>,
    since: BTreeMap<Pair<'a>, i64>,
    /// When the last fault ended. `None` while a fault is active.
    healthy_since: Option<i64>,
}

impl<'a> Reachability<'a> {
    pub(super) fn new(nodes: BTreeSet<Name<'a>>, bounds: Bounds) -> Self {
        let mut reach = Reachability {
            nodes,
            bounds,
            cut: BTreeSet::new(),
            stopped: BTreeSet::new(),
            paused: BTreeSet::new(),
            joining: BTreeSet::new(),
            started: BTreeMap::new(),
            direct: BTreeSet::new(),
            since: BTreeMap::new(),
            healthy_since: None,
        };
        reach.update(0, false);
        reach
    }

    /// Applies a nemesis op.
    pub(super) fn take(&mut self, op: &'a Op) {
        if self.healthy_since.is_some_and(|since| op.time - since > self.bounds.healthy) {
            self.joining.clear();
        }
        let listed = op.value.items().unwrap_or_default().iter().filter(|node| node.name().is_some());
        let names: Vec<Name<'a>> = listed.map(name).collect();
        match &*op.f {
            "start-partition" => {
                let links = op.value.get("cut").and_then(Value::items).unwrap_or_default();
                let pair = |link: &'a Value| Some((name(link.items()?.first()?), name(link.items()?.get(1)?)));
                // A failed stop op may have left earlier links cut.
                self.cut.extend(links.iter().filter_map(pair));
            }
            "stop-partition" => self.cut.clear(),
            "pause" => self.paused.extend(names),
            // Without a list of nodes, the op resumes all paused nodes.
            "resume" if op.value.is_nil() => self.paused.clear(),
            "resume" => self.paused.retain(|node| !names.contains(node)),
            "kill" | "power-loss" | "shrink" => self.stopped.extend(names),
            "damage-disk" => self.stopped.extend(op.value.get("node").filter(|node| node.name().is_some()).map(name)),
            "start" => self.restart(&names, op.time),
            "grow" => {
                self.restart(&names, op.time);
                self.joining.extend(names);
            }
            "upgrade" | "downgrade" => {
                let running: Vec<Name<'a>> = names.into_iter().filter(|node| !self.stopped.contains(node)).collect();
                self.restart(&running, op.time);
            }
            "heal" => {
                let stopped: Vec<Name<'a>> = self.stopped.iter().cloned().collect();
                self.restart(&stopped, op.time);
                self.paused.clear();
                self.cut.clear();
                self.stopped = match Healing::of(op, &self.nodes) {
                    Healing::Over { still_faulty } => still_faulty,
                    Healing::Open | Healing::Truncated => self.nodes.clone(),
                };
            }
            "skew" | "reset-clock" | "slow-sync" | "reset-sync" => return,
            _ => {}
        }
        let is_repair =
            matches!(&*op.f, "start" | "resume" | "grow" | "heal" | "stop-partition" | "upgrade" | "downgrade");
        self.update(op.time, is_repair);
    }

    fn restart(&mut self, nodes: &[Name<'a>], now: i64) {
        for node in nodes {
            self.stopped.remove(node);
            self.paused.remove(node);
            self.started.insert(node.clone(), now);
            self.direct.retain(|(a, b)| a != node && b != node);
        }
    }

    fn update(&mut self, now: i64, is_repair: bool) {
        let is_healthy = self.cut.is_empty() && self.stopped.is_empty() && self.paused.is_empty();
        self.healthy_since = is_healthy.then(|| self.healthy_since.unwrap_or(now));
        let pairs: Vec<Pair<'a>> =
            self.nodes.iter().flat_map(|a| self.nodes.iter().map(move |b| (a.clone(), b.clone()))).collect();
        for pair in pairs {
            let (a, b) = &pair;
            let may_be_unlisted = !is_healthy && (self.joining.contains(a) || self.joining.contains(b));
            let was_direct = self.direct.remove(&pair);
            if may_be_unlisted || !self.passes(a, b) || !self.passes(b, a) {
                self.since.remove(&pair);
                continue;
            }
            if !self.cut.contains(&pair) && !self.cut.contains(&(b.clone(), a.clone())) {
                self.direct.insert(pair.clone());
            }
            let is_unaffected = was_direct && self.bounds.degraded.is_some();
            if is_repair && !is_unaffected {
                self.since.insert(pair, now + self.bounds.healthy);
            } else {
                self.since.entry(pair).or_insert(now);
            }
        }
    }

    fn is_down(&self, node: &Name<'a>) -> bool {
        self.stopped.contains(node) || self.paused.contains(node)
    }

    /// Whether messages pass from `a` to `b`, directly or through other nodes.
    fn passes(&self, a: &Name<'a>, b: &Name<'a>) -> bool {
        if self.is_down(a) || self.is_down(b) {
            return false;
        }
        let mut reached = BTreeSet::from([a]);
        let mut todo = vec![a];
        while let Some(from) = todo.pop() {
            let running = self.nodes.iter().filter(|to| !self.is_down(to));
            for to in running.filter(|to| !self.cut.contains(&(from.clone(), (*to).clone()))) {
                if reached.insert(to) {
                    todo.push(to);
                }
            }
        }
        reached.contains(b)
    }

    /// The time from which `reader` must receive `owner`'s metadata. `None` if the two nodes are partitioned.
    pub(super) fn since(&self, owner: &Name<'a>, reader: &Name<'a>) -> Option<i64> {
        self.since.get(&(owner.clone(), reader.clone())).copied()
    }

    /// When the node's process last started.
    pub(super) fn started(&self, node: &Name<'a>) -> i64 {
        self.started.get(node).copied().unwrap_or(i64::MIN)
    }

    /// The time bound for a metadata entry that was published at `published` and could propagate from time `from`.
    pub(super) fn bound(&self, published: i64, from: i64) -> i64 {
        let Bounds { healthy, degraded } = self.bounds;
        let was_healthy = self.healthy_since.is_some_and(|since| since <= from);
        // The time to reconnect counts towards the longer bound. The sum of both would exceed the duration of most faults.
        let reconnecting = from.saturating_sub(published).min(healthy);
        degraded.filter(|_| !was_healthy).map_or(healthy, |degraded| healthy.max(degraded - reconnecting))
    }
}
