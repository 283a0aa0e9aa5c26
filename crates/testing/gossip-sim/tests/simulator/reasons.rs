//! Checks that coverage derives its error reasons from the error table.

use gossip_sim::faults::options::Level;
use gossip_sim::reach::{Coverage, RunCoverage};

#[test]
fn coverage_requires_every_rejection_of_the_state_machine() {
    let mut coverage = Coverage::default();
    coverage.add(&RunCoverage::default());
    let missing = coverage.missing(Level::NoFaults);
    for refusal in crate::model::refusals() {
        assert!(missing.contains(&refusal.reason()), "{refusal:?}");
    }
}

#[test]
#[should_panic(expected = "is not in the table of reasons")]
fn an_unknown_reason_is_a_bug() {
    RunCoverage::default().reason("CONNECTION_LOST");
}
