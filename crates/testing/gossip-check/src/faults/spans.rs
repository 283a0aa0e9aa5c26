//! When each fault was active on each node.
//!
//! A fault counts from the first record of its step, and a repair from the last.
//! A failed fault counts in full, because it may have been applied in part.
//! A failed repair does not count.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Effect, Fault, HEAL, completes, custom_name, declares, is_custom, starts, stops, sync_delay, targets};
use crate::history::{Name, Op, Process, Value, name};

/// One fault on one node.
#[derive(Clone, Debug)]
pub(crate) struct Span<'a> {
    pub(crate) fault: Fault,
    /// `None` for a fault of workers or scanners, and for a custom step without effects.
    pub(crate) node: Option<Name<'a>>,
    /// The record of what the step did. The spans of one step share it.
    pub(crate) op: &'a Op,
    /// In nanoseconds. The end is `i64::MAX` if the fault never ended.
    pub(crate) from: i64,
    pub(crate) to: i64,
    /// The first record of the first step that tried to end the fault, whether it succeeded or not.
    first_repair: i64,
}

impl<'a> Span<'a> {
    /// Whether the fault has any of these effects, by its kind or by its declaration.
    pub(crate) fn has(&self, effects: &[Effect]) -> bool {
        self.fault.has(effects) || declares(self.op, effects)
    }

    pub(crate) fn overlaps(&self, from: i64, to: i64) -> bool {
        self.from <= to && from <= self.to
    }

    /// When the node was certainly no member. During the rest of a removal, it may or may not be one.
    pub(crate) fn outside(&self) -> Option<Range<i64>> {
        (self.has(&[Effect::ShrinksCluster]) && !self.op.has_failed()).then_some(self.op.time..self.first_repair)
    }

    /// Whether this fault is active on the node of `earlier` between that fault's end and `time`.
    pub(crate) fn follows(&self, earlier: &Span<'_>, time: i64) -> bool {
        self.node == earlier.node && self.from < time && earlier.to < self.to
    }

    /// The links that the fault cuts, as sender and receiver.
    pub(crate) fn links(&self) -> Vec<[Name<'a>; 2]> {
        links(self.op)
    }

    /// How much longer each sync takes, in nanoseconds. `None` for other kinds of fault.
    pub(crate) fn sync_delay(&self) -> Option<i64> {
        sync_delay(self.op)
    }

    /// The bytes per second of a narrow link. `None` for other kinds of fault, and if only some links may be narrow.
    pub(crate) fn link_rate(&self) -> Option<i64> {
        let rate = self.op.value.get("bytes-per-second").and_then(Value::as_i64);
        rate.filter(|rate| *rate > 0 && self.has(&[Effect::NarrowsLinks]) && !self.op.has_failed())
    }

    /// The fault's name in reports.
    pub(crate) fn title(&self) -> &'a str {
        if is_of_workers(self.op) {
            return "pause-workers";
        }
        custom_name(self.op).unwrap_or(self.fault.name())
    }

    fn may_be_stopped_by(&self, stop: &Op) -> bool {
        let is_named = self.node.as_ref().is_some_and(|node| targets(stop).contains(node));
        stop.f == HEAL || (stop.f == self.fault.stop() && (is_named || stop.value.items().is_none()))
    }

    fn is_stopped_by(&self, stop: &Op) -> bool {
        if stop.f == HEAL || stop.is_failed_repair() {
            return stop.f == HEAL && heals(stop, self);
        }
        let is_named = self.node.as_ref().is_some_and(|node| targets(stop).contains(node));
        if self.fault.stop() == stop.f && is_of_workers(self.op) == is_of_workers(stop) {
            return is_named || self.node.is_none() || stop.value.items().is_none();
        }
        // A new process is neither dead nor paused, whichever step started it.
        let ends_with_the_process =
            self.fault.has(&[Effect::StopsNode, Effect::PausesNode]) && !self.fault.has(&[Effect::RemovesNode]);
        is_named && ends_with_the_process && stops(&stop.f, &[Effect::StopsNode])
    }
}

