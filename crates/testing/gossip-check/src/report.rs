//! Reports of a run: text, HTML and EDN.

mod anomalies;
mod availability;
mod edn;
mod excerpt;
mod html;
mod properties;
pub mod stderr;
pub mod stdout;
mod summary;
mod text;
mod trace;

#[cfg(test)]
mod tests;

pub use crate::injected::{Overlap, had_load_during_a_fault, injected_faults, overlap, substitutes};
pub use edn::results_edn;
pub use html::{NodeLog, html, url_path};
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
    /// The folder of the results, if there is one. The HTML report links to the files that it has.
    pub folder: Option<String>,
    /// The HTML report is stored next to the text, which can therefore be short.
    pub stored: bool,
}

impl RunInfo {
    /// The tier and the build with their labels, as far as they are known.
    fn origin(&self) -> impl Iterator<Item = (&'static str, String)> {
        let planted = self.planted_bug().map(|bug| format!("planted bug {bug}"));
        let build = planted.into_iter().chain(self.build.clone()).reduce(|bug, build| format!("{bug}; {build}"));
        let labelled = [("Tier", self.tier.clone()), ("Build", build)];
        labelled.into_iter().filter_map(|(label, value)| Some((label, value?)))
    }

    /// Only the command records it in every tier, and in the stored runs of every release.
    fn planted_bug(&self) -> Option<String> {
        shlex::split(&self.repro)?.into_iter().skip_while(|word| word != "--mutant").nth(1)
    }
}
