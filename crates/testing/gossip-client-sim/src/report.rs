//! A seed's summary, its trace and its report.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::Result;
use gossip_check::history;
use gossip_check::judge::{Doubt, Validity};
use gossip_check::report::{NodeLog, RunInfo, html, results_edn, text};
use gossip_testkit::contract::TENANTS;
use gossip_testkit::record::result::{self, RunResult};
use gossip_testkit::record::store::Folder;
use gossip_testkit::schedule::node_name;
use serde::{Deserialize, Serialize};

use crate::inputs::NODES_COMMENT;
use crate::record::{Event, Record};
use crate::run::Outcome;
use crate::world::findings::{Coverage, Finding};
use crate::world::hosts::{Host, WORKERS};
use crate::world::time::{Millis, nanos};

/// The commit of this build. The nodes must not know it, or every commit would change the packets of every seed.
pub(crate) static COMMIT: OnceLock<&str> = OnceLock::new();

/// The contract load's values have up to megabytes.
const LONGEST_LINE: usize = 1_000;

pub(crate) fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}

/// The result of a seed, as its process reports it to a sweep.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct Summary {
    /// The first violation of each rule.
    pub(crate) violations: Vec<String>,
    pub(crate) unexplained: Vec<String>,
    pub(crate) coverage: Coverage,
}

impl Summary {
    pub(crate) fn of(outcome: &Outcome) -> Self {
        let verdict = &outcome.verdict;
        let mut rules = BTreeSet::new();
        let first_of_each = outcome.findings.iter().filter(|finding| rules.insert(finding.id.name()));
        let mut violations: Vec<String> = first_of_each.map(describe).collect();
        if violations.is_empty() && verdict.validity == Validity::False {
            violations.push("the history checker has failed the run; see the report".into());
        }
        Summary { violations, unexplained: verdict.doubts(Doubt::Unexplained), coverage: outcome.coverage.clone() }
    }

    /// One seed may have too little evidence. A sweep checks the coverage of all seeds together.
    pub(crate) fn verdict(&self) -> Validity {
        match (self.violations.is_empty(), self.unexplained.is_empty()) {
            (false, _) => Validity::False,
            (true, false) => Validity::Unknown,
            (true, true) => Validity::True,
        }
    }

    /// The findings, followed by the command that repeats them.
    pub(crate) fn describe(&self, command: &str) -> String {
        let violations = self.violations.iter().map(|violation| format!("VIOLATION {violation}\n"));
        let unexplained = self.unexplained.iter().map(|finding| format!("UNKNOWN {finding}\n"));
        violations.chain(unexplained).chain([format!("  {command}\n")]).collect()
    }
}

fn describe(finding: &Finding) -> String {
    format!("{}: {:.LONGEST_LINE$} [{:?}]", finding.id.name(), finding.to_string(), finding.rule)
}

/// Every fault, log line, log entry, call, read, guard, watch and violation, in the order of their start.
pub(crate) fn trace(outcome: &Outcome) -> String {
    fn events(items: &[impl Event]) -> impl Iterator<Item = (Millis, String)> {
        items.iter().map(|item| (item.start(), format!("{item:?}")))
    }
    let Outcome { description, evidence, traffic, .. } = outcome;
    let Record {
        calls,
        holds,
        watches,
        lock_calls,
        key_work,
        denials,
        stub_writes,
        stub_watches,
        overloads,
        reads,
        slow_streams,
    } = &evidence.record;
    let mut lines = vec![(0, description.clone())];
    for step in outcome.history.iter().filter(|op| !op.is_client()) {
        let error = step.reason().map(|reason| format!(" ({reason})")).unwrap_or_default();
        lines.push(((step.time / nanos(1)) as Millis, format!("Fault {} {}{error}", step.f, step.value)));
    }
    lines.extend(outcome.logs.iter().map(|line| (line.at, format!("{} {}", line.host.name(), line.text))));
    lines.extend(evidence.log.entries.iter().map(|(index, entry)| (entry.at, format!("{index}: {entry:?}"))));
    lines.extend(events(calls));
    lines.extend(events(key_work));
    // Nodes also receive the calls that guards, locks and pools make by themselves.
    let attempts =
        evidence.log.attempts.values().filter(|attempts| !attempts.command.tenant.as_str().starts_with(TENANTS));
    lines.extend(attempts.map(|attempts| (attempts.received[0], format!("{attempts:?}"))));
    lines.extend(events(holds));
    lines.extend(events(watches));
    lines.extend(events(lock_calls));
    lines.extend(events(denials));
    lines.extend(events(stub_writes));
    lines.extend(events(stub_watches));
    lines.extend(events(overloads));
    lines.extend(events(reads));
    lines.extend(events(slow_streams));
    lines.extend(outcome.findings.iter().map(|finding| (finding.time, format!("VIOLATION {}", describe(finding)))));
    lines.push((evidence.end, format!("the hash of all packets is {traffic:016x}")));
    lines.sort_by_key(|(at, _)| *at);
    lines.iter().map(|(at, line)| format!("{at:>6} {line:.LONGEST_LINE$}\n")).collect()
}

/// Writes the files of a local run into a new folder below `store`, and returns that folder.
pub(crate) fn write(outcome: &Outcome, command: &str, store: &Path) -> Result<PathBuf> {
    let Outcome { verdict, history: ops, schedule, .. } = outcome;
    let folder = Folder::create(store, "simulation")?;
    let info = RunInfo {
        title: "SIMULATION REPORT".into(),
        tier: Some("simulation (the real server and client, in virtual time)".into()),
        workload: "simulation".into(),
        nemesis: schedule.nemesis().name().into(),
        nodes: (0..outcome.nodes).map(node_name).collect(),
        duration_s: outcome.evidence.end as f64 / 1e3,
        concurrency: WORKERS,
        seed: outcome.seed,
        schedule_digest: schedule.digest(""),
        repro: command.into(),
        build: Some(format!("{}, commit {}", gossip_worker::build(), commit())),
        folder: Some(folder.path().display().to_string()),
        stored: true,
    };

    let logs: Vec<NodeLog> = (0..outcome.nodes).map(|node| node_log(outcome, node)).collect();
    for NodeLog { node, lines } in &logs {
        folder.write(&format!("{node}.log"), &lines.iter().map(|(_, line)| format!("{line}\n")).collect::<String>())?;
    }

    let mut edn = Vec::new();
    history::write(&mut edn, ops)?;
    folder.write("history.edn", &String::from_utf8(edn)?)?;
    folder.write("schedule.edn", &format!("{NODES_COMMENT}{}\n{}", outcome.nodes, schedule.to_edn()))?;
    folder.write("trace.txt", &trace(outcome))?;

    folder.write("report.txt", &text(&info, verdict, ops))?;
    folder.write("report.html", &html(&info, verdict, ops, &logs))?;
    folder.write("results.edn", &results_edn(&info, verdict))?;
    folder.write(result::FILE, &RunResult::new(&info, verdict, ops).to_json()?)?;
    Ok(folder.path().to_owned())
}

fn node_log(outcome: &Outcome, node: usize) -> NodeLog {
    let own = outcome.logs.iter().filter(|line| line.host == Host::Node(node));
    let lines = own.map(|line| (nanos(line.at), format!("{:.3} {}", line.at as f64 / 1e3, line.text)));
    NodeLog { node: node_name(node), lines: lines.collect() }
}
