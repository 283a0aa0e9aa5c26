//! Invariants A1 to A5. Most defects begin at 10 s.

use std::time::Duration;

use gossip_check::allowances::{Allowance, Exemption};
use gossip_check::bounds::{Bound, Excuse};
use gossip_check::guarantees::Invariant;
use gossip_check::rules::Rule;

use super::Rows;
use super::run::{MS, Run};

const SLOW_DISKS: &str = "slow-disk :value {:nodes [n1 n2 n3] :ms 100}";
const NARROW_LINKS: &str = "narrow-links :value {:nodes [n1 n2 n3] :bytes-per-second 1000000}";
/// It needs one second on the narrow links.
const LARGE_WRITE: &str = ":bytes 1000000";

pub(super) fn add(rows: &mut Rows) {
    outages(rows);
    healthy_majorities(rows);
    handovers(rows);
    recoveries(rows);
    waits(rows);
    readiness(rows);
    elections(rows);
}

pub(super) fn outage(length: i64) -> Run {
    Run::start().write(10_000, 10_000 + length)
}

/// Kills n1, and starts it again at 10 s.
pub(super) fn restart(run: Run) -> Run {
    run.nemesis(9_000, "kill :value [n1]").nemesis(10_000, "start :value [n1]")
}

fn outages(rows: &mut Rows) {
    let rule = Rule::Outage;
    rows.limit(Bound::Write, rule, [2_900, 3_100], outage);
    // A node's own status, such as a new term, does not extend a bound.
    rows.limit(Bound::Write, rule, [2_900, 3_100], |length| outage(length).poll(11_000, "n3", ":leader n1 :term 3"));
    rows.limit(Excuse::SilentNode, rule, [3_900, 4_100], |length| {
        outage(length).nodes(5).nemesis(9_000, "pause :value [n1 n2]")
    });
    rows.limit(Excuse::ElectionTimeouts, rule, [3_500, 3_700], |length| {
        outage(length).with(|options| options.extra_election_timeout = Duration::from_millis(100))
    });

    rows.limit(Excuse::WriteSyncs, rule, [3_300, 3_500], |length| outage(length).nemesis(1_000, SLOW_DISKS));
    rows.limit(Excuse::ElectionSyncs, rule, [3_900, 4_100], |length| {
        restart(outage(length)).nemesis(1_000, SLOW_DISKS)
    });
    rows.limit(Exemption::PossibleElection, rule, [4_900, 5_100], |since_fault| {
        let paused = outage(3_500).nemesis(1_000, SLOW_DISKS).nemesis(2_000, "pause :value [n1]");
        paused.nemesis(10_000 - since_fault, "resume")
    });

    rows.limit(Allowance::TransferMargin, rule, [4_900, 5_100], |length| {
        outage(length).nemesis(1_000, NARROW_LINKS).call("large-write", 10_000, 20_000, LARGE_WRITE)
    });

    // With longer pauses, the client sends for less than 3 s of these 3.2 s.
    rows.limit(Allowance::RetryPause, rule, [290, 250], |pause| {
        let retry = |run: Run, at| run.failures("acquire", "not-leader", at, 1, 1);
        (10_000..13_200).step_by(pause as usize).fold(Run::start(), retry).write(13_200, 13_201)
    });
}

/// When the bound of A1 applies.
fn healthy_majorities(rows: &mut Rows) {
    let rule = Rule::Outage;
    rows.exemption(Exemption::FaultInMajority, rule, ["n1 n2", "n1"], |nodes| {
        outage(4_000).nemesis(9_000, &format!("kill :value [{nodes}]"))
    });
    rows.limit(Bound::Recovery, rule, [7_900, 8_100], |length| {
        outage(length).nemesis(9_000, "kill :value [n1 n2]").nemesis(10_000, "start")
    });

    let hidden = |node: &str| {
        let fault = format!("start-client-fault :value {{:node {node} :how :hang}}");
        outage(4_000).nemesis(9_000, &fault).nemesis(16_000, "stop-client-fault")
    };
    rows.exemption(Exemption::HiddenLeader, rule, ["n2", "n1"], hidden);
    rows.limit(Allowance::LeaderReport, rule, [1_900, 2_100], |delay| {
        hidden("n1").poll(16_000 + delay, "n3", ":leader n1 :term 3")
    });

    // Once n2 is killed, every majority needs the new node.
    let replaced = || Run::start().nemesis(2_000, "shrink :value [n1]").nemesis(3_000, "grow :value [n1]");
    let outage_without_n2 = |run: Run, kill| run.nemesis(kill, "kill :value [n2]").write(40_000, 44_000);
    let commit_after = |delay: i64| replaced().poll(4_000, "n1", "").write(5_000, 4_000 + delay);
    rows.limit(Excuse::Promotion, rule, [1_900, 2_100], |delay| {
        outage_without_n2(commit_after(delay).poll(7_000, "n1", ""), 10_000)
    });
    rows.limit(Excuse::Promotion, rule, [1, 0], |lag| {
        let run = commit_after(2_100);
        let polled = if lag > 0 { run.lagging(7_000, "n1", true) } else { run.poll(7_000, "n1", "") };
        outage_without_n2(polled, 10_000)
    });
    rows.limit(Excuse::Promotion, rule, [1_900, 2_100], |quiet| {
        let paused = replaced().poll(4_000, "n1", "").nemesis(4_100, "pause :value [n1]");
        let resumed = paused.nemesis(9_000 - quiet, "resume");
        outage_without_n2(resumed.write(8_900, 9_000).poll(9_500, "n1", ""), 10_000)
    });
    rows.limit(Excuse::Promotion, rule, [1_900, 2_100], |delay| {
        outage_without_n2(commit_after(delay).nemesis(1_000, NARROW_LINKS).poll(7_000, "n1", ""), 10_000)
    });
    rows.limit(Allowance::Joining, rule, [29_900, 30_100], |quiet| outage_without_n2(replaced(), 3_000 + quiet));
}

