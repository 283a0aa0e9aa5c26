//! Reports of a run: text, HTML and EDN.

mod availability;
mod edn;
mod failures;
mod html;
mod properties;
pub mod stderr;
pub mod stdout;
mod text;
mod trace;

#[cfg(test)]
mod tests;

pub use crate::injected::{Overlap, had_load_during_a_fault, injected_faults, overlap, substitutes};
pub use edn::results_edn;
pub use html::{NodeLog, html};
pub use properties::{failed_properties, passed_checks};
pub use text::text;
pub use trace::{Trace, failing_trace};

/// The run's settings, which the history does not contain.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RunInfo {
    /// `JEPSEN REPORT`, or `MAELSTROM REPORT` for a Maelstrom run.
    pub title: String,
    /// How the nodes were run, if that is known.
    pub tier: Option<String>,
    pub workload: String,
    pub nemesis: String,
    /// Names of the nodes.
    pub nodes: Vec<String>,
    /// The length of the history, in seconds.
    pub duration_s: f64,
    /// Client threads.
    pub concurrency: usize,
    pub seed: u64,
    /// A digest of the fault schedule, in hex.
    pub schedule_digest: String,
    /// The command that repeats the run.
    pub repro: String,
    /// The version and commit of the tested server, if they are known.
    pub build: Option<String>,
    /// The folder of the results, if there is one.
    pub folder: Option<String>,
    /// A `results.edn` with all violations is stored next to the report.
    pub stored: bool,
}

impl RunInfo {
    /// The tier, the build and the folder with their labels, as far as they are known.
    fn origin(&self) -> impl Iterator<Item = (&'static str, String)> {
        let labelled = [("Tier", &self.tier), ("Build", &self.build), ("Folder", &self.folder)];
        labelled.into_iter().filter_map(|(label, value)| Some((label, value.clone()?)))
    }
}
