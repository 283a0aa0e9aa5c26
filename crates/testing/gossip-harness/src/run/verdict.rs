//! The pass criteria for a run of a workload under a nemesis.

use std::ops::Range;
use std::time::Duration;

use gossip_check::allowances::{GOSSIP_ROUND_NS, gossip_rounds};
use gossip_check::bounds::Excuse;
use gossip_check::faults::{Fault, HEAL, LARGE_WRITE, node_fault_periods};
use gossip_check::guarantees::Invariant;
use gossip_check::history::{Op, OpType, Recording};
use gossip_check::judge::{Checker, Diagnostics, Options, RequiredEvent, Starvation, Verdict, judge_recording};
use gossip_check::report::{Overlap, had_load_during_a_fault, overlap};
use gossip_testkit::record::{coverage, events};
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;
use serde::{Deserialize, Serialize};

use crate::run::node_load::NodeLoad;
use crate::run::starvation::{self, Period};

/// How much of its schedule a run executed.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct Steps {
    /// The steps of the schedule.
    pub planned: usize,
    /// The steps that the nemesis reached.
    pub executed: usize,
    /// The executed steps that failed or had no effect.
    pub ineffective: usize,
}

/// Run metadata that affects the verdict but is not in the history. A stored run may lack any field.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct Conditions {
    /// `None` if the steps were not counted.
    pub steps: Option<Steps>,
    /// The faults came from a stored schedule, so only the history shows how far the clocks were skewed.
    pub replayed: bool,
    /// The schedule has two node faults at the same time.
    pub must_overlap: bool,
    /// A scan ran beside the workload, so invariant S9 is required.
    pub scanned: bool,
    /// The election timeout that the operator has set.
    pub election_timeout_ms: Option<u64>,
    /// When the machine was starved of CPU.
    pub starved: Vec<Period>,
    /// See [`starvation::Measured::delays`].
    pub delays: Vec<[u64; 2]>,
    /// The CPU time of the nodes.
    pub node_load: NodeLoad,
    /// How often each rare event occurred. Empty if they were not counted.
    pub events: events::Counts,
    /// The counts of the contract's coverage table. Empty if they were not counted.
    pub coverage: events::Counts,
    /// The results of the checkers whose input is not in the history.
    pub checkers: Vec<Checker>,
}

impl Conditions {
    /// By how much the election timeout exceeds the default.
    fn extra_election_timeout(&self) -> Duration {
        let excess_ms = self.election_timeout_ms.unwrap_or(0).saturating_sub(gossip_common::ELECTION_TIMEOUT_MS);
        Duration::from_millis(excess_ms.min(u16::MAX.into()))
    }

    /// When other programs starved the machine, on the clock of a history that began at `zero_ms`.
    pub fn starvation(&self, zero_ms: u64) -> Starvation {
        starvation::in_history(&self.starved, &self.node_load, zero_ms)
    }
}

/// The criteria for a run's verdict.
#[derive(Clone, Copy, Debug)]
pub struct Criteria<'a> {
    /// The workload.
    pub workload: Kind,
    /// The nemesis.
    pub nemesis: Nemesis,
    /// The names of the cluster's nodes.
    pub nodes: &'a [String],
    /// The conditions that are not in the history.
    pub conditions: &'a Conditions,
    /// When the history's clock started, in milliseconds since 1970.
    pub zero_ms: u64,
}

