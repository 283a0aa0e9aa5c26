//! The rule for a starved test machine.

use gossip_check::allowances::Allowance;
use gossip_check::judge::{Doubt, Validity};
use gossip_check::rules::Rule;

use super::availability::{late_recovery, outage, ready_while_behind, slow_leader, unready, wait};
use super::errors::{timeouts, transport_error};
use super::gossip::{false_death, missing_view, unseen_entry};
use super::run::Run;
use super::safety::silent_node;
use super::{Rows, failed_rules};

pub(super) fn add(rows: &mut Rows) {
    every_deadline(rows);
    amounts(rows);
}

/// Each of these misses is too little evidence on a machine that stalls for 40 % of the time.
fn every_deadline(rows: &mut Rows) {
    for (rule, miss) in [
        (Rule::Outage, outage(20_000)),
        (Rule::SlowLeader, slow_leader(10, 200, 30_000)),
        (Rule::LateRecovery, late_recovery(20_000)),
        (Rule::StaysUnready, unready(20_000)),
        (Rule::LateShard, wait(Run::start(), "shard", 20_000)),
        (Rule::ReadyWhileBehind, ready_while_behind(8_000)),
        (Rule::NeverDecided, timeouts("checkpoint", 3, 100)),
        (Rule::TransportError, transport_error(10_000)),
        (Rule::StoppedWorking, timeouts("acquire", 4, 5_000)),
        (Rule::HungNode, timeouts("publish", 4, 5_000)),
        (Rule::MissingView, missing_view(20_000)),
        (Rule::LateEntry, unseen_entry(30_000)),
        (Rule::FalseDeath, false_death(20_000)),
        (Rule::SilentNode, silent_node(20_000)),
    ] {
        let stalled = (0..60_000).step_by(1_000).fold(miss.clone(), |run, at| run.stall(at, at + 400));

        let id = rule.invariant().unwrap();
        let idle = miss.verdict();
        let check = idle.check(id).unwrap();
        // Even an idle machine passes, so the rule has missed the defect.
        if check.validity != Validity::False && check.doubt != Doubt::Unexplained {
            rows.table.rule(rule, |_| Vec::new());
            continue;
        }

        let starved = stalled.verdict();
        let check = starved.check(id).unwrap();
        let result = (check.validity, check.doubt, check.required);
        assert_eq!(result, (Validity::Unknown, Doubt::TooLittleEvidence, true), "{rule:?}: {check:?}");

        rows.table.rule(rule, |is_idle| failed_rules(if is_idle { &idle } else { &starved }));
    }
}

fn amounts(rows: &mut Rows) {
    rows.limit(Allowance::Stall, Rule::Outage, [600, 400], |stall| outage(3_500).stall(9_000, 10_000 + stall));
    rows.limit(Allowance::Stall, Rule::Starved, [5_900, 6_100], |length| outage(length).stall(0, 60_000));
    rows.limit(Allowance::StalledShare, Rule::Outage, [5_100, 4_900], |stall| {
        outage(20_000).stall(10_000, 10_000 + stall)
    });
    rows.limit(Allowance::StallReach, Rule::ReadyWhileBehind, [5_700, 6_100], |gap| {
        ready_while_behind(3_100).stall(12_900 - gap, 13_100 - gap)
    });

    // A stall ends some time before the miss. It explains the miss if it still fills a quarter of the window.
    const MISS: i64 = 400_000;
    for (window, rule, miss, stall, gaps) in [
        (Allowance::ConvergencePhase, Rule::MissingView, missing_view(MISS), 8_000, [11_200, 11_300]),
        (Allowance::LongestPhase, Rule::SilentNode, silent_node(MISS), 40_000, [44_900, 45_100]),
        (Allowance::AllPhases, Rule::SilentNode, silent_node(MISS), 100_000, [134_900, 135_100]),
        (Allowance::Suspicion, Rule::FalseDeath, false_death(MISS), 20_000, [29_900, 30_100]),
    ] {
        rows.limit(window, rule, gaps, |gap| miss.clone().stall(MISS - gap - stall, MISS - gap));
    }
}
