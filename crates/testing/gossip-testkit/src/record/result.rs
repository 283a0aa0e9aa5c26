//! `result.json`: the outcome of one run, in machine-readable form. The local tier and the Jepsen tier both write it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use gossip_check::availability::Outage;
use gossip_check::history::Op;
use gossip_check::judge::{Doubt, Source, Validity, Verdict};
use gossip_check::report::{RunInfo, failed_properties, injected_faults, passed_checks, substitutes};
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

/// The file's name in a run's folder.
pub const FILE: &str = "result.json";

/// The number of reasons of each kind that a result lists. The report has all.
const MAX_REASONS: usize = 20;

/// A check of the running nodes, which the history cannot replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "lowercase")]
pub enum Check {
    /// No node crashes or logs an error.
    Node,
    /// The nodes' states are equal after the load.
    Digest,
    /// The contract load gets the responses that its model predicts.
    Contract,
    /// The checks that the other loads make themselves.
    Load,
    /// The run's membership changes get their first responses again.
    Membership,
    /// The rules of the quiet phase.
    Quiet,
}

impl Check {
    /// Its name in [`RunResult::violated`], and that of its checker.
    pub fn id(self) -> &'static str {
        self.into()
    }
}

/// The outcome of one run.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct RunResult {
    /// The overall verdict.
    pub verdict: Validity,
    /// The workload's name.
    pub workload: String,
    /// The nemesis's name.
    pub nemesis: String,
    /// The number of nodes.
    pub nodes: usize,
    /// The run's seed.
    pub seed: u64,
    /// The command that repeats the run.
    pub reproduction: String,
    /// The ids of the violated guarantees and of each failed [`Check`], sorted. `L` is linearizability.
    pub violated: Vec<String>,
    /// The checkers that made a finding. `nodes` stands for a node that crashed or logged an error.
    #[serde(default)]
    pub failed_checkers: Vec<String>,
    /// For each of Jepsen's checkers that reported violations itself, their ids.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub violated_by_checker: BTreeMap<String, Vec<String>>,
    /// The main properties whose row in the report says FAIL.
    #[serde(default)]
    pub failed_properties: Vec<String>,
    /// The number of events that could have violated each guarantee, by id. `L` is linearizability.
    pub checks: BTreeMap<String, u64>,
    /// The same for each main property and each invariant whose status in the report is PASS.
    #[serde(default)]
    pub passed_checks: BTreeMap<String, u64>,
    /// How often each kind of fault was injected.
    #[serde(default)]
    pub faults: BTreeMap<String, u64>,
    /// What replaced the faults that the machine cannot inject.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub substitutes: BTreeSet<String>,
    /// The longest time in which writes were sent and none was acknowledged, in seconds. Absent if no write completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_outage_s: Option<f64>,
    /// The longest such time while one majority was healthy. Absent unless invariant A1 was checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_healthy_outage_s: Option<f64>,
    /// How often each rare event occurred. Only local runs count them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub events: BTreeMap<String, u64>,
    /// The counts of the contract's [coverage table](crate::record::coverage). Only local runs count them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub coverage: BTreeMap<String, u64>,
    /// Why the verdict is not PASS, one line for each reason.
    pub reasons: Vec<String>,
    /// Findings that have no known cause and are not proven violations.
    #[serde(default)]
    pub unexplained: Vec<String>,
    /// The verdict is unknown only because of too little evidence. Only such a run may be repeated.
    pub retryable: bool,
    /// The run's folder. Set only in the copy that `--result-file` writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<PathBuf>,
}

impl RunResult {
    /// The result of a run that was checked.
    pub fn new(run: &RunInfo, verdict: &Verdict, ops: &[Op]) -> Self {
        let seconds = |outage: Outage| (outage.length() / 1_000_000) as f64 / 1e3;
        let violated = violated(verdict);
        let checks = verdict.checks.iter().map(|check| (check.id.id().to_owned(), check.count));
        let failed = verdict.all_checkers().into_iter().filter(|checker| checker.validity == Validity::False);

        RunResult {
            verdict: verdict.validity,
            workload: run.workload.clone(),
            nemesis: run.nemesis.clone(),
            nodes: run.nodes.len(),
            seed: run.seed,
            reproduction: run.repro.clone(),
            checks: checks.collect(),
            passed_checks: passed_checks(verdict).map(|(id, count)| (id.to_owned(), count)).collect(),
            faults: injected_faults(ops),
            substitutes: substitutes(ops),
            longest_outage_s: verdict.availability.longest_outage().map(seconds),
            longest_healthy_outage_s: verdict.availability.longest_healthy_outage.map(seconds),
            events: BTreeMap::new(),
            coverage: BTreeMap::new(),
            reasons: reasons(verdict, &violated),
            violated,
            failed_checkers: failed.map(|checker| checker.name).collect(),
            violated_by_checker: BTreeMap::new(),
            failed_properties: failed_properties(verdict),
            unexplained: verdict.doubts(Doubt::Unexplained),
            retryable: verdict.may_be_repeated(),
            folder: None,
        }
    }

    /// The file's content.
    ///
    /// # Errors
    /// The folder's name is not UTF-8.
    pub fn to_json(&self) -> serde_json::Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }
}

fn violated(verdict: &Verdict) -> Vec<String> {
    let mut ids: Vec<String> = verdict.violations().map(|(id, _)| id.to_string()).collect();
    if !verdict.diagnostics.system.is_empty() {
        ids.push(Check::Node.id().into());
    }
    let of_cluster = verdict.checkers.iter().filter(|checker| checker.source == Source::Cluster);
    ids.extend(of_cluster.filter(|checker| checker.validity == Validity::False).map(|checker| checker.name.clone()));
    ids.sort_unstable();
    ids.dedup();
    ids
}

fn reasons(verdict: &Verdict, violated: &[String]) -> Vec<String> {
    let mut reasons = violated.to_vec();
    reasons.extend(verdict.diagnostics.system.iter().take(1).cloned());
    for kind in [Doubt::Unexplained, Doubt::TooLittleEvidence] {
        reasons.extend(verdict.doubts(kind).into_iter().take(MAX_REASONS));
    }
    reasons
}