/// The leader's syncs take `delay` longer from 10 s, and writes are slow for `length`. Earlier ones took `usual`.
pub(super) fn slow_leader(usual: i64, delay: i64, length: i64) -> Run {
    let fault = format!("slow-disk :value {{:nodes [n2] :ms {delay}}}");
    let healthy = (2_000..8_000).step_by(300).fold(Run::start(), |run, at| run.write(at, at + usual));
    healthy.nemesis(10_000, &fault).writes(10_000, 20, length / 20)
}

fn handovers(rows: &mut Rows) {
    let rule = Rule::SlowLeader;
    rows.limit(Bound::Handover, rule, [14_900, 15_100], |length| slow_leader(10, 200, length));
    rows.limit(Allowance::SlowSync, rule, [99, 100], |delay| slow_leader(10, delay, 16_000));
    rows.limit(Allowance::Slowdown, rule, [290, 310], |delay| slow_leader(100, delay, 16_000));
    rows.limit(Exemption::SecondFault, rule, [10_100, 9_900], |end| {
        slow_leader(10, 200, 16_000).nemesis(9_000, "pause :value [n3]").nemesis(end, "resume")
    });
}

/// The node n1 is still behind this long after its restart.
pub(super) fn late_recovery(delay: i64) -> Run {
    restart(Run::start()).lagging(10_000 + delay, "n1", false)
}

pub(super) fn unready(length: i64) -> Run {
    Run::start().poll(10_000, "n3", ":ready false").poll(10_000 + length, "n3", ":ready false")
}

fn recoveries(rows: &mut Rows) {
    // The node reports that it is ready, but is behind.
    rows.limit(Bound::Recovery, Rule::LateRecovery, [4_900, 5_100], |delay| {
        restart(Run::start()).lagging(10_000 + delay, "n1", true)
    });

    let rule = Rule::LateRecovery;
    rows.limit(Bound::Recovery, rule, [4_900, 5_100], late_recovery);
    rows.limit(Excuse::RecoverySyncs, rule, [7_300, 7_500], |delay| late_recovery(delay).nemesis(1_000, SLOW_DISKS));

    rows.exemption(Exemption::RemovedNode, rule, [("shrink", "grow"), ("kill", "start")], |(fault, repair)| {
        Run::start()
            .nemesis(9_000, &format!("{fault} :value [n1]"))
            .nemesis(10_000, repair)
            .lagging(16_000, "n1", false)
    });
    let with_fault = |step| late_recovery(6_000).nemesis(12_000, step);
    let harmless = "pause :value [n3]";
    rows.exemption(Exemption::NextFault, rule, ["pause :value [n1]", harmless], with_fault);
    rows.exemption(Exemption::BlockedRecovery, rule, ["start-partition :value {:cut [[n2 n3]]}", harmless], with_fault);

    rows.limit(Bound::Recovery, Rule::StaysUnready, [4_900, 5_100], unready);
    rows.limit(Exemption::AnyFault, Rule::StaysUnready, [15_900, 16_100], |pause| {
        unready(6_000).nemesis(pause, "pause :value [n1]")
    });
}

/// Adds a wait that was due at 10 s, and ended this much later.
pub(super) fn wait(run: Run, kind: &str, delay: i64) -> Run {
    run.copy("wait", 5_000, 10_000 + delay, &format!(":for :{kind} :due {}", 10_000 * MS))
}