impl Criteria<'_> {
    /// Checks the history. Adds gaps in the schedule to `diagnostics`, which the caller merges into
    /// the verdict.
    pub fn judge(&self, recording: &Recording, diagnostics: &mut Diagnostics) -> Verdict {
        let mut options = self.options(&recording.ops);
        if diagnostics.out_of_resources {
            // Nodes may have died, which the history does not show.
            options.availability_of = None;
        }

        self.check_schedule(&recording.ops, diagnostics);
        if self.workload == Kind::ScanExactlyOnce {
            diagnostics.notes.extend(scan_note(&recording.ops).map(str::to_owned));
        }
        self.add_measurements(&options, diagnostics);
        judge_recording(recording, &options).with_checkers(self.conditions.checkers.clone())
    }

    fn add_measurements(&self, options: &Options, diagnostics: &mut Diagnostics) {
        if !options.extra_election_timeout.is_zero() {
            let seconds = (options.extra_election_timeout * Excuse::ElectionTimeouts.amount()).as_secs_f64();
            diagnostics.notes.push(format!("the election timeout adds {seconds:.1} s to the bounds of A1 to A5"));
        }
        if self.nemesis.parts().contains(&Nemesis::Reconfigure) {
            let unchecked = "A5, errors without a fault, and the gossip latency of added nodes";
            diagnostics.notes.push(format!("not checked while a node is outside the cluster: {unchecked}"));
        }
        diagnostics.measurements.extend(events::summary(&self.conditions.events));
        diagnostics
            .measurements
            .extend(coverage::summary(&self.conditions.coverage).map(|line| format!("contract coverage: {line}")));
        diagnostics.notes.extend(starvation::summary(&self.conditions.starved));
    }

    fn check_schedule(&self, ops: &[Op], diagnostics: &mut Diagnostics) {
        let Some(Steps { planned, executed, ineffective }) = self.conditions.steps else { return };
        if planned == 0 {
            return;
        }
        diagnostics
            .measurements
            .push(format!("schedule: {executed} of {planned} steps executed, {ineffective} had no effect"));

        if executed < planned {
            diagnostics.missing_evidence.push(format!("the run stopped early after {executed} of {planned} steps"));
        }
        if self.nemesis != Nemesis::None && !had_load_during_a_fault(ops) {
            diagnostics.missing_evidence.push("the workers sent no request while a fault was active".into());
        }

        let Overlap { node_faults, overlapping } = overlap(ops);
        if overlapping > 0 {
            diagnostics
                .measurements
                .push(format!("node faults: {overlapping} of {node_faults} overlapped one of another kind"));
        } else if self.conditions.must_overlap {
            diagnostics.missing_evidence.push("no two node faults overlapped".into());
        }
    }

    fn options(&self, ops: &[Op]) -> Options {
        // The plan does not show how far a nemesis in Clojure skews the clocks.
        let has_planned_rates = !self.conditions.replayed && !self.nemesis.parts().contains(&Nemesis::Custom);
        let mut options = Options {
            required: self.workload.required().into_iter().collect(),
            rates_are_sane: has_planned_rates.then(|| self.nemesis.rates_are_sane()),
            must_happen: self.must_happen(),
            starvation: self.conditions.starvation(self.zero_ms),
            availability_of: Some(self.nodes.to_vec()),
            extra_election_timeout: self.conditions.extra_election_timeout(),
            forbid_false_deaths: true,
            stable_leader: true,
            delays: starvation::delays_in_history(&self.conditions.delays, &self.conditions.node_load, self.zero_ms),
            ..Options::default()
        };

        options.required.extend(self.conditions.scanned.then_some(Invariant::S9));
        options.required.extend(self.nemesis.requires_stable_leader().then_some(Invariant::A5));

        if self.nodes.len() > 1 {
            let (healthy, degraded) = gossip_rounds(self.nodes.len());
            options.required.insert(Invariant::G1);
            // In a shorter run, no gossip update can miss its propagation deadline.
            if ops.last().is_some_and(|op| op.time > healthy * GOSSIP_ROUND_NS)
                || self.workload == Kind::GossipConvergence
            {
                options.required.insert(Invariant::G2);
                options.gossip_bound_ns = Some(healthy * GOSSIP_ROUND_NS);
                options.gossip_degraded_bound_ns = Some(degraded * GOSSIP_ROUND_NS);
            }
        }
        options
    }

    /// The events that must occur for a run to pass.
    fn must_happen(&self) -> Vec<RequiredEvent> {
        let mut wanted: Vec<RequiredEvent> =
            self.nemesis.rows().flat_map(|row| row.must_take_effect).map(|ops| any(ops)).collect();
        wanted.extend(of_load(self.workload, self.nemesis));
        wanted.extend(of_workload(self.workload, self.nemesis));
        wanted
    }
}

