//! Interrupts the real storage code at every file operation of a short scenario that covers all its code paths.

use std::sync::Arc;

use gossip_core::consensus::{Group, Members, Persist, Recovered, SnapshotRecord};
use gossip_core::coordination::State;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_sim::subject::Subject;
use gossip_storage::backend::OpenMode;
use gossip_storage::{Backend, DataDir, Disk, Identity, Opened, Sizes, StoreError, clear, look, salvage};
use gossip_testkit::disk::{Failure, Loss, SimFs};
use raft::eraftpb::{Entry, HardState};

/// The number of random outcomes tried for each power loss.
const OUTCOMES: u64 = 24;

const JOURNAL: &str = "/var/data/journal";

enum Step {
    Found,
    RaiseLevel,
    Write(Box<Persist>),
}

fn snapshot(index: u64, term: u64) -> SnapshotRecord {
    let empty = State::new(Default::default(), Planted::NONE);
    SnapshotRecord { index, term, ..Group::bootstrap_record(&Members::default(), &empty) }
}

fn append(indexes: std::ops::RangeInclusive<u64>, term: u64) -> Step {
    let hard_state = Some(HardState { term, vote: term, commit: indexes.start() - 1, ..HardState::default() });
    let entry = |index| Entry { index, term, data: vec![(index * term) as u8; 30].into(), ..Entry::default() };
    Step::Write(Box::new(Persist { entries: indexes.map(entry).collect(), hard_state, ..Persist::default() }))
}

fn compact(index: u64, term: u64) -> Step {
    let snapshot = Some(snapshot(index, term));
    Step::Write(Box::new(Persist { snapshot, keeps_log: true, compact_to: Some(index), ..Persist::default() }))
}

/// Appends, truncations and snapshots before and after the migration to the journal,
/// including segment creation and removal.
fn scenario() -> Vec<Step> {
    let install = Persist { snapshot: Some(snapshot(30, 4)), ..Persist::default() };
    let mut steps = vec![Step::Found, append(2..=4, 1), append(4..=5, 2), compact(3, 1), Step::RaiseLevel];
    steps.extend([append(6..=6, 2), append(7..=9, 2), append(8..=10, 3), append(11..=11, 3), compact(10, 3)]);
    steps.extend([append(12..=13, 3), Step::Write(Box::new(install)), append(31..=31, 4), append(32..=33, 4)]);
    steps.extend([compact(32, 4), append(34..=34, 4), append(35..=35, 5)]);
    steps
}

/// What a store must hold after these steps.
fn expected(steps: &[Step]) -> Recovered {
    let mut state = Recovered::default();
    for step in steps {
        match step {
            Step::Found => state.snapshot = Some(snapshot(1, 1)),
            Step::RaiseLevel => {}
            Step::Write(write) => {
                state.hard_state = write.hard_state.clone().unwrap_or(state.hard_state);
                state.snapshot = write.snapshot.clone().or(state.snapshot);
                let replaced =
                    write.entries.first().map_or(if write.keeps_log { u64::MAX } else { 0 }, |first| first.index);
                state.entries.retain(|entry| entry.index < replaced);
                state.entries.extend(write.entries.clone());
            }
        }
    }
    without_covered_entries(state)
}

/// A store may keep entries that its snapshot covers.
fn without_covered_entries(mut state: Recovered) -> Recovered {
    let covered = state.snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
    state.entries.retain(|entry| entry.index > covered);
    state
}

fn dir(fs: &SimFs) -> DataDir {
    let sizes = Sizes { segment: 300, preallocation: 128, part: 8, ..Sizes::default() };
    DataDir { backend: Arc::new(fs.clone()), path: "/var/data".into(), sizes }
}

fn open(fs: &SimFs) -> Result<Opened, StoreError> {
    let new = || Identity { folder_id: 1, ..Identity::new("c".into(), "n1".into(), 1, String::new()) };
    Disk::open(dir(fs), look(dir(fs))?.unwrap_or_else(new), Planted::NONE)
}

/// Runs one process until an operation fails. Returns the number of steps that it completed.
fn run(fs: &SimFs, steps: &[Step]) -> usize {
    let Ok(mut opened) = open(fs) else { return 0 };
    let results = steps.iter().map(|step| match step {
        Step::Found => opened.disk.found(&snapshot(1, 1)),
        Step::RaiseLevel => opened.identity_file.set_level(Level::NEWEST),
        Step::Write(write) => opened.disk.write(std::slice::from_ref(write)),
    });
    results.take_while(Result::is_ok).count()
}

fn lose_power(fs: &SimFs, seed: u64) {
    fs.lose_power(&mut Subject::Disk(0).stream(seed), &Loss::ALL);
}

fn recovered(fs: &SimFs, context: &str) -> Recovered {
    without_covered_entries(open(fs).unwrap_or_else(|error| panic!("{context}: {error}")).recovered)
}

/// After `done` steps were acknowledged, the store contains those, and all or nothing of the next step.
/// Opening the store makes that state durable, and the remaining steps can follow.
fn check_recovery(fs: &SimFs, steps: &[Step], done: usize, seed: u64, context: &str) {
    let found = recovered(fs, context);
    let next = (done + 1).min(steps.len());
    let reached = [done, next].into_iter().find(|count| found == expected(&steps[..*count]));
    let reached = reached.unwrap_or_else(|| panic!("{context}: after {done} steps the store holds {found:?}"));
    lose_power(fs, seed);
    assert_eq!(recovered(fs, context), found, "{context}: opening the store did not make its state durable");
    assert_eq!(run(fs, &steps[reached..]), steps.len() - reached, "{context}");
    lose_power(fs, seed);
    assert_eq!(recovered(fs, context), expected(steps), "{context}");
}