fn waits(rows: &mut Rows) {
    let late = |kind, delay| wait(Run::start(), kind, delay);
    for (rule, kind) in [(Rule::LateShard, "shard"), (Rule::LateChange, "change"), (Rule::LateTimeout, "timeout")] {
        rows.limit(Bound::Wait, rule, [2_900, 3_100], |delay| late(kind, delay));
    }
    rows.limit(Excuse::SilentNode, Rule::LateFailover, [3_900, 4_100], |delay| late("failover", delay));
    rows.limit(Excuse::EarlyEnd, Rule::EarlyTimeout, [900, 1_100], |early| late("timeout", -early));
    rows.limit(Excuse::WaitSyncs, Rule::LateShard, [4_100, 4_300], |delay| {
        late("shard", delay).nemesis(1_000, SLOW_DISKS)
    });

    rows.limit(Allowance::FailedWaits, Rule::FailingWaits, [4, 5], |count| {
        Run::start().failures("wait", "deadline", 10_000, count, 100)
    });
    rows.limit(Allowance::FailedWaits, Rule::UntestedWaits, [4, 5], |count| {
        (0..count).fold(Run::start(), |run, _| wait(run, "shard", 100))
    });
}

/// The node n3 is ready, although it lacks a write that was acknowledged at 10 s.
pub(super) fn ready_while_behind(lag: i64) -> Run {
    Run::start().write(9_900, 10_000).lagging(10_000 + lag, "n3", true)
}

fn readiness(rows: &mut Rows) {
    rows.limit(Bound::Readiness, Rule::ReadyWithoutMajority, [2_900, 3_100], |delay| {
        Run::start().nemesis(10_000, "kill :value [n1 n2]").poll(10_000 + delay, "n3", "")
    });

    let rule = Rule::ReadyWhileBehind;
    rows.limit(Bound::Readiness, rule, [2_900, 3_100], ready_while_behind);

    let after = |(fault, repair): (&str, &str), delay: i64| {
        ready_while_behind(4_000 + delay).nemesis(9_000, &format!("{fault} :value [n3]")).nemesis(14_000, repair)
    };
    let pause = ("pause", "resume");
    rows.limit(Allowance::BufferedMessages, rule, [400, 600], |delay| after(pause, delay));
    rows.exemption(Exemption::Interruption, rule, [pause, ("kill", "start")], |steps| after(steps, 400));
}

/// Two polls of n3, between which the term rises.
fn election(at: i64) -> Run {
    Run::start().poll(at, "n3", "").poll(at + 100, "n3", ":term 3")
}

fn elections(rows: &mut Rows) {
    // A node that reports that it is not ready explains no election.
    let unready = Run::start().poll(10_000, "n3", ":ready false");
    rows.rule(Rule::Election, &unready, |run| run.poll(10_100, "n3", ":term 3"));

    let rule = Rule::Election;
    rows.limit(Bound::Settling, rule, [4_900, 5_100], |delay| restart(election(10_000 + delay)));
    rows.limit(Allowance::Reconnection, rule, [4_900, 5_100], |delay| restart(election(10_000 + delay)));
    rows.limit(Excuse::Promotion, rule, [1_900, 2_100], |delay| {
        let replaced = election(15_000).nemesis(2_000, "shrink :value [n1]").nemesis(3_000, "grow :value [n1]");
        replaced.poll(4_000, "n1", "").write(5_000, 4_000 + delay).poll(7_000, "n1", "")
    });
    rows.limit(Allowance::Recording, rule, [900, 1_100], |delay| {
        election(9_900).nemesis(10_000 + delay, "kill :value [n2]")
    });
    rows.exemption(Exemption::UnsettlingFault, rule, [SLOW_DISKS, NARROW_LINKS], |fault| {
        election(10_000).nemesis(9_000, fault)
    });

    let delayed = |run: Run| run.with(|options| options.delays = vec![9_900 * MS..=10_000 * MS]);
    let required = |run: Run| run.with(|options| options.required = [Invariant::A5].into());
    rows.limit(Allowance::AfterDelay, rule, [1_900, 2_100], |delay| delayed(election(10_000 + delay)));
    rows.rule(Rule::UnjudgedElection, &required(election(11_000)), delayed);

    rows.limit(Allowance::LongTransfer, Rule::NoLongTransfer, [600, 400], |length| {
        let narrow = required(Run::start()).nemesis(9_000, NARROW_LINKS);
        narrow.call("large-write", 10_000, 10_000 + length, LARGE_WRITE).poll(12_000, "n3", "")
    });
}
