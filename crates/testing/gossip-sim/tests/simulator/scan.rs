//! Scanners under faults: each file appears in the report exactly once, and each planted scanner bug is caught.

use gossip_core::mutants::Planted;
use gossip_sim::faults::options::Level::{self, AllFaults, CommonFaults, NoFaults};
use gossip_sim::run::{Outcome, Plan, run};
use gossip_sim::sweep::mixed;

fn play(seed: u64, level: Level, planted: Planted) -> Outcome {
    let mut plan = Plan::new(seed, level, mixed(seed));
    (plan.scan, plan.judged, plan.planted) = (true, false, planted);
    run(&plan)
}

#[test]
#[ignore = "slow"]
fn each_file_is_scanned_once_whatever_fails() {
    for level in [NoFaults, CommonFaults, AllFaults] {
        let mut stranded = 0;
        for seed in 1..=40 {
            let outcome = play(seed, level, Planted::NONE);
            assert_eq!(outcome.violation, None, "level {level} seed {seed}");
            stranded += outcome.stats.stranded;
        }
        assert!(stranded > 0, "level {level}: no page was left uncommitted, so none could be counted by mistake");
    }
}

#[cfg(feature = "mutants")]
mod mutants {
    use super::*;

    #[test]
    fn each_planted_bug_of_a_scan_is_caught() {
        use gossip_core::mutants::Mutant as M;
        for (bug, level) in [
            (M::ScanCheckpointBeforeStore, CommonFaults),
            (M::ScanReportReadsOrphans, NoFaults),
            (M::ScanWalksByNames, NoFaults),
            (M::ScanKeepsRefusedPage, NoFaults),
        ] {
            let found = (1..=200).find_map(|seed| play(seed, level, Planted::from(bug)).violation);
            assert_eq!(found.map(|violation| violation.rule.name()), Some("S9"), "{}", bug.name());
        }
    }
}