/// Calls `check` with the file system and the completed steps, for a failure at each operation.
fn at_every_operation(steps: &[Step], failure: Failure, check: impl Fn(&SimFs, usize, u64)) {
    let whole = SimFs::default();
    assert_eq!(run(&whole, steps), steps.len());
    for operation in 0..=whole.operations() {
        let fs = SimFs::default();
        fs.fail_after(operation, failure);
        let done = run(&fs, steps);
        assert!(done < steps.len() || operation == whole.operations(), "operation {operation} failed unnoticed");
        fs.clear_failures();
        check(&fs, done, operation);
    }
}

#[test]
fn the_scenario_creates_and_removes_segments() {
    let steps = scenario();
    let mut seen = std::collections::BTreeSet::new();
    let mut left = Vec::new();
    for count in 0..=steps.len() {
        let fs = SimFs::default();
        run(&fs, &steps[..count]);
        left = fs.list(JOURNAL.as_ref()).unwrap_or_default();
        seen.extend(left.clone());
    }
    assert!(left.len() >= 2 && seen.len() >= left.len() + 2, "only {left:?} remain out of {seen:?}");
}

#[test]
#[ignore = "slow"]
fn a_power_loss_at_any_operation_loses_nothing_acknowledged() {
    let steps = scenario();
    at_every_operation(&steps, Failure::Crash, |fs, done, operation| {
        for outcome in 0..OUTCOMES {
            let fs = fs.copy();
            let seed = operation * OUTCOMES + outcome;
            lose_power(&fs, seed);
            check_recovery(&fs, &steps, done, seed, &format!("operation {operation}, outcome {outcome}"));
        }
    });
}

/// The second process finds the unsynced writes of the first process in the cache.
#[test]
#[ignore = "slow"]
fn a_kill_at_any_operation_and_a_power_loss_during_recovery_lose_nothing_acknowledged() {
    let steps = scenario();
    at_every_operation(&steps, Failure::Crash, |fs, done, operation| {
        for seed in 0..OUTCOMES / 4 {
            check_recovery(&fs.copy(), &steps, done, seed, &format!("operation {operation}"));
        }
        for second in 0.. {
            let fs = fs.copy();
            fs.fail_after(second, Failure::Crash);
            let finished = open(&fs).is_ok();
            let seed = operation << 8 | second;
            lose_power(&fs, seed);
            check_recovery(&fs, &steps, done, seed, &format!("operation {operation}, then {second}"));
            if finished {
                break;
            }
        }
    });
}

#[test]
fn after_an_error_at_any_operation_a_node_recovers_or_refuses_to_start() {
    let steps = scenario();
    for failure in [Failure::Io, Failure::NoSpace] {
        at_every_operation(&steps, failure, |fs, done, operation| {
            if !matches!(look(dir(fs)), Err(StoreError::Unsynced(..))) {
                for seed in 0..OUTCOMES / 4 {
                    check_recovery(&fs.copy(), &steps, done, seed, &format!("{failure:?} at operation {operation}"));
                }
            }
        });
    }
}

#[test]
fn an_interrupted_clear_leaves_a_folder_that_can_be_cleared_again() {
    let founded = SimFs::default();
    run(&founded, &[Step::Found]);
    for operation in 0.. {
        let fs = founded.copy();
        fs.fail_after(operation, Failure::Crash);
        let finished = clear(dir(&fs)).is_ok();
        lose_power(&fs, operation);
        look(dir(&fs)).unwrap();
        clear(dir(&fs)).unwrap();
        assert_eq!(look(dir(&fs)).unwrap(), None);
        if finished {
            break;
        }
    }
}

#[test]
fn after_a_flipped_bit_anywhere_in_the_journal_a_node_refuses_and_salvage_reports_what_is_lost() {
    let steps = scenario();
    let whole = expected(&steps);
    let intact = SimFs::default();
    run(&intact, &steps);
    // Opening the store truncates the zeros after the last frame.
    open(&intact).unwrap();

    let mut complete = 0;
    let mut incomplete = 0;
    for name in intact.list(JOURNAL.as_ref()).unwrap() {
        let path = std::path::Path::new(JOURNAL).join(name);
        for (at, byte) in intact.read(&path).unwrap().into_iter().enumerate() {
            let context = format!("byte {at} of {path:?}");
            let fs = intact.copy();
            fs.open(&path, OpenMode::Existing).unwrap().write_at(&[byte ^ 1 << (at % 8)], at as u64).unwrap();

            let found = salvage(dir(&fs)).unwrap_or_else(|error| panic!("{context}: {error}"));
            match open(&fs) {
                // Only the zeros after the last frame of an older segment may change without an error.
                Ok(opened) => assert!(byte == 0 && without_covered_entries(opened.recovered) == whole, "{context}"),
                Err(error) => assert!(matches!(error, StoreError::Damaged(_)) && !found.damage.is_empty(), "{context}"),
            }

            assert!(whole.entries.starts_with(&found.recovered.entries), "{context}: {found:?}");
            assert_eq!(found.recovered.snapshot.map(|snapshot| snapshot.index), Some(32), "{context}");
            assert_eq!(found.loss.last_saved, 32 + found.recovered.entries.len() as u64, "{context}");
            if found.recovered.entries == whole.entries {
                complete += 1;
            } else {
                assert!(!found.loss.is_none(), "{context}: the loss is not reported");
                incomplete += 1;
            }
        }
    }

    assert!(complete > incomplete && incomplete > 0, "{complete} complete, {incomplete} incomplete");
}