/// Says so if the scans were not tested under faults of the nodes.
fn scan_note(ops: &[Op]) -> Option<&'static str> {
    let faults = node_fault_periods(ops);
    let mut scans: Vec<Range<i64>> = Vec::new();
    for op in ops.iter().filter(|op| op.typ == OpType::Ok) {
        match (&*op.f, scans.last_mut()) {
            ("plant", _) => scans.push(op.time..i64::MAX),
            ("read-report", Some(scan)) => scan.end = scan.end.min(op.time),
            _ => {}
        }
    }

    let meets_fault = |scan: &Range<i64>| faults.iter().any(|fault| fault.start < scan.end && scan.start < fault.end);
    let healed = ops.iter().find(|op| op.f == HEAL).map_or(i64::MAX, |op| op.time);
    if !scans.iter().any(meets_fault) {
        Some("no scan ran while a node had a fault")
    } else if scans.iter().any(|scan| healed < scan.start) {
        Some("no scan under node faults left an uncommitted page, so one more ran on the healthy cluster")
    } else {
        None
    }
}

fn any(faults: &[&str]) -> RequiredEvent {
    RequiredEvent::Fault(faults.iter().map(|&f| f.to_owned()).collect())
}

/// The required events that more load can still produce after the faults have ended.
pub fn of_load(workload: Kind, nemesis: Nemesis) -> Vec<RequiredEvent> {
    let mut wanted = Vec::new();
    if nemesis != Nemesis::None {
        // Without a grant after the last fault, the run does not show that fault's effect.
        // Slow syncs only prepare a power loss.
        let faults = Fault::scheduled().filter(|fault| *fault != Fault::SlowSync).chain([Fault::Custom]);
        let faults = faults.map(|fault| fault.start().to_owned()).collect();
        wanted.push(RequiredEvent::GrantAfterFaults { faults, before: HEAL.into() });
    }
    if nemesis.parts().contains(&Nemesis::NarrowLinks) {
        wanted.push(RequiredEvent::Success(LARGE_WRITE.into()));
    }
    if workload == Kind::FullLifecycle {
        wanted.push(RequiredEvent::Success("delete-run".into()));
        wanted.push(RequiredEvent::Refusal { f: "delete-run".into(), reason: "run-not-ended".into() });
    }
    if workload == Kind::Lock {
        wanted.push(RequiredEvent::Refusal { f: "update-set".into(), reason: "stale-fence".into() });
    }
    if workload.lets_leases_run_out() && !pauses_holders(workload, nemesis) {
        wanted.push(RequiredEvent::LeaseExpiry);
    }
    wanted
}

fn pauses_holders(workload: Kind, nemesis: Nemesis) -> bool {
    workload.default_nemesis() == Nemesis::PauseRandomNode && nemesis == Nemesis::PauseRandomNode
}

/// The other events that a workload is designed to exercise.
fn of_workload(workload: Kind, nemesis: Nemesis) -> Vec<RequiredEvent> {
    let mut wanted = Vec::new();
    if workload == Kind::ScanExactlyOnce {
        // The run needs an uncommitted page. Without one, a report that wrongly includes such pages would pass.
        wanted.push(any(&["strand-page"]));
    }
    if workload == Kind::JobWithFailures {
        wanted.extend([any(&["split-job"]), any(&["break-worker"])]);
    }
    if workload == Kind::Lock {
        wanted.push(RequiredEvent::Success("read-set".into()));
    }
    if workload == Kind::Rebalance {
        wanted.extend(["change-pool", "read-owners", "read-journal"].map(|f| RequiredEvent::Success(f.into())));
    }
    if workload.lets_leases_run_out() && pauses_holders(workload, nemesis) {
        // Workers that deliberately write late let leases expire even without a pause.
        wanted.push(RequiredEvent::LeaseExpiryDuring {
            start: Fault::Pause.start().into(),
            stop: Fault::Pause.stop().into(),
        });
    }
    wanted
}

