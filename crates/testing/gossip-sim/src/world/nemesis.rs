//! Records faults in the history when they take effect, under the same names as in local and Jepsen runs.

use gossip_check::history::Value;

use super::World;
use super::clock::Clock;
use super::queue::MILLI;
use crate::faults::schedule::{Action, Planned};
use crate::time::TRUE_RATE;

impl World {
    /// Records the operation `f` on one node.
    pub(super) fn nemesis(&mut self, f: &str, place: usize) {
        let value = Value::Vec(vec![self.machines[place].name.as_str().into()]);
        self.history.nemesis(self.queue.now(), f, value);
    }

    /// Records the clocks that start skewed. The history checker needs them to decide whether leases may overlap.
    pub(super) fn record_clocks(&mut self) {
        let nodes = self.machines.iter().map(|machine| (machine.name.as_str(), &machine.clock));
        let workers = self.workers.iter().map(|worker| (worker.name.as_str(), &worker.clock));
        let skewed = nodes.chain(workers).filter(|(_, clock)| clock.rate() != TRUE_RATE);
        let skews: Vec<(&str, Value)> = skewed.map(|(name, clock)| (name, skew(clock))).collect();
        if !skews.is_empty() {
            let value = named(skews);
            self.history.nemesis(self.queue.now(), "skew", value);
        }
    }

    fn record_clock(&mut self, name: &str, value: Value) {
        self.history.nemesis(self.queue.now(), "skew", named([(name, value)]));
    }

    /// Records the start of a scheduled fault. Kills, pauses and replacements are recorded where they happen.
    pub(super) fn record_fault(&mut self, planned: &Planned, place: Option<usize>) {
        let now = self.queue.now();
        match &planned.action {
            Action::Cut(links) => self.history.nemesis(now, "start-partition", self.grudge(links)),
            Action::Hold(links) => self.history.nemesis(now, "start-hold-link", self.grudge(links)),
            Action::Slow(links, slowness) => {
                let value = self.grudge(links);
                let value = Value::map([("links", value), ("times", number(*slowness))]);
                self.history.nemesis(now, "start-slow-link", value);
            }
            Action::WorkerRate(worker, _) => {
                let worker = &self.workers[*worker];
                let name = worker.name.as_str().to_owned();
                let value = skew(&worker.clock);
                self.record_clock(&name, value);
            }
            Action::JumpWall(..) | Action::Rate(..) => {
                let Some(machine) = place.map(|place| &self.machines[place]) else { return };
                let name = machine.name.clone();
                let value = skew(&machine.clock);
                self.record_clock(&name, value);
            }
            Action::CutWorker(worker) | Action::PauseWorker(worker) => {
                let value = Value::Vec(vec![self.workers[*worker].name.as_str().into()]);
                self.history.nemesis(now, &format!("start-{}", planned.fault.name()), value);
            }
            Action::Kill { .. } | Action::KillAll | Action::Pause(_) | Action::Replace(_) | Action::Nothing => {}
            _ => {
                let name = place.map_or(Value::Nil, |place| self.machines[place].name.as_str().into());
                self.history.nemesis(now, &format!("start-{}", planned.fault.name()), name);
            }
        }
    }

    /// Records the end of a scheduled fault.
    pub(super) fn record_fault_end(&mut self, planned: &Planned) {
        let now = self.queue.now();
        match &planned.action {
            Action::Cut(links) => self.history.nemesis(now, "stop-partition", self.grudge(links)),
            Action::Hold(links) => self.history.nemesis(now, "stop-hold-link", self.grudge(links)),
            Action::Slow(links, _) => self.history.nemesis(now, "stop-slow-link", self.grudge(links)),
            Action::Kill { .. } | Action::KillAll | Action::Pause(_) => {}
            _ => self.history.nemesis(now, &format!("stop-{}", planned.fault.name()), Value::Nil),
        }
    }

    /// Cut links in Jepsen's format: a map from each node to the nodes whose messages it drops.
    fn grudge(&self, links: &[(usize, usize)]) -> Value {
        let name = |place: usize| Value::from(self.machines[place].name.as_str());
        let by_receiver = (0..self.machines.len()).map(|to| {
            let senders: Vec<Value> = links.iter().filter(|link| link.1 == to).map(|link| name(link.0)).collect();
            (self.machines[to].name.as_str(), Value::Vec(senders))
        });
        named(by_receiver.filter(|(_, senders)| senders.items().is_some_and(|items| !items.is_empty())))
    }
}

fn number(n: u64) -> Value {
    Value::Int(i64::try_from(n).unwrap_or(i64::MAX))
}

fn skew(clock: &Clock) -> Value {
    let wall_ms = clock.wall_offset() / MILLI as i64;
    Value::map([("rate-ppm", number(clock.rate())), ("wall-ms", Value::Int(wall_ms))])
}

/// A map whose keys are strings, not keywords.
fn named<'a>(pairs: impl IntoIterator<Item = (&'a str, Value)>) -> Value {
    let mut map = gossip_check::history::Map::new();
    for (name, value) in pairs {
        map.insert(name.into(), value);
    }
    map.into()
}
