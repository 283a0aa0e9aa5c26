//! The rows of the time bounds and their excuses. Sizes are in milliseconds.

use gossip_check::bounds::{self, Bound};
use gossip_core::consensus::Role;
use gossip_sim::faults::schedule::{Action, Target};
use gossip_sim::invariants::{Rule, Violation};
use gossip_sim::time::{MICRO, MILLI, SECOND};
use gossip_sim::world::defects::{Defect, Events};
use gossip_sim::world::{Delay, Excuse};

use super::scenario::{NEVER, Scenario};
use super::{Check, HISTORY, Rows};

const COMMIT: Check = (Rule::A1, "no leader has applied its log");
const WRITE: Check = (Rule::A1, "a write has not been acknowledged");
const RECOVERY: Check = (Rule::A2, "has not caught up");
const PROMOTION: Check = (Rule::A2, "has not become a voter");
const GRANT: Check = (Rule::A3, "has not granted a free shard");
const WAIT_END: Check = (Rule::A3, "has not ended the wait");
const EARLY_END: Check = (Rule::A3, "early");
const LATE_END: Check = (Rule::A3, "still queues");
const BEHIND: Check = (Rule::A4, "lacks committed entry");
const CUT_OFF: Check = (Rule::A4, "is ready but cut off");
const ELECTION: Check = (Rule::A5, "no longer leads");

const UNREADY: Defect = Defect::Misreports(|status| status.ready = false);
const NEXT_TERM: Defect = Defect::Misreports(|status| status.term += 1);
const FOLLOWERS_UNREADY: Defect = Defect::Misreports(|status| status.ready &= status.role == Role::Leader);
const FOLLOWERS_APPLYING: Defect =
    Defect::Misreports(|status| status.last_index += u64::from(status.role != Role::Leader));
const NEW_NODE_LEARNS: Defect = Defect::Misreports(|status| {
    if status.id > 3 {
        status.role = Role::Learner;
    }
});

pub(super) fn add(rows: &mut Rows) {
    add_delays(rows);
    add_waits(rows);
    add_slow_disks(rows);
    add_slow_links(rows);
    add_exemptions(rows);
    add_new_nodes(rows);
    add_final_phase(rows);
}

/// No leader is ready for this long, from 5 s.
fn stall(scenario: Scenario, length: u64) -> Option<Violation> {
    scenario.defect(UNREADY, 5_000..5_000 + length).run_until(5_100 + length)
}

/// No follower is ready for this long after the last pause, which ends at 5 s.
/// Each node is paused, because any may be the leader.
fn recover(scenario: Scenario, length: u64) -> Option<Violation> {
    let paused = (0..3).fold(scenario, |scenario, place| scenario.fault(pause(place), 4_990..5_000));
    paused.defect(FOLLOWERS_UNREADY, 4_990..5_000 + length).run_until(5_100 + length)
}

/// A queued caller does not get a free lock for this long, from 5 s.
fn withhold(scenario: Scenario, length: u64) -> Option<Violation> {
    scenario.defect(Defect::WithholdsGrant { wait: 60 * SECOND }, 5_000..5_000 + length).run_until(5_100 + length)
}

/// A wait of 1 s ends after this many microseconds.
fn end_wait(scenario: Scenario, micros: u64) -> Option<Violation> {
    let period = 5 * SECOND..5 * SECOND + micros * MICRO;
    scenario.defect_in_nanos(Defect::EndsWait { wait: SECOND }, period).run_until(10_000)
}

/// The term changes this long after 5 s.
fn elect(scenario: Scenario, after: u64) -> Option<Violation> {
    scenario.defect(NEXT_TERM, 5_000 + after..NEVER).run_until(5_100 + after)
}

fn pause(place: usize) -> Action {
    Action::Pause(Target::Node(place))
}