/// The spans of a history, in order of their start.
pub(crate) fn spans(ops: &[Op]) -> Vec<Span<'_>> {
    let mut spans: Vec<Span<'_>> = Vec::new();
    for (first, last) in steps(ops) {
        let restarts = Fault::ALL.iter().find(|fault| fault.has(&[Effect::RestartsNode]) && fault.stop() == last.f);
        if let Some(fault) = Fault::started_by(&last.f).or(restarts.copied()) {
            let mut nodes = affected(last);
            if last.has_failed() {
                nodes.extend(affected(first).into_iter().filter(|node| !affected(last).contains(node)));
            }
            let mut nodes: Vec<Option<Name<'_>>> = nodes.into_iter().map(Some).collect();

            // Scanners share their links with all other clients, so a cut is a client fault of the nodes that it lists.
            let cuts_clients = fault.has(&[Effect::DisruptsClients]) && !nodes.is_empty();
            let is_harmless = is_custom(last) && !declares(last, &Effect::DECLARABLE);
            if is_of_workers(last) || is_harmless || fault.has(&[Effect::DisruptsScanners]) && !cuts_clients {
                nodes = vec![None];
            }

            // A custom step that failed may have left its nodes down.
            let is_over = is_harmless || (is_custom(last) && !last.has_failed());
            let to = if is_over || fault.has(&[Effect::RestartsNode]) { last.time } else { i64::MAX };
            let span = |node| Span { fault, node, op: last, from: first.time, to, first_repair: i64::MAX };
            spans.extend(nodes.into_iter().filter(|_| last.reason().as_deref() != Some("skipped")).map(span));
            continue;
        }

        for span in spans.iter_mut().filter(|span| span.to == i64::MAX) {
            if span.may_be_stopped_by(last) {
                span.first_repair = span.first_repair.min(first.time);
            }
            if span.is_stopped_by(last) {
                span.to = last.time;
            }
        }
    }

    spans.sort_by_key(|span| span.from);
    spans
}

/// The first and the last record of each nemesis step. Faults of scanners may be recorded between them.
fn steps(ops: &[Op]) -> Vec<(&Op, &Op)> {
    let mut steps: Vec<(&Op, &Op)> = Vec::new();
    let is_of_scanners =
        |op: &Op| starts(&op.f, &[Effect::DisruptsScanners]) || stops(&op.f, &[Effect::DisruptsScanners]);
    for op in ops.iter().filter(|op| op.process == Process::Nemesis) {
        let previous = steps.iter_mut().rfind(|(first, _)| is_of_scanners(first) == is_of_scanners(op));
        let is_pending = |(first, last): &&mut (&Op, &Op)| {
            first.index == last.index && (completes(first, op) || (first.f == op.f && op.has_failed()))
        };
        match previous.filter(is_pending) {
            Some((_, last)) => *last = op,
            None => steps.push((op, op)),
        }
    }
    steps
}

fn heals(heal: &Op, span: &Span<'_>) -> bool {
    match heal.value.some("unmended").and_then(Value::items) {
        Some(unmended) => !unmended.iter().any(|node| Some(name(node)) == span.node),
        None => !heal.has_failed() || heal.reason().as_deref() == Some("not-serving"),
    }
}

fn is_of_workers(op: &Op) -> bool {
    op.value.get("workers").is_some()
}

fn links(op: &Op) -> Vec<[Name<'_>; 2]> {
    let links = op.value.get("cut").and_then(Value::items).unwrap_or_default().iter();
    links.filter_map(|link| Some([name(link.items()?.first()?), name(link.items()?.get(1)?)])).collect()
}

