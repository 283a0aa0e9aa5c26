//! Finds the faults that took effect, for the pass criteria.

use std::collections::{BTreeMap, BTreeSet};

use crate::facts::is_of_service;
use crate::faults::{
    Effect, Fault as Kind, HEAL, completes, confirming_stop, custom_name, declares, is_custom, starts, stops,
};
use crate::history::{Name, Op, Process, name};

/// A fault that took place.
struct Fault<'a> {
    /// The op that started the fault.
    op: &'a Op,
    /// The op that ended the fault, if any.
    end: Option<&'a Op>,
    /// The nodes that the fault still affects.
    nodes: BTreeSet<Name<'a>>,
}

impl Fault<'_> {
    /// The name of the fault's kind, or of the nemesis that is written in Clojure.
    fn title(&self) -> Option<&str> {
        if is_of_workers(self.op) {
            return Some("pause-workers");
        }
        custom_name(self.op).or(Kind::started_by(&self.op.f).map(Kind::name))
    }

    /// Whether a record of the step that ended the fault says that it had no effect.
    fn ended_without_effect(&self, steps: &[&Op]) -> bool {
        let Some(end) = self.end else { return false };
        let mut records =
            steps[steps.partition_point(|op| op.index < end.index)..].iter().take_while(|op| op.f == end.f);
        records.any(|op| op.reason().as_deref() == Some("no-effect"))
    }

    /// An op that lists no nodes ends the fault on all nodes. Workers are paused and resumed separately from nodes.
    fn is_ended_by(&self, end: &Op) -> bool {
        let named = nodes(end);
        end.f == HEAL
            || (Kind::started_by(&self.op.f).is_some_and(|kind| kind.stop() == end.f)
                && !end.is_failed_repair()
                && is_of_workers(self.op) == is_of_workers(end)
                && (named.is_empty() || self.nodes.is_subset(&named)))
    }
}

/// The faults in order of their start, excluding those that failed.
fn faults<'a>(ops: impl IntoIterator<Item = &'a Op>) -> Vec<Fault<'a>> {
    let mut faults: Vec<Fault<'a>> = Vec::new();
    let mut before: Option<&Op> = None;
    for op in ops.into_iter().filter(|op| op.process == Process::Nemesis) {
        if Kind::started_by(&op.f).is_none() {
            for fault in faults.iter_mut().filter(|fault| fault.end.is_none() && fault.is_ended_by(op)) {
                fault.end = Some(op);
            }
        } else if op.has_failed() {
            let failed = faults.iter().rposition(|fault| fault.end.is_none() && fault.op.f == op.f);
            failed.map(|at| faults.remove(at));
        } else if !before.is_some_and(|before| completes(before, op)) {
            faults.push(Fault { op, end: None, nodes: nodes(op) });
        }
        // Drop these nodes from the other active faults: a later resume op omits killed nodes, and a later start op
        // omits removed nodes.
        if starts(&op.f, &[Effect::StopsNode]) {
            let gone = nodes(op);
            for fault in faults.iter_mut().filter(|fault| fault.end.is_none() && fault.op.f != op.f) {
                fault.nodes.retain(|node| !gone.contains(node));
            }
        }
        before = Some(op);
    }
    faults
}

/// The nemesis's faults, without those that it reports as failed or ineffective.
fn effective_faults(ops: &[Op]) -> Vec<Fault<'_>> {
    let is_of_workload =
        |op: &Op| starts(&op.f, &[Effect::DisruptsScanners]) || stops(&op.f, &[Effect::DisruptsScanners]);
    let steps: Vec<&Op> = ops.iter().filter(|op| op.process == Process::Nemesis && !is_of_workload(op)).collect();
    let mut faults = faults(steps.iter().copied());
    faults.retain(|fault| !fault.ended_without_effect(&steps));
    faults
}

/// The number of faults whose effect was observed. A custom step must declare one, and some faults report theirs only
/// when they stop.
pub(crate) fn observed_faults(ops: &[Op]) -> u64 {
    let is_observed = |fault: &&Fault<'_>| match confirming_stop(&fault.op.f) {
        Some(stop) => fault.end.is_some_and(|end| end.f == stop),
        None => !is_custom(fault.op) || declares(fault.op, &Effect::DECLARABLE),
    };
    effective_faults(ops).iter().filter(is_observed).count() as u64
}

/// How often the nemesis injected each kind of fault.
pub fn injected_faults(ops: &[Op]) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for title in effective_faults(ops).iter().filter_map(Fault::title) {
        *counts.entry(title.to_owned()).or_default() += 1;
    }
    counts
}