fn add_delays(rows: &mut Rows) {
    rows.limit(Delay::Commit, COMMIT, [2_900, 3_100], |length| stall(Scenario::idle(), length));
    rows.limit(Delay::Write, WRITE, [2_900, 3_100], |length| {
        Scenario::probing().defect(Defect::Postpones(Events::Requests), 0..length).run_until(4_000)
    });
    rows.limit(Delay::Recovery, RECOVERY, [4_900, 5_100], |length| recover(Scenario::idle(), length));

    let behind = Defect::Misreports(|status| status.applied -= u64::from(status.role != Role::Leader));
    rows.limit(Delay::Readiness, BEHIND, [2_900, 3_100], |length| {
        let scenario = Scenario::idle().defect(FOLLOWERS_UNREADY, 4_900..5_000);
        scenario.defect(behind, 5_000..5_000 + length).run_until(9_000)
    });

    let without_leader = Defect::Misreports(|status| status.leader = None);
    rows.limit(Delay::Readiness, CUT_OFF, [2_900, 3_100], |length| {
        Scenario::idle().defect(without_leader, 5_000..5_000 + length).run_until(9_000)
    });

    // The other two nodes are a majority.
    let isolation = Action::Cut(vec![(0, 1), (0, 2), (1, 0), (2, 0)]);
    let first_node_leads = Defect::Misreports(|status| {
        if status.id == 1 {
            status.role = Role::Leader;
            status.ready = true;
        }
    });
    rows.limit(Delay::Readiness, CUT_OFF, [2_900, 3_100], |length| {
        let scenario = Scenario::idle().fault(isolation.clone(), 5_000..NEVER);
        scenario.defect(first_node_leads, 5_000..5_000 + length).run_until(9_000)
    });

    rows.limit(Bound::Settling, ELECTION, [2_900, 3_100], |after| {
        elect(Scenario::idle().fault(pause(0), 4_990..5_000), after)
    });
    rows.limit(Bound::Settling, ELECTION, [2_900, 3_100], |after| {
        elect(Scenario::idle().fault(Action::Transfer(0), 5_000..5_000), after)
    });
}

fn add_waits(rows: &mut Rows) {
    rows.limit(Delay::Grant, GRANT, [2_900, 3_100], |length| withhold(Scenario::idle(), length));
    rows.limit(Delay::WaitEnd, WAIT_END, [2_900, 3_100], |late| {
        end_wait(Scenario::idle().defect(FOLLOWERS_APPLYING, 0..NEVER), (1_000 + late) * 1_000)
    });

    // These sizes are in microseconds.
    rows.limit("an early end", EARLY_END, [0, 1], |early| end_wait(Scenario::idle(), 1_000_000 - early));
    rows.limit(Excuse::WaitRounding, LATE_END, [900, 1_100], |late| end_wait(Scenario::idle(), 1_000_000 + late));

    rows.exemption(Excuse::UnappliedEntries, LATE_END, |applies| {
        end_wait(Scenario::idle().defect_if(applies, FOLLOWERS_APPLYING, 0..NEVER), 1_100_000)
    });
}

/// The syncs of the first `nodes` nodes take 100 ms, from 3 s.
fn with_slow_disks(scenario: Scenario, nodes: usize) -> Scenario {
    (0..nodes)
        .fold(scenario, |scenario, place| scenario.fault(Action::SlowSync(Target::Node(place), 100), 3_000..NEVER))
}

fn add_slow_disks(rows: &mut Rows) {
    rows.limit(bounds::Excuse::WriteSyncs, COMMIT, [3_300, 3_500], |length| {
        stall(with_slow_disks(Scenario::idle_in_liveness_mode(), 3), length)
    });
    rows.limit(bounds::Excuse::WaitSyncs, GRANT, [4_100, 4_300], |length| {
        withhold(with_slow_disks(Scenario::idle_in_liveness_mode(), 3), length)
    });
    rows.limit(bounds::Excuse::ElectionSyncs, COMMIT, [3_900, 4_100], |length| {
        stall(with_slow_disks(Scenario::idle(), 2), length)
    });
    rows.limit(bounds::Excuse::RecoverySyncs, RECOVERY, [7_300, 7_500], |length| {
        recover(with_slow_disks(Scenario::idle(), 3), length)
    });
    rows.exemption(Excuse::Election, COMMIT, |applies| {
        let scenario = if applies { Scenario::idle() } else { Scenario::idle_in_liveness_mode() };
        stall(with_slow_disks(scenario, 3), 3_500)
    });
    rows.limit("a slow minority", COMMIT, [2_900, 3_100], |length| stall(with_slow_disks(Scenario::idle(), 1), length));
}