/// The nodes of a step. A partition affects the nodes that lose the most links, such as the smaller half.
pub(crate) fn affected(op: &Op) -> Vec<Name<'_>> {
    let mut lost: BTreeMap<Name<'_>, usize> = BTreeMap::new();
    for node in links(op).into_iter().flatten() {
        *lost.entry(node).or_default() += 1;
    }
    let most = lost.values().copied().max();
    let partitioned = lost.into_iter().filter(|(_, count)| Some(*count) == most).map(|(node, _)| node);
    let listed = op.value.get("nodes").and_then(Value::items).unwrap_or_default().iter();
    let clocks = op.value.as_map().into_iter().flat_map(|clocks| clocks.iter());
    let skewed = clocks.filter(|(_, clock)| clock.get("rate-ppm").or(clock.get("wall-ms")).is_some());
    // The keys of a map are strings in Jepsen, and keywords in the local tier.
    let named = listed.chain(skewed.map(|(node, _)| node)).filter(|node| node.name().is_some()).map(name);
    targets(op).into_iter().chain(named).chain(partitioned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::read_str;

    /// Each step's time is its position.
    fn found(steps: &[&str]) -> Vec<String> {
        let line = |(time, step)| format!("{{:process :nemesis :type :info :time {time} :f :{step}}}\n");
        let ops = read_str(&steps.iter().enumerate().map(line).collect::<String>()).unwrap();
        let text = |span: &Span<'_>| {
            format!("{} {} {}-{}", span.title(), span.node.as_deref().unwrap_or("-"), span.from, span.to.min(99))
        };
        spans(&ops).iter().map(text).collect()
    }

    #[test]
    fn a_step_that_is_recorded_twice_has_the_nodes_of_its_second_record() {
        let steps = [r#"kill :value [[:leader "n1"]]"#, r#"kill :value ["n3"]"#, "start", "start"];
        assert_eq!(found(&steps), ["kill n3 0-3"]);
    }

    #[test]
    fn each_node_recovers_by_the_step_that_names_it() {
        let steps = [
            r#"pause :value ["n1"]"#,
            "pause :value {:workers [1]}",
            r#"kill :value ["n1" "n2" "n3"]"#,
            r#"shrink :value ["n3"]"#,
            r#"start :value ["n1"]"#,
            r#"grow :value ["n3"]"#,
            "resume :value {:workers :all}",
        ];
        let expected =
            ["pause n1 0-4", "pause-workers - 1-6", "kill n1 2-4", "kill n2 2-99", "kill n3 2-5", "shrink n3 3-5"];
        assert_eq!(found(&steps), expected);
    }

    #[test]
    fn a_failed_fault_counts_and_a_failed_repair_does_not() {
        let kill = r#"kill :value ["n1"]"#;
        let steps = [kill, "kill :error [:failed]", "start", "start :error [:failed]", "heal"];
        assert_eq!(found(&steps), ["kill n1 0-4"]);
        assert_eq!(found(&[kill, r#"heal :value {:unmended ["n1"]}"#]), ["kill n1 0-99"]);
        assert_eq!(found(&[r#"shrink :value ["n1"] :error [:skipped]"#]), [""; 0]);
    }

    #[test]
    fn a_nemesis_in_clojure_gives_its_name_to_a_built_in_fault() {
        let steps = [
            r#"start-partition :name "own" :step 0"#,
            r#"start-partition :name "own" :step 0 :value {:cut [["n1" "n2"] ["n3" "n2"]]}"#,
            r#"stop-partition :name "own" :step 0"#,
        ];
        assert_eq!(found(&steps), ["own n2 0-2"]);
    }

    #[test]
    fn nodes_are_found_in_every_form_of_value() {
        let steps = [
            r#"start-partition :value {:cut [["n1" "n2"] ["n3" "n2"]]}"#,
            r#"skew :value {"n1" {:rate-ppm 5}}"#,
            r#"slow-sync :value {:nodes ["n3"] :ms 5}"#,
            r#"downgrade :value ["n1"]"#,
            "stop-partition",
        ];
        assert_eq!(found(&steps), ["partition n2 0-4", "skew n1 1-99", "slow-sync n3 2-99", "upgrade n1 3-3"]);
        assert_eq!(found(&["skew :value {:n1 {:wall-ms 5}}", "reset-clock"]), ["skew n1 0-1"]);
    }
}
