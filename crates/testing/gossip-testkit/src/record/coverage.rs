//! The contract's coverage table: every RPC of the `.proto` files, and every reason of the error table.
//!
//! An RPC counts when a response was checked while a fault was active. A reason counts whenever a node returns it.
//! A release sign-off requires each entry in at least one local run, apart from the [`EXCEPTIONS`].

use std::fmt::Write as _;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use gossip_check::faults::node_fault_periods;
use gossip_check::history::Op;
use gossip_proto::errors::{self, Again, REASONS};
use prost::Message;

use crate::record::events::Counts;
use crate::record::recorder::Recorder;

/// The entries that no run has to reach, each with the reason.
pub const EXCEPTIONS: &[(&str, &str)] = &[
    ("PeerService/Messages", "only nodes call it; every commit depends on it"),
    ("PeerService/Greet", "only nodes call it; every start depends on it"),
    ("PeerService/Progress", "only nodes call it, on slow links"),
    ("ClusterService/Init", "only a lone founder needs it; `reconfigure` depends on it"),
    ("CLUSTER_MISMATCH", "it needs a second cluster, which only the simulation has"),
    ("NODE_REMOVED", "only nodes receive it"),
    ("STOPPING", "a node returns it for a few milliseconds, and only when it is stopped gracefully"),
    ("TIMEOUT", "it needs a leadership transfer that fails, or a request that stalls halfway"),
];

/// The entry that counts only if the leader has changed.
pub const TRANSFER: &str = "ClusterService/TransferLeader";

/// Every RPC, such as `RunService/CreateRun`.
static RPCS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let files = prost_types::FileDescriptorSet::decode(gossip_proto::FILE_DESCRIPTOR_SET);
    let files = files.expect("the build wrote valid descriptors").file;
    let services = files.iter().flat_map(|file| &file.service);
    services.flat_map(|service| service.method.iter().map(|rpc| format!("{}/{}", service.name(), rpc.name()))).collect()
});

/// All entries of the table.
pub fn entries() -> impl Iterator<Item = &'static str> {
    RPCS.iter().map(String::as_str).chain(REASONS.iter().map(|reason| reason.name))
}

fn exception(entry: &str) -> Option<&'static str> {
    EXCEPTIONS.iter().find(|(name, _)| *name == entry).map(|(_, reason)| *reason)
}

/// The required entries that have no count.
pub fn missing(counts: &Counts) -> Vec<&'static str> {
    entries().filter(|entry| exception(entry).is_none() && counts.get(*entry).is_none_or(|count| *count == 0)).collect()
}

/// The counts in one line, for reports. `None` if the run counted nothing.
pub fn summary(counts: &Counts) -> Option<String> {
    let missing = missing(counts);
    let share = |are_rpcs: bool| {
        let is_wanted = |entry: &&str| entry.contains('/') == are_rpcs && exception(entry).is_none();
        let required = entries().filter(is_wanted).count();
        format!("{} of {required}", required - missing.iter().copied().filter(is_wanted).count())
    };
    let line = format!("{} RPCs checked under faults, {} reasons seen", share(true), share(false));
    (!counts.is_empty()).then_some(line)
}

/// The whole table, in Markdown.
pub fn table(counts: &Counts) -> String {
    let missing = missing(counts);
    let mut text = "| RPC or reason | count | note |\n|---|---|---|\n".to_owned();
    for entry in entries() {
        let gap = if missing.contains(&entry) { "**missing**" } else { "-" };
        let note = exception(entry).map_or_else(|| gap.to_owned(), |reason| format!("not required: {reason}"));
        let _ = writeln!(text, "| {entry} | {} | {note} |", counts.get(entry).unwrap_or(&0));
    }
    text
}

/// An entry, and for an RPC the time of its response.
type Occurrence = (&'static str, Option<i64>);

/// Collects the counts of one run. Clones share them.
#[derive(Clone, Debug)]
pub struct Coverage {
    recorder: Recorder,
    seen: Arc<Mutex<Vec<Occurrence>>>,
}

impl Coverage {
    /// Uses the recorder's clock.
    pub fn new(recorder: Recorder) -> Self {
        Coverage { recorder, seen: Arc::default() }
    }

    fn add(&self, entry: &'static str, time: Option<i64>) {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).push((entry, time));
    }

    /// Counts a response that has just been found correct.
    pub fn checked(&self, rpc: &'static str) {
        self.add(rpc, Some(self.recorder.now()));
    }

    /// Counts a reason.
    pub fn saw(&self, reason: &errors::Reason) {
        self.add(reason.name, None);
    }

    /// The counts, given the run's history.
    pub fn counts(&self, ops: &[Op]) -> Counts {
        let faults = node_fault_periods(ops);
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let counts = |time: &Option<i64>| time.is_none_or(|time| faults.iter().any(|fault| fault.contains(&time)));
        let own = seen.iter().filter(|(_, time)| counts(time)).map(|(entry, _)| *entry);
        // Only temporary errors are taken from the history, because its recorders make up some of the others.
        let recorded = ops.iter().filter(|op| op.is_client()).filter_map(|op| {
            let reason = errors::reason(&op.reason()?.to_ascii_uppercase().replace('-', "_"))?;
            (reason.again != Again::No).then_some(reason.name)
        });
        let mut counts = Counts::new();
        own.chain(recorded).for_each(|entry| *counts.entry(entry.into()).or_default() += 1);
        counts
    }
}
