//! The rows of the checks of Raft, disks and replicas that the simulated world can make fail.

use std::cell::RefCell;
use std::rc::Rc;

use gossip_check::model;
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::{Command, Op, OpId, RunId, Stamp, State, TenantId};
use gossip_core::mutants::Planted;
use gossip_sim::faults::schedule::{Action, Target};
use gossip_sim::invariants::{CheckedStateMachine, Ledger, Rule, Violation};
use gossip_sim::time::MILLI;
use gossip_sim::world::Excuse;
use gossip_sim::world::defects::{Defect, Events};

use super::scenario::{NEVER, Scenario};
use super::{Check, Rows};

const WRONG_DATA: Check = (Rule::Disk, "recovers wrong data");
const NO_START: Check = (Rule::Stopped, "fails to start although its disk is healthy");

const KILL: Action = Action::Kill { target: Target::Node(0), after: None };

pub(super) fn add(rows: &mut Rows) {
    add_consensus(rows);
    add_disks(rows);
    add_replicas(rows);
}

fn add_consensus(rows: &mut Rows) {
    let other_entries = Defect::AltersMessages(|message| {
        message.entries.iter_mut().for_each(|entry| entry.context = b"altered"[..].into());
    });
    let no_term = Defect::AltersMessages(|message| message.term = 0);
    let assertion = Defect::Misreports(|_| panic!("a planted assertion"));

    for (check, defect, from) in [
        ((Rule::LeaderPerTerm, "both lead"), Defect::ElectsAll, 3_000),
        ((Rule::LogMatching, "differ"), other_entries, 0),
        ((Rule::Stopped, "invalid message"), no_term, 0),
        ((Rule::Panic, "a planted assertion"), assertion, 0),
    ] {
        rows.rule(check, |has_defect| Scenario::idle().defect_if(has_defect, defect, from..NEVER).run_until(4_000));
    }

    rows.limit(Excuse::SilentVoter, (Rule::Voters, "respond"), [390, 410], |age| {
        let scenario = Scenario::idle().fault(Action::Replace(2), 2_000..2_000);
        scenario.defect(Defect::AgesContacts(age * MILLI), 0..NEVER).run_until(4_000)
    });
    rows.rule((Rule::Voters, "can write"), |has_defect| {
        let scenario = Scenario::idle().fault(Action::Replace(2), 2_000..2_000);
        scenario.defect_if(has_defect, Defect::ReportsHungDisks, 0..NEVER).run_until(4_000)
    });

    // A new node receives a snapshot.
    let other_learner = Defect::AltersMessages(|message| {
        if message.has_snapshot() {
            message.mut_snapshot().mut_metadata().mut_conf_state().learners.push(9);
        }
    });
    rows.rule((Rule::AppliedPrefix, "has the voters and learners"), |has_defect| {
        let scenario = Scenario::busy().fault(Action::Replace(2), 4_000..4_000);
        scenario.defect_if(has_defect, other_learner, 0..NEVER).run_until(8_000)
    });
}

fn add_disks(rows: &mut Rows) {
    for (words, entries, terms) in [("its durable log ends", 1, 0), ("its durable term is", 0, 1)] {
        rows.rule((Rule::Disk, words), |has_defect| {
            let defect = Defect::Acknowledges { entries, terms };
            Scenario::idle().defect_if(has_defect, defect, 3_000..NEVER).run_until(4_000)
        });
    }

    // The first node misses the load, and then needs a snapshot from either of the others.
    rows.rule((Rule::Disk, "cannot read its snapshot"), |has_defect| {
        Scenario::busy()
            .fault(KILL, 1_000..10_000)
            .defect(Defect::Postpones(Events::WorkerSteps), 5_000..NEVER)
            .defect_if(has_defect, Defect::CorruptsOpenFiles(1), 10_000..NEVER)
            .defect_if(has_defect, Defect::CorruptsOpenFiles(2), 10_000..NEVER)
            .run_until(11_000)
    });

    // A disk is checked at a start, after a write that removes entries, and at the end.
    let losing = |scenario: Scenario, has_defect| scenario.defect_if(has_defect, Defect::LosesWrites(0), 50..NEVER);
    rows.rule(WRONG_DATA, |has_defect| losing(Scenario::idle(), has_defect).fault(KILL, 2_000..2_100).run_until(3_000));
    rows.rule(WRONG_DATA, |has_defect| losing(Scenario::busy(), has_defect).run_until(6_000));
    rows.rule(WRONG_DATA, |has_defect| losing(Scenario::finishing(), has_defect).run());

    let corruption = |is_known| Defect::CorruptsDisk { place: 0, is_known };
    rows.rule(NO_START, |has_defect| {
        Scenario::finishing().defect_if(has_defect, corruption(false), 2_000..NEVER).run()
    });
    rows.exemption(Excuse::DamagedDisk, NO_START, |applies| {
        Scenario::idle().defect(corruption(applies), 2_000..NEVER).fault(KILL, 2_001..2_100).run_until(3_000)
    });

    rows.exemption(Excuse::RolledBackDisk, (Rule::Stopped, "whose disk is healthy"), |applies| {
        Scenario::idle().defect(Defect::ForgetsStarts { place: 0, is_known: applies }, 2_000..NEVER).run_until(4_000)
    });

    rows.rule((Rule::Stopped, "a backup cannot be restored"), |has_defect| {
        Scenario::finishing().defect_if(has_defect, Defect::EmptiesBackup, 0..NEVER).run()
    });
}

/// What a replica applies, and its quota.
#[derive(Clone, Copy)]
struct Replica {
    indexes: &'static [u64],
    stamp: u64,
    run_quota: u64,
}

/// Two replicas create one run in each of their log entries.
fn compare(replicas: [Replica; 2]) -> Option<Violation> {
    let ledger = Rc::new(RefCell::new(Ledger::new(model::Quotas { runs: 9, shards: 9 }, false)));

    for Replica { indexes, stamp, run_quota } in replicas {
        let state = State::new(Quotas { runs_per_tenant: run_quota, shards_per_tenant: 9 }, Planted::NONE);
        let mut machine = CheckedStateMachine::new(state, Rc::clone(&ledger));

        for &index in indexes {
            let command = Command {
                tenant: TenantId::parse("tenant", "tenant").expect("a valid name"),
                run: RunId::parse("run", &format!("run{index}")).expect("a valid name"),
                op_id: OpId(index.into()),
                op: Op::CreateRun { metadata: Vec::new() },
            };
            let _ = machine.apply(index, Stamp(stamp), &command);
        }
    }

    ledger.borrow_mut().take_violation()
}

fn add_replicas(rows: &mut Rows) {
    let first = Replica { indexes: &[1, 3], stamp: 1, run_quota: 9 };

    for (words, second) in [
        ("the newest index in the ledger", Replica { indexes: &[1, 2], ..first }),
        ("before index 3", Replica { indexes: &[3], ..first }),
        ("at index 1 one node applied", Replica { stamp: 2, ..first }),
        ("on another node", Replica { run_quota: 1, ..first }),
    ] {
        rows.rule((Rule::AppliedPrefix, words), |has_defect| compare([first, if has_defect { second } else { first }]));
    }
}
