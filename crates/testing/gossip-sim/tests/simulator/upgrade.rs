//! Rolling upgrades from the previous release to this build, under load and faults.

use gossip_sim::faults::options::{Builds, Length, Level};
use gossip_sim::reach::{Coverage, Event, Kind};
use gossip_sim::run::{Plan, run};

#[test]
#[ignore = "slow"]
fn an_upgrade_under_load_ends_at_the_new_level_and_nothing_is_lost() {
    let mut coverage = Coverage::default();
    for seed in 1..=30 {
        for level in [Level::CommonFaults, Level::AllFaults] {
            let mut plan = Plan::new(seed, level, Length::Normal);
            plan.builds = Some(Builds::Upgraded);
            let outcome = run(&plan);
            assert!(outcome.violation.is_none(), "{plan}: {:?}", outcome.violation);
            coverage.add(&outcome.reach);
        }
    }
    let upgraded = coverage.lines().find(|(kind, name, _)| (*kind, *name) == (Kind::Event, Event::Upgraded.name()));
    assert_eq!(upgraded.map(|(_, _, runs)| runs), Some(60));
}

#[cfg(feature = "mutants")]
mod mutants {
    use gossip_core::mutants::{Mutant, Planted};
    use gossip_sim::invariants::Rule;

    use super::*;

    /// The first safety rule that the bug violates. The bug may also keep a run from finishing,
    /// for example when the nodes' cluster levels (format versions) diverge.
    fn caught(mutant: Mutant, level: Level, builds: Builds) -> Option<Rule> {
        (1..=200).find_map(|seed| {
            let mut plan = Plan::new(seed, level, Length::Normal);
            plan.builds = Some(builds);
            plan.planted = Planted::from(mutant);
            plan.judged = false;
            run(&plan).violation.map(|violation| violation.rule).filter(|rule| *rule != Rule::S6)
        })
    }

    #[test]
    fn raising_the_level_before_all_nodes_support_it_is_caught() {
        assert_eq!(caught(Mutant::LevelRaisedUnasked, Level::CommonFaults, Builds::Upgraded), Some(Rule::Stopped));
    }

    #[test]
    fn using_a_format_before_its_level_is_caught() {
        let rule = caught(Mutant::FormatBeforeLevel, Level::CommonFaults, Builds::Upgraded);
        assert!(matches!(rule, Some(Rule::Stopped | Rule::AppliedPrefix)), "{rule:?}");
    }

    #[test]
    fn a_claim_in_the_wrong_order_is_caught() {
        // The claim is granted a shard other than the one that has waited longest.
        assert_eq!(caught(Mutant::ClaimsIgnoreTurns, Level::NoFaults, Builds::New), Some(Rule::S4));
    }
}