/// The notes in which the nemesis says that it replaced a fault that the machine cannot inject.
pub fn substitutes(ops: &[Op]) -> BTreeSet<String> {
    let steps = ops.iter().filter(|op| op.process == Process::Nemesis);
    steps.filter_map(|op| Some(op.ext.get("note")?.as_str()?.to_owned())).collect()
}

/// Whether a request on runs or shards began or ended while a fault was active.
pub fn had_load_during_a_fault(ops: &[Op]) -> bool {
    faults(ops).iter().any(|fault| {
        let end = fault.end.map_or(u64::MAX, |end| end.index);
        let later = &ops[ops.partition_point(|op| op.index <= fault.op.index)..];
        later.iter().take_while(|op| op.index < end).any(|op| op.is_client() && is_of_service(&op.f))
    })
}

/// How many node faults took place, and how many of them were active at the same time as one of another kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// Kills, pauses of nodes, partitions and removals.
    pub node_faults: usize,
    pub overlapping: usize,
}

/// Counts the overlapping node faults of a history.
pub fn overlap(ops: &[Op]) -> Overlap {
    let is_node_fault = |fault: &Fault<'_>| {
        starts(&fault.op.f, &Effect::DISCONNECTING)
            && !starts(&fault.op.f, &[Effect::CorruptsData])
            && !is_of_workers(fault.op)
    };
    let faults: Vec<Fault<'_>> = faults(ops).into_iter().filter(is_node_fault).collect();
    let mut overlapping = vec![false; faults.len()];
    for (first, fault) in faults.iter().enumerate() {
        let end = fault.end.map_or(u64::MAX, |end| end.index);
        let during = faults.iter().enumerate().skip(first + 1).take_while(|(_, other)| other.op.index < end);
        for (second, _) in during.filter(|(_, other)| other.op.f != fault.op.f) {
            overlapping[first] = true;
            overlapping[second] = true;
        }
    }
    Overlap { node_faults: faults.len(), overlapping: overlapping.into_iter().filter(|overlaps| *overlaps).count() }
}

fn is_of_workers(op: &Op) -> bool {
    op.value.get("workers").is_some()
}

fn nodes(op: &Op) -> BTreeSet<Name<'_>> {
    op.value.items().unwrap_or_default().iter().filter(|v| v.as_str().is_some()).map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::read_str;

    fn history(steps: &[(&str, &str)]) -> Vec<Op> {
        let line = |(at, (f, value)): (usize, &(&str, &str))| {
            format!("{{:process :nemesis :type :info :f :{f} :value {value} :time {at} :index {at}}}\n")
        };
        read_str(&steps.iter().enumerate().map(line).collect::<String>()).unwrap()
    }

    #[test]
    fn a_step_counts_as_one_fault_unless_it_had_no_effect() {
        let ops = history(&[
            ("kill", r#"["n1" "n2"] :step 0"#),
            ("kill-scanner", "nil"),
            ("kill", r#"["n1" "n2"] :step 0 :note "replaced""#),
            ("pause", r#"["n3"]"#),
            ("skew", "{:n1 {:wall-ms 5}}"),
            ("pause", r#"["n3"] :error [:no-effect ""]"#),
            ("slow-disk", r#"{:nodes ["n2"] :ms 50}"#),
            ("reset-disk", "nil"),
            ("reset-disk", r#"nil :error [:no-effect ""]"#),
        ]);
        assert_eq!(injected_faults(&ops), [("kill".to_owned(), 1), ("skew".to_owned(), 1)].into());
        assert_eq!(substitutes(&ops), ["replaced".to_owned()].into());
    }

    #[test]
    fn only_node_faults_of_different_kinds_overlap() {
        let count = |steps: &[(&str, &str)]| {
            let Overlap { node_faults, overlapping } = overlap(&history(steps));
            (overlapping, node_faults)
        };
        let kill = ("kill", "[\"n1\"]");
        let start = ("start", "nil");
        let pause = ("pause", "[\"n2\"]");
        assert_eq!(count(&[kill, start, pause]), (0, 2));
        assert_eq!(count(&[kill, pause, ("resume", "nil"), start, kill]), (2, 3));
        assert_eq!(count(&[kill, ("pause", "{:workers [1]}"), ("skew", "{}")]), (0, 1));
        let failed = ("pause", "[\"n2\"] :error [:no-effect \"\"]");
        assert_eq!(count(&[kill, pause, failed]), (0, 1));
        let twice = [("start-partition", "{:cut [:halves]} :step 0"), ("start-partition", "{:cut []} :step 0")];
        assert_eq!(count(&twice), (0, 1), "one step, recorded twice");
    }
}