#[cfg(test)]
mod tests {
    use gossip_check::history::read_str;

    use super::*;

    static NODES: [String; 5] = [const { String::new() }; 5];

    fn criteria(workload: Kind, conditions: &Conditions) -> Criteria<'_> {
        Criteria { workload, nemesis: Nemesis::Combined, nodes: &NODES, conditions, zero_ms: 0 }
    }

    fn lasting(seconds: u64, f: &str) -> Vec<Op> {
        read_str(&format!("{{:process 0 :type :invoke :f :{f} :value nil :time {seconds}000000000}}")).unwrap()
    }

    fn during_a_kill(f: &str) -> Vec<Op> {
        let kill = "{:process :nemesis :type :info :f :kill :value nil :time 1}";
        read_str(&format!("{kill}\n{{:process 0 :type :invoke :f :{f} :value nil :time 2}}")).unwrap()
    }

    #[test]
    fn a_note_says_if_the_scans_were_not_tested_under_node_faults() {
        let note = |steps: &str| {
            let line = |(time, f): (usize, &str)| match f {
                "plant" | "read-report" => format!("{{:process 0 :type :ok :f :{f} :time {time}}}\n"),
                _ => format!("{{:process :nemesis :type :info :f :{f} :value [\"n1\"] :time {time}}}\n"),
            };
            let history: String = steps.split(' ').enumerate().map(line).collect();
            scan_note(&gossip_check::history::read_str(&history).unwrap())
        };
        assert_eq!(note("plant kill start read-report heal"), None);
        assert!(note("plant read-report kill start heal").unwrap().starts_with("no scan ran"));
        assert!(note("plant kill start read-report heal plant read-report").unwrap().contains("one more ran"));
    }

    #[test]
    fn a_run_without_load_during_its_faults_cannot_pass() {
        let steps = Some(Steps { planned: 2, executed: 2, ineffective: 0 });
        let conditions = Conditions { steps, ..Conditions::default() };
        for (f, problems) in [("acquire", 0), ("read-view", 1)] {
            let mut diagnostics = Diagnostics::default();
            criteria(Kind::FullLifecycle, &conditions).check_schedule(&during_a_kill(f), &mut diagnostics);
            assert_eq!(diagnostics.missing_evidence.len(), problems, "{diagnostics:?}");
        }
    }

    #[test]
    fn a_run_that_was_cut_short_or_never_overlapped_cannot_pass() {
        let problems = |executed, must_overlap| {
            let steps = Some(Steps { planned: 220, executed, ineffective: 0 });
            let conditions = Conditions { steps, must_overlap, ..Conditions::default() };
            let mut diagnostics = Diagnostics::default();
            criteria(Kind::FullLifecycle, &conditions).check_schedule(&during_a_kill("acquire"), &mut diagnostics);
            assert!(diagnostics.measurements[0].starts_with(&format!("schedule: {executed} of 220 steps executed")));
            diagnostics.missing_evidence
        };
        assert_eq!(problems(220, false), [""; 0]);
        assert_eq!(problems(219, false), ["the run stopped early after 219 of 220 steps"]);
        assert_eq!(problems(220, true), ["no two node faults overlapped"]);
    }

    #[test]
    fn gossip_is_required_in_every_run_that_lasts_long_enough() {
        let conditions = Conditions::default();
        for &workload in Kind::ALL {
            let options = criteria(workload, &conditions).options(&lasting(6, "acquire"));
            assert!(options.required.contains(&Invariant::G1) && options.required.contains(&Invariant::G2));
            assert_eq!(options.gossip_bound_ns, Some(5_000_000_000));
        }
        assert_eq!(criteria(Kind::FullLifecycle, &conditions).options(&lasting(4, "acquire")).gossip_bound_ns, None);
    }
}