fn add_slow_links(rows: &mut Rows) {
    // A round trip takes 100 ms.
    let distant = |scenario: Scenario| scenario.fault(Action::Distant(50 * MILLI), 3_000..NEVER);

    rows.limit(bounds::Excuse::WriteRoundTrips, COMMIT, [3_350, 3_450], |length| {
        stall(distant(Scenario::idle_in_liveness_mode()), length)
    });
    rows.limit(bounds::Excuse::LongRoundTrips, GRANT, [3_750, 3_850], |length| {
        withhold(distant(Scenario::idle_in_liveness_mode()), length)
    });
    rows.limit(bounds::Excuse::ElectionRoundTrips, COMMIT, [4_150, 4_250], |length| {
        stall(distant(Scenario::idle()), length)
    });

    rows.limit("1 s on a narrow link", COMMIT, [3_900, 4_100], |length| {
        let narrow = Scenario::idle().fault(Action::Narrow(100_000), 3_000..NEVER);
        stall(narrow.defect(Defect::OccupiesLink(100_000), 6_000..NEVER), length)
    });
}

fn add_exemptions(rows: &mut Rows) {
    for fault in [Action::Pause, Action::HangDisk, Action::FillDisk] {
        rows.exemption(Excuse::NodeFault, COMMIT, |applies| {
            let scenario = Scenario::idle().fault(fault(Target::Node(0)), 3_000..NEVER);
            stall(scenario.fault_if(applies, fault(Target::Node(1)), 3_000..NEVER), 3_100)
        });
    }

    // The sizes are clock rates, in millionths.
    rows.limit(Excuse::WildClock, COMMIT, [1_046_000, 1_045_000], |rate| {
        stall(Scenario::idle().fault(Action::Rate(Target::Node(0), rate), 3_000..NEVER), 3_100)
    });

    rows.exemption(Excuse::FaultyLink, RECOVERY, |applies| {
        recover(Scenario::idle().fault_if(applies, Action::Slow(vec![(0, 1)], 2), 3_000..NEVER), 5_100)
    });
    rows.exemption(Excuse::SlowDisk, ELECTION, |applies| {
        elect(Scenario::idle().fault_if(applies, Action::SlowSync(Target::Node(0), 2), 3_000..NEVER), 0)
    });
    rows.exemption(Excuse::LossyLinks, ELECTION, |applies| {
        let mut scenario = Scenario::idle();
        scenario.options.net.loss = u32::from(applies);
        elect(scenario, 0)
    });
}

/// The third node is replaced at 2 s. Its successor has the id 4.
fn add_new_nodes(rows: &mut Rows) {
    let replacing = |is_replaced| Scenario::idle().fault_if(is_replaced, Action::Replace(2), 2_000..2_000);

    rows.exemption(Excuse::Replacement, ELECTION, |applies| {
        elect(replacing(applies).defect(Defect::Postpones(Events::Replacement), 0..NEVER), 3_100)
    });
    rows.exemption(Excuse::Replacement, RECOVERY, |applies| {
        let third_node_unready = Defect::Misreports(|status| status.ready &= status.id != 3);
        let scenario = replacing(applies).defect(Defect::Postpones(Events::Replacement), 0..NEVER);
        // If the node leads, the pause is long enough to replace it.
        scenario.fault(pause(2), 3_000..5_000).defect(third_node_unready, 3_000..NEVER).run_until(10_100)
    });
    rows.exemption(Excuse::Learner, COMMIT, |applies| {
        let scenario = replacing(true).defect_if(applies, NEW_NODE_LEARNS, 0..NEVER);
        stall(scenario.fault(pause(0), 4_900..NEVER), 3_100)
    });

    // A pause makes the start of the delay independent of when the node has joined.
    rows.limit(bounds::Excuse::Promotion, PROMOTION, [6_900, 7_100], |length| {
        let scenario = replacing(true).fault(pause(2), 4_990..5_000);
        scenario.defect(NEW_NODE_LEARNS, 0..5_000 + length).run_until(13_000)
    });
}

/// The final phase begins at 6 s.
fn add_final_phase(rows: &mut Rows) {
    rows.limit(Excuse::Finish, (Rule::S6, "the run did not finish"), [39_000, 41_000], |length| {
        Scenario::finishing().defect(Defect::Postpones(Events::FinalPhase), 0..6_000 + length).run()
    });

    // The nodes need several rounds to revive each other.
    rows.limit(Excuse::Convergence, (HISTORY, ""), [20_000, 32_000], |length| {
        let mut scenario = Scenario::finishing();
        scenario.options.gossip = true;
        scenario.defect(Defect::Postpones(Events::Gossip), 0..6_000 + length).run()
    });
}
