//! Tracks which nodes are mutually reachable, and since when.
//!
//! Two nodes are mutually reachable if messages can pass both ways, directly or through running nodes.
//! After a fault ends, the nodes that it separated get twice the time bound, so that they can start
//! and reconnect. Both need syncs after a restart, so a slow disk adds to that time.

use std::collections::{BTreeMap, BTreeSet};

use super::Bounds;
use crate::allowances::Exemption;
use crate::bounds::Excuse;
use crate::facts::healing::Healing;
use crate::faults::spans::affected;
use crate::faults::{Effect, HEAL, declares, starts, stops, sync_delay, targets};
use crate::history::{Name, Op, Value, name};

type Pair<'a> = (Name<'a>, Name<'a>);

pub(super) struct Reachability<'a> {
    nodes: BTreeSet<Name<'a>>,
    bounds: Bounds,
    cut: BTreeSet<Pair<'a>>,
    /// Nodes that were killed or removed.
    stopped: BTreeSet<Name<'a>>,
    paused: BTreeSet<Name<'a>>,
    /// Nodes that were added again.
    /// A node's view lists the new member only once the Raft log has reached that node, which a fault can prevent.
    joining: BTreeSet<Name<'a>>,
    /// When each node's process last started.
    started: BTreeMap<Name<'a>, i64>,
    /// How much longer a sync takes on the slow disks, or 0.
    sync_delay: i64,
    /// When the last fault of the disks ended.
    disks_fast_since: i64,
    /// Until when slow disks can delay the start of each node.
    starting: BTreeMap<Name<'a>, i64>,
    /// Pairs with a working link in both directions.
    direct: BTreeSet<Pair<'a>>,
    since: BTreeMap<Pair<'a>, i64>,
    /// Since when each pair has had a direct link, or one through a single peer. Probes use no longer path.
    near_since: BTreeMap<Pair<'a>, i64>,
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
            sync_delay: 0,
            disks_fast_since: 0,
            starting: BTreeMap::new(),
            direct: BTreeSet::new(),
            since: BTreeMap::new(),
            near_since: BTreeMap::new(),
            healthy_since: None,
        };
        reach.update(0, false);
        reach
    }

    /// Applies a nemesis op that took effect at `now`.
    pub(super) fn take(&mut self, op: &'a Op, now: i64) {
        // Slow disks also keep the log from reaching a new node.
        let faultless_since = self.healthy_since.filter(|_| self.sync_delay == 0);
        if faultless_since.is_some_and(|since| now - since.max(self.disks_fast_since) > self.bounds.healthy) {
            self.joining.clear();
        }
        self.track_disks(op, now);
        let f = &*op.f;
        let restarts = starts(f, &[Effect::RestartsNode]) || stops(f, &[Effect::RestartsNode]);
        let is_repair = f == HEAL || restarts || stops(f, &Effect::DISCONNECTING);
        if f == HEAL {
            self.heal(op, now);
        } else if restarts {
            let running: Vec<Name<'a>> = targets(op).into_iter().filter(|node| !self.stopped.contains(node)).collect();
            self.restart(&running, now);
        } else if is_repair {
            self.stop_fault(op, now);
        } else if starts(f, &Effect::DISCONNECTING) {
            self.start_fault(op);
        } else {
            return;
        }
        self.update(now, is_repair);
    }

    /// Applies a record of a custom step. The first comes with the `completion`, which names the nodes.
    pub(super) fn take_custom(&mut self, op: &'a Op, completion: Option<&'a Op>) {
        if !declares(op, &Effect::DECLARABLE) {
            return;
        }
        let nodes = affected(completion.unwrap_or(op));
        let is_over = completion.is_none() && !op.has_failed();
        if !is_over {
            // After a failed step, the nodes may be down until the faults are healed.
            self.stopped.extend(nodes);
        } else if declares(op, &[Effect::RestartsNode]) {
            self.restart(&nodes, op.time);
        } else {
            self.stopped.retain(|node| !nodes.contains(node));
        }
        self.update(op.time, is_over);
    }

    fn track_disks(&mut self, op: &Op, now: i64) {
        if let Some(delay) = sync_delay(op) {
            self.sync_delay = delay;
            for (node, _) in self.started.iter().filter(|(_, started)| now - **started < self.bounds.healthy) {
                self.starting.insert(node.clone(), now + start_time(delay));
            }
        } else if op.f == HEAL || stops(&op.f, &[Effect::SlowsSyncs]) {
            // A sync that is in progress outlasts the fault.
            let last_sync_ends = now + self.sync_delay;
            if std::mem::take(&mut self.sync_delay) > 0 {
                self.disks_fast_since = last_sync_ends;
            }
            self.starting.values_mut().for_each(|until| *until = last_sync_ends.min(*until));
        }
    }

    fn start_fault(&mut self, op: &'a Op) {
        if starts(&op.f, &[Effect::CutsLinks]) {
            let links = op.value.get("cut").and_then(Value::items).unwrap_or_default();
            let pair = |link: &'a Value| match link.items()? {
                [from, to] => Some((name(from), name(to))),
                _ => None,
            };
            // A failed stop op may have left earlier links cut.
            self.cut.extend(links.iter().filter_map(pair));
        }
        if starts(&op.f, &[Effect::PausesNode]) {
            self.paused.extend(targets(op));
        }
        if starts(&op.f, &[Effect::StopsNode]) {
            self.stopped.extend(targets(op));
        }
    }

    fn stop_fault(&mut self, op: &'a Op, now: i64) {
        let nodes = targets(op);
        if stops(&op.f, &[Effect::CutsLinks]) {
            self.cut.clear();
        }
        if stops(&op.f, &[Effect::PausesNode]) {
            // Without a list of nodes, the op resumes all paused nodes.
            self.paused.retain(|node| !op.value.is_nil() && !nodes.contains(node));
        }
        if stops(&op.f, &[Effect::StopsNode]) {
            self.restart(&nodes, now);
        }
        if stops(&op.f, &[Effect::RemovesNode]) {
            self.joining.extend(nodes);
        }
    }

    fn heal(&mut self, op: &'a Op, now: i64) {
        let stopped: Vec<Name<'a>> = self.stopped.iter().cloned().collect();
        self.restart(&stopped, now);
        self.paused.clear();
        self.cut.clear();
        self.stopped = match Healing::of(op, &self.nodes) {
            Healing::Over { still_faulty } => still_faulty,
            Healing::Open | Healing::Truncated => self.nodes.clone(),
        };
    }

    fn restart(&mut self, nodes: &[Name<'a>], now: i64) {
        for node in nodes {
            self.stopped.remove(node);
            self.paused.remove(node);
            self.started.insert(node.clone(), now);
            if self.sync_delay > 0 {
                self.starting.insert(node.clone(), now + start_time(self.sync_delay));
            }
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
            let is_apart = !self.passes(a, b) || !self.passes(b, a);
            if Exemption::UnlistedNode.applies_if(may_be_unlisted) || Exemption::Unreachable.applies_if(is_apart) {
                self.since.remove(&pair);
                continue;
            }
            if !self.cut.contains(&pair) && !self.cut.contains(&(b.clone(), a.clone())) {
                self.direct.insert(pair.clone());
            }
            let is_unaffected = was_direct && self.bounds.degraded.is_some();
            if is_repair && !is_unaffected {
                self.since.insert(pair, now + self.bounds.reconnection());
            } else {
                self.since.entry(pair).or_insert(now);
            }
        }
        let linked = |a: &Name<'a>, b: &Name<'a>| self.direct.contains(&(a.clone(), b.clone()));
        let is_near =
            |(a, b): &&Pair<'a>| linked(a, b) || self.nodes.iter().any(|via| linked(a, via) && linked(via, b));
        let since = |pair: &Pair<'a>| (pair.clone(), self.near_since.get(pair).copied().unwrap_or(now));
        self.near_since = self.since.keys().filter(is_near).map(since).collect();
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
        let pair = (owner.clone(), reader.clone());
        let is_needed = |node: &Name<'a>| node == owner || node == reader || !self.direct.contains(&pair);
        let started =
            self.starting.iter().filter(|(node, _)| is_needed(node)).map(|(_, at)| at + self.bounds.reconnection());
        Some(started.fold(*self.since.get(&pair)?, i64::max))
    }

    /// The time by which `reader` must have learned that `node` is alive. `None` if it cannot probe that node.
    pub(super) fn refuted_by(&self, node: &Name<'a>, reader: &Name<'a>) -> Option<i64> {
        let near = *self.near_since.get(&(node.clone(), reader.clone()))?;
        Some(near.max(self.since(node, reader)?).saturating_add(self.bounds.longest()))
    }

    /// When the node's process last started.
    pub(super) fn started(&self, node: &Name<'a>) -> i64 {
        self.started.get(node).copied().unwrap_or(i64::MIN)
    }

    /// The time bound for a metadata entry that was published at `published` and could propagate from time `from`.
    pub(super) fn bound(&self, published: i64, from: i64) -> i64 {
        let Bounds { healthy, degraded } = self.bounds;
        let was_healthy = self.healthy_since.is_some_and(|since| since <= from);
        // The time to reconnect counts towards the longer bound.
        // The sum of both would exceed the duration of most faults.
        let reconnecting = from.saturating_sub(published).min(self.bounds.reconnection());
        degraded.filter(|_| !was_healthy).map_or(healthy, |degraded| healthy.max(degraded - reconnecting))
    }
}

/// The time that a node's start can lose if each sync takes this much longer.
fn start_time(sync_delay: i64) -> i64 {
    i64::from(Excuse::RecoverySyncs.amount()) * sync_delay
}
